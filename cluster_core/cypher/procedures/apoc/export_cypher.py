"""The script of ``apoc.export.cypher``: schema, nodes, relationships and clean-up.

A relationship finds its ends by the properties of a uniqueness constraint. A node without such a
key gets a temporary label and id, which the clean-up removes.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.functions.signatures import FunctionContext
from cluster_core.cypher.procedures.apoc.cypher_literals import literal, quoted
from cluster_core.cypher.procedures.apoc.export_formats import Format
from cluster_core.cypher.procedures.arguments import flag_option, integer_option, option
from cluster_core.cypher.procedures.indexes import create_statement
from cluster_core.cypher.semantics.property_values import equals_nothing
from cluster_core.cypher.store import Index
from cluster_core.cypher.values import Datum, Element, Kind, Node, Relationship

__all__ = ["CypherFormat"]

_LABEL: Final = "UNIQUE IMPORT LABEL"
_ID: Final = "UNIQUE IMPORT ID"
_RELATIONSHIP_ID: Final = "`UNIQUE IMPORT ID REL`"
_CONSTRAINT: Final = Index(_LABEL, (_ID,), unique=True, name="UNIQUE_IMPORT_NAME", kind="unique")
_PENDING_CHARACTERS_MAX: Final = 40_000
"""It keeps a statement of several rows within the default of ``cypher_tokens_max``."""
_SHELLS: Final = {
    "cypher-shell": (":begin\n", ":commit\n", "CALL db.awaitIndexes({});\n"),
    "neo4j-shell": ("BEGIN\n", "COMMIT\n", "SCHEMA AWAIT\n"),
    "plain": ("", "", ""),
}
"""How to begin, to commit, and to wait for indexes."""
_VERBS: Final = {
    "create": ("CREATE", "CREATE"),
    "updateAll": ("MERGE", "MERGE"),
    "addStructure": ("MERGE", "CREATE"),
    "updateStructure": ("", "MERGE"),
}
"""The clauses for nodes and for relationships."""
_UNWINDS: Final = {
    "UNWIND_BATCH": "UNWIND [{}] AS row\n",
    "UNWIND_BATCH_PARAMS": ":param rows => [{}]\nUNWIND $rows AS row\n",
    "NONE": "",
}


def _choice[T](config: Datum, name: str, choices: Mapping[str, T]) -> T:
    """Return the choice that an option names in any case. The default is the first."""
    given = option(config, name, Kind.STRING, next(iter(choices))).lower()
    for key, choice in choices.items():
        if key.lower() == given:
            return choice
    raise argument_error(f"`{name}` takes {', '.join(choices)}")


def _labels(names: Iterable[str]) -> str:
    return "".join(f":{quoted(name)}" for name in names)


def _field(key: str) -> str:
    """Return the name of a key in a row, which no other key and no other field has."""
    return "_id" if key == _ID else f"__{key}" if key.startswith(("_", "properties")) else key


class CypherFormat(Format):
    name = "cypher"

    def __init__(self, functions: FunctionContext, config: Datum) -> None:
        super().__init__(functions)
        self._begin, self._commit, wait = _choice(config, "format", _SHELLS)
        self._await = wait.format(integer_option(config, "awaitForIndexes", 300))
        self._node_verb, self._verb = _choice(config, "cypherFormat", _VERBS)
        self._has_schema = self._node_verb == self._verb
        optimizations = option(config, "useOptimizations", Kind.MAP, {})
        self._unwind = _choice(optimizations, "type", _UNWINDS)
        if self._unwind.startswith(":") and not self._begin.startswith(":"):
            raise argument_error("UNWIND_BATCH_PARAMS needs the `format` 'cypher-shell'")
        self._unwind_size = integer_option(optimizations, "unwindBatchSize", 20)
        self._batch_size = integer_option(config, "batchSize", 20_000)
        self._if_not_exists = flag_option(config, "ifNotExists", False)
        is_multigraph = flag_option(config, "multipleRelationshipsWithType", False)
        self._marks_relationships = is_multigraph and self._verb == "MERGE"
        self._indexes: list[Index] = []
        self._unique: dict[str, list[tuple[str, ...]]] = {}
        self._marked_nodes = self._elements = self._pending_characters = 0
        self._pending: dict[str, list[str]] = {}
        """The rows that are not written yet, by the clauses that follow their ``UNWIND``."""
        self._is_whole = self._is_in_transaction = False

    def use_schema(self, indexes: Sequence[Index], *, is_whole: bool) -> None:
        """Unless ``is_whole``, only the schema of the exported labels and types is written."""
        self._is_whole = is_whole
        self._indexes = sorted(indexes, key=lambda it: (it.is_constraint, it.name))
        for index in sorted(self._indexes, key=lambda it: len(it.properties)):
            if index.unique and index.state == "ready" and not index.for_relationships:
                self._unique.setdefault(index.label, []).append(index.properties)

    def keys_of(self, element: Element) -> Iterable[str]:
        if isinstance(element, Relationship):
            return [element.type]
        assert isinstance(element, Node)
        if _LABEL in element.current_labels() or _ID in element.current_properties():
            raise argument_error(f"remove `{_LABEL}` and `{_ID}`, which an import has left behind")
        self._marked_nodes += self._key(element)[0] == _LABEL
        return element.current_labels()

    def begin_graph(self, node_keys: list[str], relationship_keys: list[str]) -> str:
        used = set(node_keys), set(relationship_keys)
        indexes = [
            index
            for index in self._indexes
            if index.labels and (self._is_whole or used[index.for_relationships] & {*index.labels})
        ]
        indexes += [_CONSTRAINT] if self._marked_nodes else []
        if not (self._has_schema and indexes):
            return ""
        for index in indexes:
            _labels((index.name, *index.labels, *index.properties))  # refuses an unsafe name
        lines = (f"{create_statement(it, if_not_exists=self._if_not_exists)};\n" for it in indexes)
        return self._begin + "".join(lines) + self._commit + self._await

    def element(self, element: Datum) -> str:
        text = ""
        if type(element) is Relationship or self._node_verb:
            self._count(element)
            self.counts["properties"] += len(element.current_properties())
            text = (self._node if type(element) is Node else self._relationship)(element)
            if not self._is_in_transaction:
                text, self._is_in_transaction = self._begin + text, True
        self._elements += 1
        is_full = self._batch_size > 0 and not self._elements % self._batch_size
        return text + self.end() if is_full else text

    def end(self) -> str:
        """End the open transaction."""
        was_open, self._is_in_transaction = self._is_in_transaction, False
        return self._flushed(*self._pending) + self._commit if was_open else ""

    middle = end

    def clean_up(self) -> Iterator[str]:
        label, key = quoted(_LABEL), quoted(_ID)
        if self._has_schema and self._marked_nodes:
            removal = f"MATCH (n:{label}) WITH n LIMIT {{}} REMOVE n:{label} REMOVE n.{key};\n"
            yield from self._repeated(removal, self._marked_nodes)
            yield f"{self._begin}DROP CONSTRAINT {_CONSTRAINT.name};\n{self._commit}"
        if self._marks_relationships:
            key = f"r.{_RELATIONSHIP_ID}"
            removal = f"MATCH ()-[r]->() WHERE {key} IS NOT NULL WITH r LIMIT {{}} REMOVE {key};\n"
            yield from self._repeated(removal, self.counts["relationships"])

    def _repeated(self, statement: str, count: int) -> Iterator[str]:
        size = self._batch_size if self._batch_size > 0 else count + 1
        for _ in range(0, count, size):
            yield self._begin + statement.format(size) + self._commit

    def _key(self, node: Node) -> tuple[str, dict[str, Datum]]:
        """Return the label and the properties that identify a node."""
        properties = node.current_properties()
        for label in node.current_labels():
            for names in self._unique.get(label, ()):
                key = {name: properties.get(name) for name in names}
                if not any(map(equals_nothing, key.values())):
                    return label, key
        return _LABEL, {_ID: node.id.hex()}  # two nodes may share an integer id

    def _pattern(self, variable: str, node: Node, row: str) -> tuple[str, dict[str, Datum]]:
        """Return the pattern that finds a node, and the fields that it reads from ``row``."""
        label, key = self._key(node)
        entries = (
            f"{quoted(name)}: {f'{row}.{quoted(_field(name))}' if self._unwind else literal(value)}"
            for name, value in key.items()
        )
        fields = {_field(name): value for name, value in key.items()}
        return f"({variable}:{quoted(label)}{{{', '.join(entries)}}})", fields

    def _node(self, node: Node) -> str:
        (label, key), properties = self._key(node), node.current_properties()
        others = _labels(it for it in node.current_labels() if it != label)
        if self._node_verb == "CREATE" and not self._unwind:
            return f"CREATE ({others}:{quoted(label)} {literal(properties | key)});\n"
        pattern, fields = self._pattern("n", node, "row")
        rest = {name: value for name, value in properties.items() if name not in key}
        setting = f"{'SET' if self._has_schema else 'ON CREATE SET'} n += {self._map(rest)}"
        clauses = f"{self._node_verb} {pattern} {setting}{others and f' SET n{others}'};\n"
        return self._statement(clauses, {**fields, "properties": rest})

    def _relationship(self, relationship: Relationship) -> str:
        start, start_key = self._pattern("start", relationship.source, "row.start")
        end, end_key = self._pattern("end", relationship.target, "row.end")
        properties, mark = relationship.current_properties(), ""
        row: dict[str, Datum] = {"start": start_key, "end": end_key, "properties": properties}
        if self._marks_relationships:
            row["id"] = (relationship.source.id + relationship.id).hex()
            mark = f"{{{_RELATIONSHIP_ID}: {'row.id' if self._unwind else literal(row['id'])}}}"
        link = f"{self._verb} (start)-[r:{quoted(relationship.type)}{mark}]->(end)"
        lines = f"MATCH {start}", f"MATCH {end}", f"{link} SET r += {self._map(properties)};\n"
        return self._statement(("\n" if self._unwind else " ").join(lines), row)

    def _map(self, properties: dict[str, Datum]) -> str:
        return "row.properties" if self._unwind else literal(properties)

    def _statement(self, clauses: str, row: dict[str, Datum]) -> str:
        """Add a row to the statement that ends in ``clauses``. Return the statements now due."""
        if not self._unwind:
            return clauses
        text = literal(row)
        is_long = self._pending_characters + len(text) > _PENDING_CHARACTERS_MAX
        due = self._flushed(*self._pending) if is_long else ""
        self._pending.setdefault(clauses, []).append(text)
        self._pending_characters += len(text)
        is_full = len(self._pending[clauses]) >= self._unwind_size
        return due + self._flushed(clauses) if is_full else due

    def _flushed(self, *endings: str) -> str:
        statements = []
        for clauses in endings:
            rows = self._pending.pop(clauses)
            self._pending_characters -= sum(map(len, rows))
            statements.append(self._unwind.format(", ".join(rows)) + clauses)
        return "".join(statements)
