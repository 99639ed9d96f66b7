"""Access histories: random administration, after each step of which nobody may have gained.

A history begins with two databases, an alias and two users. Its seed enables only some kinds of
steps (swarm testing), so that the steps of a short history meet each other.
"""

from collections.abc import Callable, Iterator
from functools import partial
from random import Random
from typing import Final, NamedTuple

from cluster_core.topology.membership.handshake import SPOKEN
from tests.simulation.checks.access_bounds import require_unchanged
from tests.simulation.clients.access_probes import KEYS, NODES, USERS
from tests.simulation.harness.world import World, play
from tests.simulation.schedules import access_steps as steps
from tests.simulation.schedules.access_sites import PREVIOUS, SECURED, Refusal, Site, Sites
from tests.simulation.schedules.access_steps import Step

__all__ = ["History", "generate", "run", "run_seed"]

STEPS: Final = 14
"""The least number of steps after the first grants."""

_DATABASES: Final = ("neo4j", "shop")
_LABELS: Final = ("Public", "Secret")
_OWN_ROLES: Final = ("clerk", "intern")
_ROLES: Final = (*_OWN_ROLES, "reader", "editor", "architect", "admin")
_GRAPH: Final = (
    "CREATE (:One:Public {name: 'one', salary: 1}), (:Two:Secret {name: 'two', salary: 2})"
)
_READING_BY_LABEL: Final = (
    "TRAVERSE ON {graph} NODES {label}",
    "READ {{salary}} ON {graph} NODES {label}",
    "MATCH {{*}} ON {graph} NODES {label}",
)
_PRIVILEGES: Final = (
    *_READING_BY_LABEL,
    "MATCH {{*}} ON {graph}",
    "MATCH {{salary}} ON {graph}",
    "WRITE ON {graph}",
    "CREATE ON {graph}",
    "DELETE ON {graph} NODES {label}",
    "SET PROPERTY {{salary}} ON {graph} NODES {label}",
    "SET LABEL * ON {graph}",
    "ACCESS ON {database}",
    "INDEX MANAGEMENT ON {database}",
    "USER MANAGEMENT ON DBMS",
)


class History(NamedTuple):
    seed: int
    begins_before_upgrade: bool
    steps: tuple[Step, ...]

    def __str__(self) -> str:
        version = (PREVIOUS if self.begins_before_upgrade else SPOKEN).newest
        lines = (f"  {step}" for step in self.steps)
        return "\n".join([f"seed {self.seed}, from cluster version {version}:", *lines])


def generate(seed: int) -> History:
    random = Random(seed)
    draw = _Draw(random)
    is_previous = random.random() < 0.4
    subjects = [draw.alias, draw.clone, draw.restore_copy, draw.restore_cluster, draw.failover]
    enabled = random.sample(subjects, random.choice([1, 1, 2, 3]))
    history = [*map(draw.user, USERS), *(draw.grant() for _ in range(random.randint(1, 3)))]
    if random.random() < 0.3:
        history.append(steps.CreateKey(random.choice(KEYS)))
    length = len(history) + STEPS
    while len(history) < length:
        history += random.choice(enabled)()
        if is_previous and random.random() < 0.3:
            history.append(steps.Upgrade())
    if random.random() < 0.4:
        history.insert(0, steps.Grant("GRANT MATCH {*} ON GRAPH * NODES Public TO clerk"))
    return History(seed, is_previous, tuple(history))


def run(history: History) -> list[Step]:
    """Return the steps that were not refused. A failure names the seed and the steps so far."""
    accepted: list[Step] = []
    play(history.seed, partial(_play, history, accepted), config=SECURED, nodes=1)
    return accepted


def run_seed(seed: int) -> list[Step]:
    return run(generate(seed))


async def _play(history: History, accepted: list[Step], world: World) -> None:
    sites = await _begin(world, history)
    for count, step in enumerate(history.steps, start=1):
        sites.primary.moments.append(sites.primary.cluster.now())
        try:
            if await _is_accepted(step, sites):
                accepted.append(step)
        except Exception as error:
            error.add_note(str(history._replace(steps=history.steps[:count])))
            raise


async def _begin(world: World, history: History) -> Sites:
    site = await Site.start(world, PREVIOUS if history.begins_before_upgrade else SPOKEN)
    await site.ask(lambda cluster: cluster.create_database("shop"))
    await site.execute("CREATE ALIAS live FOR DATABASE shop")
    for database in _DATABASES:
        await site.execute(_GRAPH, database)
    for role in _OWN_ROLES:
        await site.execute(f"CREATE ROLE {role}")
    await site.execute("GRANT ACCESS ON DATABASE * TO clerk")
    sites = Sites(site)
    sites.view = await site.observe()
    return sites


async def _is_accepted(step: Step, sites: Sites) -> bool:
    try:
        await step.take(sites)
    except Refusal:
        require_unchanged(*await sites.observe())
        return False
    return True


class _Draw:
    """Draws steps. It remembers what it has given, so that most rules and revocations matter."""

    def __init__(self, random: Random) -> None:
        self._random = random
        self._choice = random.choice
        self._members: list[tuple[str, str]] = []
        self._granted = [("WRITE ON GRAPH *", "editor"), ("MATCH {*} ON GRAPH *", "reader")]
        self._denied = [("WRITE ON GRAPH *", "intern")]
        self._databases = [*_DATABASES]
        self._live = "shop"

    # Each subject yields a few changes, and an operation that may undo them.

    def alias(self) -> Iterator[Step]:
        yield from self._changes(self._denial)
        yield self._switch()

    def clone(self) -> Iterator[Step]:
        yield from self._changes(self._label_rule, self._label)
        yield self._copy(steps.Clone)

    def restore_copy(self) -> Iterator[Step]:
        yield from self._backups(self._label_rule, self._label)
        yield self._copy(steps.RestoreCopy)

    def restore_cluster(self) -> Iterator[Step]:
        yield from self._backups(self._choice([self._revocation, self._removal, self._label]))
        is_secured = self._random.random() < 0.3
        with_keys = self._random.random() < (0.9 if is_secured else 0.5)
        yield steps.RestoreCluster(self._age(), is_secured, with_keys)

    def failover(self) -> Iterator[Step]:
        yield from self._changes(self._choice([self._revocation, self._removal]))
        yield self._choice([steps.FailOver, steps.FailOver, steps.SwitchOver, steps.Follow])()

    def _backups(self, *favoured: Callable[[], Step]) -> Iterator[Step]:
        yield steps.BackUp()
        yield from self._changes(*favoured)
        if self._random.random() < 0.8:
            yield steps.BackUp()

    def _switch(self) -> Step:
        if self._random.random() < 0.15:
            return steps.SwitchAlias(None)
        self._live = self._choice([name for name in self._databases if name != self._live])
        return steps.SwitchAlias(self._live)

    def _copy(self, kind: Callable[[str, str, int], Step]) -> Step:
        source, copy = self._database(), f"copy{len(self._databases) - len(_DATABASES) + 1}"
        self._databases.append(copy)
        self._denied.append((f"ACCESS ON DATABASE {copy}", self._role()))
        return kind(source, copy, self._age())

    def _age(self) -> int:
        return self._choice([0, 1, 3, STEPS, STEPS])

    # Changes.

    def _changes(self, *favoured: Callable[[], Step]) -> Iterator[Step]:
        weights = {
            self._denial: 6,
            self.grant: 3,
            self._revocation: 3,
            self._label: 2,
            self._addition: 2,
            self._removal: 1,
            self._switch: 1,
        }
        others = self._random.choices([*weights], [*weights.values()], k=self._choice([1, 2]))
        draws = [*favoured, *others]
        self._random.shuffle(draws)
        return (draw() for draw in draws)

    def user(self, name: str) -> Step:
        roles = sorted({self._choice(_OWN_ROLES), self._choice([*_ROLES, "editor"])})
        self._members += ((role, name) for role in roles)
        return steps.CreateUser(name, self._choice([*_DATABASES, "live"]), ", ".join(roles))

    def grant(self, forms: tuple[str, ...] = _PRIVILEGES) -> Step:
        privilege, database = self._privilege(forms, "Public")
        self._granted.append((privilege, role := self._role()))
        return steps.Grant(f"GRANT {privilege} TO {role}", database)

    def _denial(self, forms: tuple[str, ...] = _PRIVILEGES) -> Step:
        privilege, _ = self._privilege(forms, "Secret")
        self._denied.append((privilege, role := self._role()))
        return steps.Restrict(f"DENY {privilege} TO {role}")

    def _label_rule(self) -> Step:
        return self._choice([self.grant, self._denial])(_READING_BY_LABEL)

    def _revocation(self) -> Step:
        return self._choice(
            [
                steps.Restrict("REVOKE GRANT {} FROM {}".format(*self._choice(self._granted))),
                steps.Grant("REVOKE DENY {} FROM {}".format(*self._choice(self._denied))),
                steps.RevokeRole(*self._choice(self._members)),
            ]
        )

    def _removal(self) -> Step:
        user = self._choice(USERS)
        return self._choice(
            [
                steps.Restrict(f"DROP USER {user}"),
                steps.Restrict(f"ALTER USER {user} SET STATUS SUSPENDED"),
                steps.RevokeRole(*self._choice(self._members)),
                steps.RevokeKey(self._choice(KEYS)),
            ]
        )

    def _addition(self) -> Step:
        role, user = self._choice(_ROLES), self._choice(USERS)
        self._members.append((role, user))
        grant = steps.Grant(f"GRANT ROLE {role} TO {user}")
        return self._choice([grant, self.user(user), steps.CreateKey(self._choice(KEYS))])

    def _label(self) -> Step:
        clause = f"{self._choice(['SET', 'REMOVE'])} n:{self._choice(_LABELS)}"
        hiding = [("One", "SET n:Secret"), ("One", "REMOVE n:Public")]
        change = self._choice([*hiding, (self._choice(NODES), clause)])
        return steps.Relabel(self._database(), *change)

    def _role(self) -> str:
        return self._choice(["PUBLIC", *(role for role, _ in self._members if role != "admin")])

    def _database(self) -> str:
        return self._choice([self._live, self._live, self._choice(self._databases)])

    def _privilege(self, forms: tuple[str, ...], usual_label: str) -> tuple[str, str]:
        """Return a privilege, and the database or alias that it names."""
        scope = self._choice(["*", "*", "HOME", "live", self._database()])
        graph, database = (
            f"HOME {kind}" if scope == "HOME" else f"{kind} {scope}"
            for kind in ("GRAPH", "DATABASE")
        )
        label = self._choice([usual_label, usual_label, *_LABELS, "*"])
        privilege = self._choice(forms).format(graph=graph, database=database, label=label)
        return privilege, "" if scope in ("*", "HOME") else scope
