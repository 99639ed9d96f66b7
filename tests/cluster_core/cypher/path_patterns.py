"""Random path patterns, each as Cypher text and as a brute-force evaluator."""

from collections import defaultdict
from collections.abc import Callable
from typing import NamedTuple

NODES = 6
EDGES = 8


class Edge(NamedTuple):
    k: int
    type: str
    source: int
    target: int


class Condition(NamedTuple):
    text: str
    holds: Callable
    """Takes the values of the variables: numbers for elements, and lists of them."""


class Segment(NamedTuple):
    text: str
    hops: list[tuple[str, str | None]]
    """The arrow and the type of each relationship in a repetition."""
    names: list[str]
    """The variables of a repetition: nodes and relationships by turns."""
    bounds: tuple[int, int | None] | None
    condition: Condition | None


def random_edges(random):
    """With a self-loop and a pair of parallel edges."""
    ends = [random.choices(range(NODES), k=2) for _ in range(EDGES - 2)]
    ends += [ends[0], [random.randrange(NODES)] * 2]
    return [Edge(k, random.choice("TTU"), *pair) for k, pair in enumerate(ends)]


def _arrow(hop, inside):
    arrow, kind = hop
    return arrow.replace("[]", f"[{inside.replace('#', f':{kind}' if kind else '')}]")


def _segment(random, i, last, for_search):
    def hop():
        return random.choice(["-[]->", "<-[]-", "-[]-", "-[]-"]), random.choice([None, None, "T"])

    a, r, b, s, c = (f"{name}{i}" for name in "arbsc")
    form = random.choice(["fixed", "relationship", "one", "one", "two"])
    least, most = random.choice(
        [(0, None), (1, None), (1, None), (0, 2), (1, 2), (2, 3), (2, None)]
    )
    if for_search:
        least, most = random.choice([(least, most)] * 3 + [(1, 3), (1, 4), (2, 5), (3, None)])
    quantifier = f"{{{least},{most or ''}}}"
    conditions = [
        None,
        Condition(f"{r}.k <> 1", lambda v: v[r] != 1),
        Condition(f"{r}.k <> outer", lambda v: v[r] != v["outer"]),
        Condition(f"{r}.k <> n0.k", lambda v: v[r] != v["n0"]),
        Condition(f"{r}.k <> {last}.k", lambda v: v[r] != v[last]),
    ]
    if form in ("fixed", "relationship"):
        hops, condition = [hop()], random.choice(conditions)
        text = _arrow(hops[0], f"{r}#" + (f" WHERE {condition.text}" if condition else ""))
        if form == "fixed":
            return Segment(text, hops, ["", r, ""], None, condition)
        return Segment(text + quantifier, hops, ["", r, ""], (least, most), condition)
    conditions += [
        Condition(f"{a}.k <= {b}.k + 2", lambda v: v[a] <= v[b] + 2),
        Condition(f"NOT {b}:Three", lambda v: v[b] != 3),
        Condition(f"{b}.k <> {last}.k - 1", lambda v: v[b] != v[last] - 1),
        Condition(f"EXISTS {{ MATCH ({a}) WHERE {a}.k > 0 }}", lambda v: v[a] > 0),
    ]
    hops, names, condition = [hop()], [a, r, b], random.choice(conditions)
    text = f"({a}){_arrow(hops[0], f'{r}#')}({b})"
    if form == "two":
        hops.append(hop())
        if for_search and random.random() < 0.7:
            hops = [(random.choice(["-[]->", "<-[]-"]), kind) for kind in random.sample("TU", 2)]
            text = f"({a}){_arrow(hops[0], f'{r}#')}({b})"
        names += [s, random.choice([c, c, a])]
        text += f"{_arrow(hops[1], f'{s}#')}({names[-1]})"
    text = f" ({text}{f' WHERE {condition.text}' if condition else ''}){quantifier} "
    return Segment(text, hops, names, (least, most), condition)


class Pattern:
    """A path pattern from ``n0``, with conditions before and after an optional selector."""

    def __init__(self, random, edges, *, selects, for_search=False):
        """``for_search`` favours the forms that a breadth-first search can serve."""
        self.edges = edges
        self.outer = random.randrange(EDGES)
        count = random.choice([1, 1, 1, 2] if for_search else [1, 1, 2, 2, 3])
        self.nodes = [f"n{i}" for i in range(count + 1)]
        if random.random() < 0.25:
            self.nodes[random.randrange(1, count + 1)] = "n0"
        self.segments = [_segment(random, i, self.nodes[-1], for_search) for i in range(count)]
        self.pinned = {name: random.randrange(NODES) for name in random.choices(self.nodes, k=2)}
        self.bound = [name for name in self.pinned if random.random() < 0.3]
        self.count, self.groups = random.choice([1, 1, 2, 5]), random.random() < 0.5
        self.selects = selects
        self.before, self.after = self._condition(random), self._condition(random)
        if selects and not self.groups:  # which of several equal paths it sees is not defined
            self.after = Condition("length(p) <> 2", lambda v: len(v["p"]) != 2)
        self.lists = [name for it in self.segments if it.bounds for name in it.names if name]

    def _condition(self, random):
        choices = [
            *[Condition("true", lambda v: True)] * 4,
            Condition("length(p) % 2 = 0", lambda v: len(v["p"]) % 2 == 0),
            Condition("none(x IN relationships(p) WHERE x.k = 2)", lambda v: 2 not in v["p"]),
            Condition("all(x IN nodes(p) WHERE x.k <> 4)", lambda v: 4 not in v["nodes"]),
        ]
        if name := self.segments[0].names[2]:
            choices += [
                Condition(f"all(x IN {name} WHERE x.k > 0)", lambda v: 0 not in v[name])
            ] * 2
        return random.choice(choices)

    @property
    def text(self):
        def node(name):
            is_inline = name in self.pinned and name not in self.bound
            return f"({name} {{k: {self.pinned[name]}}})" if is_inline else f"({name})"

        path = node("n0") + "".join(
            it.text + node(name) for it, name in zip(self.segments, self.nodes[1:], strict=True)
        )
        selector = f"SHORTEST {self.count}{' GROUPS' * self.groups}" if self.selects else "ALL"
        if self.before.text == "true":
            path = f"p = {selector} {path}"
        else:
            path = f"{selector} (p = {path} WHERE {self.before.text})"
        earlier = "".join(f"MATCH ({it} {{k: {self.pinned[it]}}}) " for it in self.bound)
        columns = [f"{it}.k" for it in self.nodes]
        columns += [f"[x IN {it} | x.k]" for it in ("relationships(p)", *self.lists)]
        columns = [f"{it} AS column{i}" for i, it in enumerate(columns)]
        return (
            f"WITH {self.outer} AS outer {earlier}MATCH {path} WHERE {self.after.text}"
            f" RETURN {', '.join(columns)}"
        )

    def row(self, match):
        lists = (match[it] for it in ("p", *self.lists))
        return (*(match[it] for it in self.nodes), *map(tuple, lists))

    def partitions(self):
        """Return the matches by their ends, shortest first."""
        found = defaultdict(list)
        for start in range(NODES):
            if self.pinned.get("n0", start) == start:
                values = {"outer": self.outer, "n0": start, "p": [], "nodes": [start]}
                for match in self._matches(0, values, []):
                    found[start, match["nodes"][-1]].append(match)
        return {ends: sorted(it, key=lambda v: len(v["p"])) for ends, it in found.items()}

    def _matches(self, index, values, checks):
        if index == len(self.segments):
            if all(it.holds(values | own) for it, own in checks) and self.before.holds(values):
                yield values
            return
        segment, name = self.segments[index], self.nodes[index + 1]
        for repetitions, path, nodes in self._repeated(segment, [], values["p"], values["nodes"]):
            if values.get(name, nodes[-1]) == self.pinned.get(name, nodes[-1]) == nodes[-1]:
                own = {it: [one[it] for one in repetitions] for it in segment.names if it}
                more = [(segment.condition, it) for it in repetitions if segment.condition]
                longer = values | own | {name: nodes[-1], "p": path, "nodes": nodes}
                yield from self._matches(index + 1, longer, checks + more)

    def _repeated(self, segment, done, path, nodes):
        least, most = segment.bounds or (1, 1)
        if len(done) >= least:
            yield done, path, nodes
        for walk in self._walks(segment.hops, [nodes[-1]], path) if len(done) != most else ():
            pairs = [it for it in zip(segment.names, walk, strict=True) if it[0]]
            if len(set(pairs)) == len(own := dict(pairs)):
                yield from self._repeated(
                    segment, [*done, own], path + walk[1::2], nodes + walk[2::2]
                )

    def _walks(self, hops, walk, used):
        if not hops:
            yield walk
            return
        arrow, kind = hops[0]
        for edge in self.edges:
            if edge.k not in used and kind in (None, edge.type):
                fars = {edge.target} if edge.source == walk[-1] and arrow != "<-[]-" else set()
                fars |= {edge.source} if edge.target == walk[-1] and arrow != "-[]->" else set()
                for far in fars:
                    yield from self._walks(hops[1:], [*walk, edge.k, far], [*used, edge.k])
