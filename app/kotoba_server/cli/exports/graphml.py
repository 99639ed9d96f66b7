"""GraphML writer, with TinkerPop's keys for labels.

A property has one key for each of its types. A type that GraphML lacks is declared as a string,
and named in the attribute ``kotoba.type``, which other readers ignore.
"""

import re
from collections.abc import Iterable, Sequence
from typing import Any, BinaryIO, Final
from xml.sax.saxutils import escape, quoteattr

from kotoba_server.cli.exports.properties import JSON, json_text, kind_of, plain_text
from kotoba_server.command_errors import CommandFailed

__all__ = ["GraphMl"]

_KEYS_MAX: Final = 50_000
_TYPES: Final = {"string": "string", "int": "long", "float": "double", "bool": "boolean"}
_NOT_XML: Final = re.compile("[\\x00-\\x08\\x0b\\x0c\\x0e-\\x1f\\ufffe\\uffff]")
"""Characters that XML 1.0 cannot hold, even as references."""
_LABEL_KEYS: Final = {"node": "labelV", "edge": "labelE"}
_LABEL_DELIMITER: Final = "::"


class GraphMl:
    """Collects the keys of nodes and edges, and then writes them."""

    def __init__(self) -> None:
        self._keys: dict[tuple[str, str, str], str] = {}

    def observe(self, entities: Sequence[dict[str, Any]]) -> None:
        for entity in entities:
            tag = "node" if "labels" in entity else "edge"
            for label in entity.get("labels", [entity.get("label")]):
                if _NOT_XML.search(label) or (tag == "node" and _LABEL_DELIMITER in f":{label}:"):
                    raise _unwritable(f"the label {label!r}")
            for name, value in entity["properties"].items():
                is_label = tag == "node" and name == "labels" and str(value).startswith(":")
                if is_label or name == _LABEL_KEYS[tag] or _NOT_XML.search(name):
                    raise _unwritable(f"the property {name!r}")
                self._keys.setdefault((tag, name, _kind_of(value)), f"d{len(self._keys)}")
        if len(self._keys) > _KEYS_MAX:
            raise _unwritable(f"more than {_KEYS_MAX:,} property names")

    def write(self, stream: BinaryIO, batches: Iterable[Sequence[dict[str, Any]]]) -> None:
        stream.write(b'<?xml version="1.0" encoding="UTF-8"?>\n')
        stream.write(b'<graphml xmlns="http://graphml.graphdrawing.org/xmlns">\n')
        labels = {(tag, name, "string"): name for tag, name in _LABEL_KEYS.items()}
        for (tag, name, kind), key in (labels | self._keys).items():
            own = "" if kind in _TYPES else f' kotoba.type="{kind}"'
            declared = f'attr.name={quoteattr(name)} attr.type="{_TYPES.get(kind, "string")}"'
            stream.write(f'<key id="{key}" for="{tag}" {declared}{own}/>\n'.encode())
        stream.write(b'<graph edgedefault="directed">\n')
        stream.writelines("".join(map(self._element, one)).encode() for one in batches)
        stream.write(b"</graph>\n</graphml>\n")

    def _element(self, entity: dict[str, Any]) -> str:
        if "labels" in entity:
            tag, ends, label = "node", "", _LABEL_DELIMITER.join(entity["labels"])
        else:
            tag, label = "edge", entity["label"]
            ends = f' source="{entity["source_cid"]}" target="{entity["target_cid"]}"'
        data = [_data(_LABEL_KEYS[tag], label)] if label else []
        for name, value in entity["properties"].items():
            kind = _kind_of(value)
            text = _json(value) if kind == JSON else plain_text(value)
            data.append(_data(self._keys[tag, name, kind], text))
        return f'<{tag} id="{entity["cid"]}"{ends}>{"".join(data)}</{tag}>\n'


def _kind_of(value: Any) -> str:
    if type(value) is str:
        return JSON if _NOT_XML.search(value) else "string"
    return JSON if type(value) is list or not plain_text(value) else kind_of(value)


def _json(value: Any) -> str:
    return _NOT_XML.sub(lambda found: f"\\u{ord(found[0]):04x}", json_text(value))


def _data(key: str, text: str) -> str:
    escaped = escape(text, {"\r": "&#13;"})  # parsers turn a literal one into a line feed
    return f'<data key="{key}">{escaped}</data>'


def _unwritable(what: str) -> CommandFailed:
    return CommandFailed(f"GraphML cannot hold {what}; export as NDJSON")
