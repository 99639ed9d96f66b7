import assert from "node:assert/strict";
import { test } from "node:test";
import { Client, type Operation, ProblemError, Truncated } from "kotoba-client";
import { cluster, ok, problem } from "./cluster.js";

function page(rows: unknown[], cursor: string | null = null, bound: string | null = null) {
  return ok({ rows, cursor, truncated: bound !== null, bound, timestamp: "", statistics: {} });
}

test("a walk goes through all pages", async () => {
  const { fetch, asked } = cluster(page([1, 2], "next"), page([], "last"), page([3]));
  assert.deepEqual(await new Client("a:1", { fetch }).findNodes().all(), [1, 2, 3]);
  const cursors = asked.map(({ body }) => JSON.parse(body).query.cursor);
  assert.deepEqual(cursors, [null, "next", "last"]);
});

test("a walk ends at its limit, and asks for no more", async () => {
  const { fetch, asked } = cluster(page([1, 2], "next"), page([3], "last"));
  assert.deepEqual(
    await new Client("a:1", { fetch }).findNodes("A", { limit: 3 }).all(),
    [1, 2, 3],
  );
  assert.deepEqual(
    asked.map(({ body }) => JSON.parse(body).query.limit),
    [3, 1],
  );
});

test("rows that a bound has cut are not all", async () => {
  const { fetch } = cluster(page([1], null, "scanned"));
  const found = new Client("a:1", { fetch }).findNodes();
  assert.equal(await found.first(), 1);
  await assert.rejects(
    found.all(),
    (error) => error instanceof Truncated && error.bound === "scanned",
  );
});

test("very many operations go in batches, no more at a time than asked for", async () => {
  const { fetch, asked } = cluster(({ body }) => {
    const { operations } = JSON.parse(body);
    return ok({
      results: operations.map(({ labels }: { labels: string[] }) => ({ cid: labels[0] })),
    })();
  });
  let taken = 0;
  function* operations(): Generator<Operation> {
    for (; taken < 95; taken += 1) yield { op: "create_node", labels: [String(taken)] };
  }
  let came = 0;
  const client = new Client("a:1", { fetch });
  for await (const outcome of client.writeMany(operations(), { batchSize: 10, atOnce: 2 })) {
    assert.ok(!(outcome instanceof ProblemError) && outcome.cid === String(came));
    came += 1;
    assert.ok(taken <= came + 30, "it runs ahead of who reads");
  }
  assert.equal(came, 95);
  assert.equal(asked.length, 10);
});

test("a batch is sent again while one of its operations may succeed", async () => {
  const failed = (status: number, code: string) => ({ error: { status, code, detail: code } });
  const { fetch, asked } = cluster(
    ok({ results: [{ cid: "a" }, failed(409, "conflict"), failed(404, "not_found")] }),
    ok({ results: [{ cid: "a" }, { cid: "b" }, failed(404, "not_found")] }),
  );
  const outcomes = [];
  const operations = [1, 2, 3].map(() => ({ op: "create_node" }) as const);
  for await (const outcome of new Client("a:1", { fetch }).writeMany(operations)) {
    outcomes.push(outcome instanceof ProblemError ? outcome.code : outcome.cid);
  }
  assert.deepEqual(outcomes, ["a", "b", "not_found"]);
  assert.equal(new Set(asked.map(({ headers }) => headers.get("Idempotency-Key"))).size, 1);
});

test("a batch that fails as a whole is thrown, and the source is closed", async () => {
  const { fetch } = cluster(problem(401, "unauthorized"));
  let isClosed = false;
  function* operations(): Generator<Operation> {
    try {
      for (;;) yield { op: "create_node" };
    } finally {
      isClosed = true;
    }
  }
  const outcomes = new Client("a:1", { fetch }).writeMany(operations(), { batchSize: 1 });
  await assert.rejects(outcomes.next(), { code: "unauthorized" });
  assert.ok(isClosed);
});

test("a count that was cut is not the count", async () => {
  const { fetch } = cluster(page([{ count: 5 }], null, "scanned"));
  const found = new Client("a:1", { fetch }).findNodes();
  await assert.rejects(found.count(), Truncated);
  await assert.rejects(found.countBy("city"), Truncated);
});

test("the edges of a key are those of one node, on all pages", async () => {
  const { fetch, asked } = cluster(page([{ cid: "ann" }]), page([1], "next"), page([2]));
  const edges = new Client("a:1", { fetch }).edges({ label: "Person", key: { name: "Ann" } });
  assert.deepEqual(await edges.all(), [1, 2]);
  assert.deepEqual(
    asked.map(({ path }) => path),
    ["/v1/query", "/v1/nodes/ann/edges", "/v1/nodes/ann/edges"],
  );
});

test("a repeated batch forgets nothing that was or may have been written", async (context) => {
  const failed = (code: string) => ({ error: { code, detail: code } });
  const { fetch, asked } = cluster(
    ok({ results: [{ cid: "a" }, failed("timeout"), failed("timeout")] }),
    ok({ results: [failed("no_leader"), failed("no_leader"), { cid: "c" }] }),
  );
  context.mock.method(performance, "now", () => asked.length * 20_000); // time for one repetition
  const outcomes = [];
  const operations = [1, 2, 3].map(() => ({ op: "create_node" }) as const);
  for await (const outcome of new Client("a:1", { fetch }).writeMany(operations)) {
    outcomes.push(outcome instanceof ProblemError ? outcome.code : outcome.cid);
  }
  assert.deepEqual(outcomes, ["a", "timeout", "c"]);
});

test("no call takes rows that a limit has cut off for missing ones", async () => {
  const cut = (bound: string, rows: unknown[] = []) =>
    ok({ rows, cursor: null, truncated: true, bound });
  const client = new Client("a:1", { fetch: cluster(cut("bytes")).fetch });
  await assert.rejects(client.getMany(["a"]), Truncated);
  await assert.rejects(client.findNodes().first(), Truncated);
  await assert.rejects(client.history("a"), Truncated);
  const { fetch } = cluster(cut("limit", [1]), cut("history", [1, 2]));
  assert.deepEqual(await new Client("a:1", { fetch }).history("a"), [1, 2]);
});
