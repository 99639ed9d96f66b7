"""A small scripting language for lock waits, and their golden traces.

The format is that of ``tests/cluster_core/raft/script.py``: ``#`` starts prose, ``>`` a command,
and what follows up to a blank line is its trace. A trace has what has happened to the transactions,
and then the claim table of each server, holders before waiters.

Real claimants and leaders run on three simulated servers. At first, node1 leads the node ``a``,
node2 ``b`` and node3 ``c``. All are a ``:Person``::

    cluster hold             the first command: the value of ``lock_waits``
    begin t1 t2 on node1     transactions with their coordinator, the oldest first
    lock t1 a b              a statement that changes these nodes, and responds once it is granted
    lock t1 :Person          the same with one lock on the label, in the place of keys
    reserve t1 a :Person     a statement that has read ``a``, and has searched the label
    create t1 :Person        a statement that only needs the footprint of a new node
    narrow t1 :City          gives up the reservation, except for these searches
    commit t1                checks that its locks were held, and releases them; no validation
    rollback t1              releases all claims
    sleep 2                  virtual seconds; any other command takes less than one poll
    transfer b node3         moves the leadership of the node's partition
    crash node3

Any command leaves no trace with ``quietly`` at its end. A statement has 20 s.
"""

import asyncio

from cluster_core.common.scheduling.deadlines import within
from cluster_core.errors import Conflict
from cluster_core.graph.evaluation.read_set import PredicateRead
from cluster_core.graph.model.records import VERTEX
from cluster_core.replication.locking.claim_table import Tier
from cluster_core.replication.locking.claims import Claim, Image, group_of_key
from cluster_core.storage import keys
from cluster_core.txn.claims.requester import POLL_S_MIN
from tests.simulation.harness.world import SIM_CONFIG, play
from tests.simulation.schedules.lock_waits import YIELD
from tests.simulation.schedules.steps import at_home, at_three_leaders, hand_over

STEP_S = 0.8 * POLL_S_MIN
"""Long enough for requests to arrive, and too short for a new waiter to act on its blockers."""
STATEMENT_S = 20
TRANSACTION_S = 60


def run(script, seed=0):
    """Return the script with the traces that it leaves now."""
    lines, played = script.splitlines(), []
    command, lock_waits = next(line for line in lines if line.startswith(">")).split()[1:]
    assert command == "cluster"

    async def perform(world):
        stage, in_trace = _Stage(world), False
        for line in lines:
            if line.startswith(">"):
                in_trace = True
                played.extend([line, *await stage.command(line[1:].split())])
            elif not line or line.startswith("#"):
                in_trace = False
                played.append(line)
            else:
                assert in_trace, f"neither prose, command nor trace: {line}"
        assert all(task.done() for task in stage.statements), "a statement still waits"
        await asyncio.gather(*stage.statements)

    play(seed, perform, config={"yield": YIELD, "hold": SIM_CONFIG}[lock_waits])
    return "\n".join(played) + "\n"


class _Stage:
    """The cluster of one script. Each command is a method."""

    def __init__(self, world):
        self.world = world
        self.servers = {node.name: node for node in world.nodes}
        self.keys = {}
        self.transactions = {}
        """The coordinator and the claimant of each, by name."""
        self.names = {}
        self.statements = []
        self.losses = {}
        self.events = []

    async def command(self, words):
        name, *arguments = (word for word in words if word != "quietly")
        self.events = []
        await getattr(self, name)(*arguments)
        await asyncio.sleep(STEP_S)
        trace = [*self._new_losses(), *sorted(self.events), *self._tables()]
        return [] if "quietly" in words or name in ("cluster", "begin") else trace

    # Commands.

    async def cluster(self, _lock_waits):
        leaders = at_three_leaders(self.world, await at_home(self.world))
        groups = sorted(leaders, key=lambda group: leaders[group].name)
        for name, group in zip("abc", groups, strict=True):
            self.keys[name] = keys.entity(group, 8 * name.encode())

    async def begin(self, *words):
        *names, _on, server = words
        node = self.servers[server]

        async def begin_all(_):
            for name in names:
                number = len(self.names) + 1
                self.names[number] = name
                self.transactions[name] = node, node.database.claimants.begin(number)

        await node.ask(begin_all)

    async def lock(self, name, *targets):
        locks, classes = self._keys_in(targets), _searches_in(targets)
        images = [Image(VERTEX, ("Person",))]
        self._start(name, Claim(locks, classes, images, changed=None))

    async def reserve(self, name, *targets):
        reads, searches = self._keys_in(targets), _searches_in(targets)
        self._start(name, Claim(reads=reads, predicates=searches, usage=None))

    async def create(self, name, label):
        """Its key is in the partition of ``a``."""
        key = keys.entity(group_of_key(self.keys["a"]), bytes(8))
        image = Image(VERTEX, (label[1:],), is_new=True)
        self._start(name, Claim(images=[image], writes={key: None}))

    async def narrow(self, name, *labels):
        await self._at_coordinator(name, lambda claimant: claimant.narrow(_searches_in(labels), []))

    async def commit(self, name):
        node, claimant = self.transactions[name]
        try:
            await node.ask(lambda _: claimant.require_held(within(STATEMENT_S)))
        except Conflict as error:
            self.events.append(f"{name} fails: {error.detail.partition(',')[0]}")
        await self.rollback(name)

    async def rollback(self, name):
        await self._at_coordinator(name, lambda claimant: claimant.end())

    async def sleep(self, seconds):
        await asyncio.sleep(float(seconds))

    async def transfer(self, target, server):
        """The new leader must not hand the partition back to the preferred one."""
        node = self.servers[server]
        node.founded.host.transfer = lambda *_: False
        await hand_over(self.world, group_of_key(self.keys[target]), node)

    async def crash(self, server):
        await self.servers[server].crash()

    async def _at_coordinator(self, name, action):
        node, claimant = self.transactions[name]

        async def act(_):
            action(claimant)

        await node.ask(act)

    def _start(self, name, claim):
        node, claimant = self.transactions[name]

        async def statement(_):
            claimant.begin_statement()
            try:
                await claimant.acquire(claim, 0, within(STATEMENT_S))
            except Conflict as error:
                self.events.append(f"{name} fails: {error.detail.partition(';')[0]}")
            else:
                self.events.append(f"{name} responds")
                claimant.end_statement(within(TRANSACTION_S))

        self.statements.append(asyncio.ensure_future(node.ask(statement)))

    def _keys_in(self, targets):
        return {self.keys[target]: None for target in targets if not target.startswith(":")}

    # Traces.

    def _new_losses(self):
        for name, (_, claimant) in self.transactions.items():
            if claimant.losses > self.losses.get(name, 0):
                self.losses[name] = claimant.losses
                yield f"{name} has lost claims: {claimant.loss or 'new leader'}"

    def _tables(self):
        lines = [
            f"  {node.name}: {line}"
            for node in self.world.nodes
            if node.alive
            for line in self._table(node.database.router.scope.claims)
        ]
        return lines or ["  no claims"]

    def _table(self, table):
        holders = [table.holders[number] for number in sorted(table.holders)]
        for holder in holders:
            held = Claim()
            held.add(holder.kept)
            held.add(holder.granted)
            if description := self._describe(held):
                note = ", but the leadership has moved" if holder.is_broken else ""
                yield f"{self.names[holder.owner.number]} holds {description}{note}"
        waiters = (holder for holder in holders if holder.wanted is not None)
        for waiter in sorted(waiters, key=lambda holder: holder.rank):
            tier = waiter.rank.tier
            note = "" if tier is Tier.NORMAL else f" ({tier.name.lower().replace('_', ' ')})"
            blockers = " ".join(
                self.names[blocker.owner.number] for blocker in table.blockers(waiter)
            )
            wanted = self._describe(waiter.wanted)
            yield f"{self.names[waiter.owner.number]} wants {wanted}{note}, waits for {blockers}"

    def _describe(self, claim):
        names = {key: name for name, key in self.keys.items()}
        parts = [names[key] for key in claim.locks]
        parts += [f"all :{read.labels[0]}" for read in claim.classes]
        parts += [f"read {names[key]}" for key in claim.reads]
        parts += [f"search :{read.labels[0]}" for read in claim.predicates]
        parts += [f"new :{image.labels[0]}" for image in claim.images if image.is_new]
        return " + ".join(parts)


def _searches_in(targets):
    return [PredicateRead(VERTEX, (target[1:],)) for target in targets if target.startswith(":")]
