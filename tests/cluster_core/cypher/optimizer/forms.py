"""Generates families of equivalent statements on the graph of ``forum.py``.

A statement is a chain of steps. Each step has several spellings that turn the same rows into the
same rows, and a form of the statement takes one spelling of each. No answer depends on the plan:
a ``LIMIT`` follows a total order, and at most one expression can fail on a row that reaches it.
"""

import ast
import re
from itertools import count
from typing import NamedTuple

from tests.oracle.cases import Statement
from tests.oracle.templates import chosen

_HOPS = {
    "User": (
        ("-[:FOLLOWS]->", "User"),
        ("<-[:FOLLOWS]-", "User"),
        ("-[:FOLLOWS]-", "User"),
        ("-[:FOLLOWS*«0¦1»..2]->", "User"),
        ("-[:WROTE]->", "Post"),
        ("-[:FOLLOWS]->()-[:WROTE]->", "Post"),
        ("-[:FOLLOWS]->()<-[:FOLLOWS]-", "User"),
        ("-[:MEMBER_OF«¦|PART_OF*»]->", "Team"),
    ),
    "Post": (("<-[:WROTE]-", "User"), ("<-[:WROTE]-()-[:WROTE]->", "Post")),
    "Team": (("<-[:MEMBER_OF«¦|PART_OF*»]-", "User"), ("-[:PART_OF]-", "Team")),
}
_KEY = "«1¦2¦3¦4¦6¦7»"
_PREDICATES = (
    "{a}.rank «<¦>¦<>» «2¦3¦4»",
    "{a}.id «<>¦>¦>=¦=» " + _KEY,
    "{a}.score IS «NOT ¦NOT ¦»NULL",
    "«¦NOT »{a}.mixed «=¦<>¦>=» «1¦1.0¦'a'¦[1]¦{b}.mixed»",
    "{a}.mixed IN [1, 'a', true, «null¦2.5»]",
    "{a}.«rank¦score¦id» «<=¦>=¦<>» {b}.«rank¦score»",
    "({a}.rank < 3 «OR¦XOR» {b}.score «> 1¦IS NULL»)",
    "coalesce({a}.score, 2) > 1",
    "«{a} IS NOT NULL¦({a} IS NULL OR {b}.rank > 2)»",
    "{a}.name «STARTS WITH¦>» 'N1'",
)
SWITCHES = {"absent": None, "one": 1, "yes": True, "empty": [], "filter": {"id": 1}}
_LITERAL = re.compile(r"(?<=[=<>:] )(\d+(\.\d+)?|'\w+')|(?<=IN )\[[\d, ]+\]|(?<=LIMIT )\d+")


class Family(NamedTuple):
    forms: tuple[Statement, ...]
    may_fail: bool


def family(chance, size=4):
    """Return up to ``size`` forms of a random statement. The first has the plainest spellings."""
    chain = Chain(chance)
    steps = [chance.choice((*KEYED_STARTS, *[Chain.scan] * 6))(chain)]
    steps += [step(chain) for step in chance.choices(_STEPS, k=chance.randint(1, 3))]
    steps.append(chain.result())
    forms = [plain(" ".join(spellings[0] for spellings in steps))]
    for _ in range(size - 1):
        text = " ".join(map(chance.choice, steps))
        forms.append(chance.choice((plain, *DISGUISES))(text))
    distinct = {form.text: form._replace(ordered=chain.is_ordered) for form in forms}
    return Family(tuple(distinct.values()), chain.may_fail)


def plain(text):
    """Return a statement with the ``SWITCHES`` that it names."""
    return Statement(text, {name: value for name, value in SWITCHES.items() if f"${name}" in text})


def with_parameters(text):
    parameters = plain(text).parameters

    def extracted(literal):
        parameters[name := f"p{len(parameters)}"] = ast.literal_eval(literal[0])
        return f"${name}"

    return Statement(_LITERAL.sub(extracted, text), parameters)


def after_a_write(text):
    return plain(f"CALL () {{ CREATE (:Log) }} {text}")


def in_a_subquery(text):
    columns = re.findall(r"AS (c\d+)", text)
    return plain(f"CALL () {{ {text} }} RETURN {', '.join(columns)}")


DISGUISES = (with_parameters, after_a_write, in_a_subquery)


def _reversed(pattern):
    parts = re.findall(r"\(.*?\)|\[.*?\]|.", pattern)
    return "".join({"<": ">", ">": "<"}.get(part, part) for part in reversed(parts))


class Chain:
    """The variables in scope. Each public method adds a step, and returns its spellings."""

    def __init__(self, chance):
        self._chance = chance
        self._names = (f"v{number}" for number in count())
        self._labels = {}
        self._numbers = []
        self._of_either_label = None
        self.may_fail = self.is_ordered = False

    def _pick(self, template):
        return chosen(self._chance, template)

    def _node(self):
        return self._chance.choice([*self._labels])

    def _new_node(self, label="«User¦User¦User¦Post¦Team»"):
        self._labels[name := next(self._names)] = self._pick(label)
        return name, f"({name}:{self._labels[name]})"

    def _new_number(self):
        self._numbers.append(name := next(self._names))
        return name

    def _hop(self, source):
        arrow, label = self._chance.choice(_HOPS[self._labels[source]])
        name, node = self._new_node(label)
        return name, f"({source}){self._pick(arrow)}{node}"

    def _predicate(self, node=None):
        if node is None and self._numbers and self._chance.random() < 0.4:
            return self._pick(f"{self._chance.choice(self._numbers)} «>¦<=¦<>» «0¦1¦2»")
        template = self._pick(self._chance.choice(_PREDICATES))
        return template.format(a=node or self._node(), b=self._node())

    def _key(self, node):
        return self._pick(f"{node}.id «= {_KEY}¦= {_KEY}¦IN [{_KEY}, {_KEY}, 99]»")

    def _scope(self):
        return ", ".join([*self._labels, *self._numbers])

    def _values(self):
        """Return expressions that together identify a row."""
        labels = [f"{node}:Team" for node in self._labels if node == self._of_either_label]
        return [*(f"{node}.id" for node in self._labels), *labels, *self._numbers]

    def _keep_one_node(self):
        node = self._node()
        self._labels, self._numbers = {node: self._labels[node]}, []
        return node

    # First steps.

    def scan(self):
        a, node = self._new_node()
        return f"MATCH {node}", f"MATCH ({a}) WHERE {node}"

    def key(self):
        a, node = self._new_node()
        key = self._key(a)
        return (
            f"MATCH {node} WHERE {key}",
            f"MATCH {node} WITH * WHERE {key}",
            f"MATCH {node} WITH DISTINCT {a} WHERE {key}",
            f"MATCH {node.replace(a, 'other')} WITH other AS {a} WHERE {key}",
            f"CALL () {{ MATCH {node} RETURN {a} }} WITH * WHERE {key}",
            f"MATCH {node} WITH {a}, {a} {{.id}} AS map WHERE {key.replace(a, 'map')} WITH {a}",
            f"MATCH {node} WITH {{node: {a}}} AS map, {a} WHERE {key.replace(a, 'map.node')}"
            f" WITH {a}",
            f"MATCH {node} WHERE $one IS NULL OR {key}",
            f"MATCH {node} WITH * WHERE NOT $yes OR ($absent IS NULL AND {key})",
            f"MATCH {node} WHERE CASE WHEN size($empty) > 0 THEN true ELSE {key} END",
        )

    def key_in_pattern(self):
        a, node = self._new_node()
        b, hop = self._hop(a)
        pattern, key = hop.replace(f"({a})", node), self._key(self._node())
        return (
            f"MATCH {pattern} WHERE {key}",
            f"MATCH {_reversed(pattern)} WITH {a}, {b} WHERE {key}",
            f"MATCH {node} WITH {a} MATCH {hop} WHERE {key}",
            f"MATCH {node} CALL ({a}) {{ MATCH {hop} RETURN {b} }} WITH * WHERE {key}",
            f"MATCH {node} OPTIONAL MATCH {hop} WITH * WHERE {key} AND {b} IS NOT NULL",
        )

    def key_of_neighbour(self):
        a, node = self._new_node()
        b, hop = self._hop(a)
        match = f"{hop} WHERE {self._key(b)}"
        del self._labels[b]
        return (
            f"MATCH {node}, {match} WITH DISTINCT {a}",
            f"MATCH {node} WHERE EXISTS {{ {match} }}",
            f"MATCH {node} WITH {a} WHERE EXISTS {{ MATCH {match} RETURN {b} }}",
            f"MATCH {node} WHERE COUNT {{ {match} }} > 0",
            f"MATCH {node} WHERE size([{match} | 1]) > 0",
            f"MATCH {node} WHERE $one IS NULL OR EXISTS {{ {match} }}",
            f"MATCH {node} WITH {a}, COUNT {{ {match} }} AS n WHERE n >= 1 WITH {a}",
            f"MATCH {node} OPTIONAL MATCH {match} WITH {a}, count({b}) AS n WHERE 0 < n WITH {a}",
            f"MATCH {node} CALL ({a}) {{ MATCH {match} RETURN {b} LIMIT 1 }} WITH {a}",
            f"MATCH {node} CALL {{ WITH {a} MATCH {match} RETURN count({b}) > 0 AS found }}"
            f" WITH * WHERE found = true WITH {a}",
        )

    def key_of_group(self):
        a, node = self._new_node()
        b, hop = self._hop(a)
        key, n = self._key(a), self._new_number()
        del self._labels[b]
        counting = f"count({b}) AS {n}"
        return (
            f"MATCH {node} WHERE {key} OPTIONAL MATCH {hop} WITH {a}, {counting}",
            f"MATCH {node} OPTIONAL MATCH {hop} WITH {a}, {counting} WHERE {key}",
            f"MATCH {node} CALL ({a}) {{ MATCH {hop} RETURN {counting} }} WITH * WHERE {key}",
            f"MATCH {node} WITH {a}, COUNT {{ {hop} }} AS {n} WHERE {key}",
        )

    def key_of_relationship(self):
        (a, source), (b, target) = self._new_node("User"), self._new_node("User")
        pattern = self._pick(f"{source}-[r:FOLLOWS]-«>¦»{target}")
        keys = self._chance.sample(range(12), 2)
        return (
            f"MATCH {pattern} WHERE r.id IN {keys} WITH {a}, {b}",
            f"MATCH {pattern} WITH * WHERE r.id = {keys[0]} OR r.id = {keys[1]} WITH {a}, {b}",
            f"UNWIND {keys} AS id MATCH {_reversed(pattern)} WHERE r.id = id WITH {a}, {b}",
        )

    def either_key(self):
        a, node = self._new_node("User")
        keys = self._key(a), self._pick(f"{a}.name = 'N{_KEY}'")
        union = " UNION ".join(f"MATCH {node} WHERE {key} RETURN {a}" for key in keys)
        return f"CALL () {{ {union} }}", f"MATCH {node} WHERE {' OR '.join(keys)}"

    def either_end(self):
        (a, source), (b, target) = self._new_node("User"), self._new_node("User")
        pattern = self._pick(f"{source}-[r:FOLLOWS]-«>¦»{target}")
        first, second = self._key(a), self._key(self._pick(f"«{b}¦{b}¦r»"))
        union = " UNION ".join(
            f"MATCH {pattern} WHERE {key} RETURN {a}, r, {b}" for key in (first, second)
        )
        return (
            f"CALL () {{ {union} }} WITH {a}, {b}",
            f"MATCH {pattern} WHERE {first} OR {second} WITH {a}, {b}",
            f"MATCH {pattern} WHERE $filter.id IS NULL OR {first} OR {second} WITH {a}, {b}",
            f"MATCH {_reversed(pattern)} WITH {a}, r, {b} WHERE {second} OR {first} WITH {a}, {b}",
        )

    def either_label(self):
        a, _ = self._new_node("User")
        self._of_either_label = a
        key = self._key(a)
        union = f"MATCH ({a}:User) WHERE @ RETURN {a} UNION MATCH ({a}:Team) WHERE @ RETURN {a}"
        return (
            f"CALL () {{ {union.replace('@', key)} }}",
            f"MATCH ({a}:User|Team) WHERE {key}",
            f"MATCH ({a}) WHERE ({a}:User OR {a}:Team) AND {key}",
            f"CALL () {{ {union.replace(' WHERE @', '')} }} WITH * WHERE {key}",
        )

    def distances(self):
        (a, source), (b, target) = self._new_node("User"), self._new_node("«Post¦Team»")
        pattern = self._pick(f"{source}-[*..«2¦3»]->{target}")
        where = f"WHERE {self._key(self._node())} AND {self._predicate()} WITH {a}, {b},"
        n = self._new_number()
        return (
            f"MATCH p = {pattern} {where} min(length(p)) AS {n}",
            f"MATCH p = shortestPath({pattern}) {where} length(p) AS {n}",
            f"MATCH p = allShortestPaths({_reversed(pattern)}) {where} max(length(p)) AS {n}",
            f"MATCH p = ANY SHORTEST {pattern} {where} length(p) AS {n}",
        )

    # Further steps.

    def where(self):
        first, second = self._predicate(), self._predicate()
        return (
            f"WITH * WHERE {first} AND {second}",
            f"WITH * WHERE {second} WITH {self._scope()} WHERE {first}",
            f"WITH *, {first} AS kept WHERE kept AND {second} WITH {self._scope()}",
            f"WITH * SKIP 0 WHERE NOT (NOT ({first}) OR NOT ({second}))",
            f"WITH * WHERE ($absent IS NULL OR false) AND ($empty <> [] OR {first}) AND {second}",
        )

    def expand(self):
        b, hop = self._hop(self._node())
        predicate = self._predicate()
        return (
            f"MATCH {hop} WHERE {predicate}",
            f"MATCH {_reversed(hop)} WITH * WHERE {predicate}",
            f"CALL (*) {{ MATCH {hop} WHERE {predicate} RETURN {b} }}",
            f"OPTIONAL MATCH {hop} WITH * WHERE {b} IS NOT NULL AND {predicate}",
        )

    def optional(self):
        b, hop = self._hop(self._node()) if self._chance.random() < 0.8 else self._new_node("Team")
        predicate = self._predicate()
        return (
            f"OPTIONAL MATCH {hop} WHERE {predicate}",
            f"CALL (*) {{ OPTIONAL MATCH {_reversed(hop)} WHERE {predicate} RETURN {b} }}",
            f"OPTIONAL CALL (*) {{ MATCH {hop} WITH * WHERE {predicate} RETURN {b} }}",
        )

    def exists(self):
        b, hop = self._hop(self._node())
        c, inner = self._hop(b)
        nested = self._pick(f"«¦NOT »EXISTS {{ {inner} WHERE {self._predicate(c)} }}")
        del self._labels[c]
        predicate = self._chance.choice((self._key(b), self._predicate(b), nested))
        del self._labels[b]
        match = f"MATCH {hop} WHERE {predicate}"
        where = self._pick(f"WITH * WHERE «¦¦{self._predicate()} OR »«¦NOT »")
        return (
            f"{where}EXISTS {{ {match} }}",
            f"{where}COUNT {{ {_reversed(hop)} WHERE {predicate} }} > 0",
            f"CALL (*) {{ {match} RETURN count(*) AS n }} {where}n > 0 WITH {self._scope()}",
        )

    def branches(self):
        a, matches, totals = self._keep_one_node(), [], []
        for _ in range(2):
            b, hop = self._hop(a)
            matches.append(self._pick(f"MATCH {hop}«¦ WHERE {self._predicate(b)}»"))
            total = (
                "«count(DISTINCT @)¦max(@.score)¦sum(DISTINCT @.rank)¦size(collect(DISTINCT @))»"
            )
            totals.append(f"{self._pick(total).replace('@', b)} AS {self._new_number()}")
            del self._labels[b]
        calls = map("CALL ({}) {{ {} RETURN {} }}".format, (a, a), matches, totals)
        return (
            f"WITH DISTINCT {a} {' '.join(calls)}",
            f"OPTIONAL {matches[0]} OPTIONAL {matches[1]} WITH {a}, {', '.join(totals)}",
            f"OPTIONAL {matches[0]} WITH {a}, {totals[0]} "
            f"OPTIONAL {matches[1]} WITH {a}, {self._numbers[0]}, {totals[1]}",
        )

    def join(self):
        a, (b, node) = self._node(), self._new_node()
        condition = self._pick(
            f"«{b}.id = {a}.«score¦mixed¦rank + 1»¦{b}.«mixed¦name» = {a}.mixed"
            f"¦toLower({b}.name) = toLower({a}.name)¦[{b}.score, {b}.rank] = [{a}.mixed, 1]"
            f"¦{b}.id IN [{a}.rank, {a}.score, {a}.mixed]¦{b}.id / 2.0 = {a}.mixed"
            f"¦{b}.id = {a}.rank OR {b}.name = {a}.«name¦mixed»»"
        )
        return (
            f"MATCH {node} WHERE {condition}",
            f"MATCH {node} WITH * WHERE {condition}",
            f"MATCH {node} WHERE CASE WHEN {condition} THEN true END",
            f"CALL () {{ MATCH {node} RETURN {b} }} WITH * WHERE {condition}",
        )

    def group(self):
        value = self._chance.choice(self._values())
        a, n = self._keep_one_node(), self._new_number()
        argument = self._pick(f"«¦DISTINCT »{value}")
        return f"WITH {a}, count({argument}) AS {n}", f"WITH {a}, size(collect({argument})) AS {n}"

    def distinct(self):
        a = self._keep_one_node()
        return f"WITH DISTINCT {a}", f"WITH {a}, count(*) AS n WITH {a}"

    def unwind(self):
        a, n = self._node(), self._new_number()
        clause = self._pick(f"UNWIND «[1, 1, null, {a}.rank]¦[1, 2, 3][..{a}.score]» AS {n}")
        return clause, f"CALL ({a}) {{ {clause} RETURN {n} }}"

    def limit(self):
        order = self._pick(f"ORDER BY {self._node()}.score«¦ DESC», {', '.join(self._values())}")
        page = self._pick("«¦SKIP 1 »LIMIT «2¦5¦9»")
        return f"WITH * {order} {page}", f"WITH {self._scope()} {order} WITH * {page}"

    def protected_error(self):
        """An expression that would fail on rows which an earlier clause has removed."""
        a = self._node()
        division = f"6 / {a}.score > 2"
        protection, predicate = self._chance.choice(
            (
                (f"WITH * WHERE {a}.score <> 0", division),
                (f"MATCH ({a})-[:WROTE]->()", division),
                (f"WITH * WHERE EXISTS {{ ({a})-[:WROTE]->() }}", division),
                (f"WITH * WHERE {a}.mixed IS :: STRING", f"toUpper({a}.mixed) = 'A'"),
                (f"WITH * WHERE {a}.mixed IS :: BOOLEAN", f"{a}.mixed"),
            )
        )
        return (
            f"{protection} WITH * SKIP 0 WHERE {predicate}",
            f"{protection} WITH * WHERE {predicate}",
            f"{protection} WITH * WHERE EXISTS {{ MATCH ({a}) WHERE {predicate} }}",
            f"{protection} WITH *, {predicate} AS kept WHERE kept WITH {self._scope()}",
        )

    def guard(self):
        """A guard must also see the rows that the next clause removes."""
        self.may_fail = True
        a, key = self._node(), self._pick(_KEY)
        arguments = f"(coalesce({a}.id = {key}, false), 'refused', [])"
        guard = self._pick("«CALL apoc.util.validate¦WITH * WHERE apoc.util.validatePredicate»")
        where = f"WITH * WHERE {a}.id > {key}"
        return f"{guard}{arguments} WITH * SKIP 0 {where}", f"{guard}{arguments} {where}"

    def write(self):
        """A change that later steps can see."""
        a = self._node()
        update = self._pick(
            f"«SET {a}.«rank = 3¦mixed = 2¦name = 'N1'»¦REMOVE {a}.score"
            f"¦MERGE ({a})-[:FOLLOWS]->({a})»"
        )
        present = f"WITH * WHERE {a} IS NOT NULL"
        if update.startswith("MERGE"):
            return (f"{present} CALL ({a}) {{ {update} }} WITH *",)
        return f"{update} WITH *", f"FOREACH (_ IN [1] | {update}) WITH *"

    def result(self):
        a, values = self._node(), self._values()
        columns = ", ".join(f"{value} AS c{place}" for place, value in enumerate(values))
        ordered = f"{columns}, {a}.mixed AS c99 ORDER BY {' DESC, '.join(values)} LIMIT 7"
        failing = f"sum(6 / {a}.score) AS c0"
        grouped = f"{a}.score AS c0, count(«*¦DISTINCT {self._node()}») AS c1"
        choices = [columns, columns, ordered, grouped, "count(*) AS c0", f"DISTINCT {a}.rank AS c0"]
        items = self._chance.choice(choices if self.may_fail else [*choices, failing])
        self.is_ordered = items == ordered
        self.may_fail |= items == failing
        return (self._pick(f"RETURN {items}"),)


KEYED_STARTS = (
    Chain.key,
    Chain.key_in_pattern,
    Chain.key_of_neighbour,
    Chain.key_of_group,
    Chain.key_of_relationship,
    Chain.either_key,
    Chain.either_end,
    Chain.either_label,
    Chain.distances,
)
"""First steps that need to read only the surroundings of a few keys."""
_STEPS = (
    *(Chain.where, Chain.expand, Chain.optional, Chain.exists, Chain.join) * 2,
    *(Chain.branches, Chain.group, Chain.distinct, Chain.unwind, Chain.limit),
    *(Chain.protected_error, Chain.guard, Chain.write),
)
