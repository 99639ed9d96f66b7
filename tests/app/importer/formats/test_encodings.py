"""Tests of the choice of a code page. The expected readings are model-labelled."""

import pytest

from cluster_core.files.errors import Unreadable
from kotoba_server.importer.formats.encodings import legacy_encoding


def reading(names, encoding):
    content = "\n".join(names.split(", ")).encode(encoding)
    return content.decode(legacy_encoding(content, 2)).replace("\n", ", ")


@pytest.mark.parametrize(
    "names",
    [
        "Besançon, Sète, Nîmes, Châteauroux, L'Haÿ-les-Roses",
        "Gießen, Lübeck, MÜNCHEN",
        "Logroño, Gràcia, Cádiz",
        "Guimarães, Simões, Conceição",
        "Tromsø, Ærøskøbing, Västerås",
        "Þórshöfn, Ísafjörður, Guðný",
        "Võru, Jõgeva, Pärnu",
        "Forlì, Cantù, Niccolò",
        "Sørensen, García, Lefèvre, Zoë",
        "5 €, 20°C, 3 m², ±1, «été», Nº 4, ¿Qué?, 2 µg, Acme®",
    ],
)
def test_western_text_is_cp1252(names):
    assert reading(names, "cp1252") == names


@pytest.mark.parametrize(
    ("names", "encoding"),
    [
        ("Mezőkövesd, Nagykőrös, Hajdúszoboszló, Felsőzsolca, Szőlősgyörök", "cp1250"),
        ("Łódź, Białystok, Częstochowa, Elbląg, Świnoujście", "cp1250"),
        ("Łódź, Elbląg, Grudziądz, Świnoujście, Dąbrowa", "iso8859_2"),
        ("Bacău, Iaşi, Piteşti, Galaţi, Călăraşi", "cp1250"),
        ("Petrović, Čakovec, Đakovo, Kovačević, Marić", "cp1250"),
        ("Děčín, Příbram, Třebíč, Plzeň, Havířov", "cp1250"),
        ("Marešová, Lišková", "cp1250"),
        ("Rīga, Liepāja, Cēsis, Jēkabpils, Ķekava, Bērziņš", "cp1257"),
        ("Şanlıurfa, Eskişehir, Muğla, Aydın, Iğdır, Kırşehir", "cp1254"),
        ("Москва, Казань", "cp1251"),
        ("Москва, Казань, Самара, Пермь", "koi8_r"),
        ("Βόλος, Κόρινθος, Ρόδος", "cp1253"),
        ("Besançon, Orléans, Béziers, Sète, Épinal", "mac_roman"),
    ],
)
def test_spelling_identifies_other_code_pages(names, encoding):
    assert reading(names, encoding) == names


@pytest.mark.parametrize(
    ("names", "encoding"),
    [
        ("Pécs, Szőke", "cp1250"),
        ("Kočevje", "cp1250"),
        ("Rūta, Eglė", "cp1257"),
        ("北京", "gb18030"),
        ("서울", "cp949"),
    ],
)
def test_too_little_evidence_is_refused(names, encoding):
    with pytest.raises(Unreadable, match=r"line 2 is not UTF-8.*give --encoding"):
        reading(names, encoding)


def test_the_refusal_shows_a_word_on_which_the_readings_differ():
    with pytest.raises(Unreadable, match=r"cp1250 reads 'Szőke'.*cp1252 reads 'Szõke'"):
        reading("Pécs, Szőke", "cp1250")
