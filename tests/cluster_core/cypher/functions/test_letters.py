"""Tests of the work that the conversions of ``apoc.text`` do for many different letters."""

from unittest.mock import patch
from urllib.parse import quote_plus

from cluster_core.cypher.functions.apoc import letters


def test_a_text_of_many_different_letters_is_url_encoded_in_one_pass():
    text = "".join(map(chr, range(0x4E00, 0x7000)))
    with patch.object(letters, "quote_plus", wraps=quote_plus) as quote:
        assert letters.url_encoded(f"{text}~ *") == f"{quote_plus(text)}%7E+*"
    assert quote.call_count == 1
