import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import {
  Client,
  Conflict,
  InvalidRequest,
  KotobaError,
  NotFound,
  PasswordChangeRequired,
  PreconditionFailed,
  ProblemError,
  Timeout,
  Unreachable,
} from "kotoba-client";
import { type Asked, cluster, lost, ok, problem, refused, STRANGER } from "./cluster.js";

const ALICE = "bafyreigdmqpykrgxyaxtlafqpqhzrb7qy2rh75nldvfd4tucqmqqme5yje";
const NODES = ["10.0.0.1:8080", "10.0.0.2:8080", "10.0.0.3:8080"];
const DONE = ok({ cid: ALICE, version: ALICE, partition: 1, timestamp: "1795447000123.00000" });
const STATUS = {
  cluster_id: "ours",
  partitions: { partition_count: 1 },
  membership: { nodes: [] },
};
const LEADER = { leader: { node_id: "node3", address: "10.0.0.3:8080" } };

function keysOf(asked: Asked[]): Set<string | null> {
  return new Set(asked.map(({ headers }) => headers.get("Idempotency-Key")));
}

test("a write keeps one key over all that can happen to it", async () => {
  const { fetch, asked } = cluster(
    refused,
    lost,
    problem(503, "no_leader"),
    problem(503, "unavailable"),
    problem(307, "not_leader", LEADER),
    problem(409, "conflict"),
    problem(507, "storage_full"),
    problem(504, "timeout"),
    DONE,
  );
  const client = new Client(NODES, { fetch });
  assert.equal((await client.updateNode(ALICE, { age: 31 })).cid, ALICE);
  assert.equal(asked.length, 9);
  assert.equal(keysOf(asked).size, 1);
  assert.match([...keysOf(asked)][0] as string, /^[0-9a-f]{32}$/);
  assert.equal(new Set(asked.map(({ body }) => body)).size, 1);
});

test("two writes have two keys, and one of your own is taken", async () => {
  const { fetch, asked } = cluster(DONE);
  const client = new Client(NODES, { fetch });
  await client.createNode("Person");
  await client.createNode("Person");
  await client.createNode("Person", {}, { idempotencyKey: "mine" });
  assert.equal(keysOf(asked).size, 3);
  assert.ok(keysOf(asked).has("mine"));
});

test("a dead node is passed over, and not asked again at once", async () => {
  const dead = "10.0.0.2:8080";
  const { fetch, asked } = cluster(({ node }) => (node === dead ? refused() : DONE()));
  const client = new Client(NODES, { fetch });
  for (let number = 0; number < 12; number += 1) await client.createNode();
  assert.equal(asked.filter(({ node }) => node === dead).length, 1);
});

test("a redirect is followed with the API key, and the leader remembered", async () => {
  const { fetch, asked } = cluster(({ node }) =>
    node === "10.0.0.3:8080" ? DONE() : problem(307, "not_leader", LEADER)(),
  );
  const client = new Client(NODES.slice(0, 2), { fetch, apiKey: "secret" });
  await client.updateNode(ALICE, { age: 31 });
  await client.updateNode(ALICE, { age: 32 });
  assert.deepEqual(asked.map(({ node }) => node).slice(1), ["10.0.0.3:8080", "10.0.0.3:8080"]);
  assert.ok(asked.every(({ headers }) => headers.get("Authorization") === "Bearer secret"));
  assert.ok(asked.every(({ parameters }) => parameters.get("forward") === "false"));
});

test("each attempt carries the current token", async () => {
  let current = "old";
  const { fetch, asked } = cluster(problem(307, "not_leader", LEADER), DONE);
  const onRetry = () => (current = "new");
  const client = new Client(NODES.slice(0, 2), { fetch, onRetry, token: async () => current });
  await client.updateNode(ALICE, { age: 31 });
  const sent = asked.map(({ headers }) => headers.get("Authorization"));
  assert.deepEqual(sent, ["Bearer old", "Bearer new"]);
});

function basic(pair: string): string {
  return `Basic ${Buffer.from(pair, "utf8").toString("base64")}`;
}

test("a password follows a redirect, in UTF-8, and is not shown", async () => {
  const { fetch, asked } = cluster(problem(307, "not_leader", LEADER), DONE);
  const client = new Client(NODES.slice(0, 2), { fetch, user: "zoë", password: "ことば:secret" });
  await client.updateNode(ALICE, { age: 31 });
  const sent = asked.map(({ headers }) => headers.get("Authorization"));
  assert.deepEqual(sent, Array(2).fill(basic("zoë:ことば:secret")));
  assert.doesNotMatch(inspect(client, { showHidden: true }) + JSON.stringify(client), /secret/);
});

test("a required change of password works although discovery is refused", async () => {
  const fetch = (async (_: string, { headers, body }: RequestInit) => {
    if ((headers as Headers).get("Authorization") === basic("ada:new")) return ok(STATUS)();
    if (String(body).includes('{"old":"old","new":"new"}')) return ok({})();
    return problem(403, "password_change_required")();
  }) as typeof globalThis.fetch;
  const client = new Client(NODES, { fetch, user: "ada", password: "old" });
  const view = client.using({ timeoutMs: 5_000 });
  await assert.rejects(client.cypher("RETURN 1"), PasswordChangeRequired);
  await client.changePassword("new");
  assert.equal((await view.status()).cluster_id, "ours");
});

test("unusable credentials are refused without being shown", () => {
  const isDiscreet = (error: Error) => error instanceof TypeError && !/secret/.test(error.message);
  for (const options of [
    { user: "ada" },
    { password: "secret" },
    { apiKey: "secret", token: () => "secret" },
    { user: "ada", password: "secret", apiKey: "key" },
    { user: "ada:secret", password: "" },
  ])
    assert.throws(() => new Client(NODES, options), isDiscreet);
  assert.throws(() => new Client("http://ada:secret@10.0.0.1:8080"), isDiscreet);
});

test("calls on the graph name the database, and those on the cluster do not", async () => {
  const { fetch, asked } = cluster(DONE);
  const client = new Client(NODES, { fetch, database: "shop" }).using({ timeoutMs: 5_000 });
  await client.createNode();
  await client.request("GET", "v1/indexes");
  await client.backupJobs();
  await client.createDatabase("crm", { partitionCount: 4 });
  await client.dropDatabase("crm");
  await client.cloneDatabase("stock", "copy", { asOf: "1", partitionCount: 2 });
  assert.deepEqual(
    asked.map(({ path }) => path.replace("/v1/", "")),
    [
      "databases/shop/operations",
      "databases/shop/indexes",
      "backups",
      "databases",
      "databases/crm",
      "databases/stock/clone",
    ],
  );
  assert.equal(asked[3]?.body, '{"name":"crm","partition_count":4}');
  assert.equal(asked[5]?.body, '{"name":"copy","as_of":"1","partition_count":2}');
});

test("the name of a database is never a path", async () => {
  const { fetch, asked } = cluster(DONE);
  for (const name of ["", "..", "shop/nodes", "shop%2Fnodes", "a?b", "shop\n"]) {
    assert.throws(() => new Client(NODES, { database: name }), TypeError);
    await assert.rejects(new Client(NODES, { fetch }).dropDatabase(name), TypeError);
  }
  assert.deepEqual(asked, []);
});

test("a leader out of reach is reached through another node", async () => {
  const { fetch, asked } = cluster(({ node, parameters }) => {
    if (node === "10.0.0.3:8080") return refused();
    return parameters.get("forward") === "true" ? DONE() : problem(307, "not_leader", LEADER)();
  });
  const client = new Client(NODES.slice(0, 2), { fetch });
  await client.updateNode(ALICE, { age: 31 });
  await client.updateNode(ALICE, { age: 32 });
  assert.equal(asked.filter(({ node }) => node === "10.0.0.3:8080").length, 1);
});

test("a named address where another cluster is gets nothing", async () => {
  const leader = { leader: { node_id: "node3", address: STRANGER } };
  const { fetch, asked } = cluster(({ parameters }) =>
    parameters.get("forward") === "true" ? DONE() : problem(307, "not_leader", leader)(),
  );
  await new Client(NODES, { fetch }).updateNode(ALICE, { age: 31 });
  assert.ok(asked.every(({ node }) => node !== STRANGER));
});

test("who cannot read a redirect, as a browser, lets the node forward", async () => {
  const hidden = (): Response =>
    Object.defineProperty(Response.error(), "type", { value: "opaqueredirect" });
  const { fetch, asked } = cluster(({ parameters }) =>
    parameters.get("forward") === "true" ? DONE() : hidden(),
  );
  const client = new Client(NODES, { fetch });
  await client.updateNode(ALICE, { age: 31 });
  await client.updateNode(ALICE, { age: 32 });
  const forwarded = asked.map(({ parameters }) => parameters.get("forward"));
  assert.deepEqual(forwarded, ["false", "true", "true"]);
});

test("Retry-After is heeded, and why it waits is told", async () => {
  const { fetch } = cluster(problem(503, "overloaded", {}, { "Retry-After": "1" }), DONE);
  const reasons: string[] = [];
  const begin = performance.now();
  await new Client(NODES, { fetch, onRetry: ({ name }) => reasons.push(name) }).createNode();
  assert.ok(performance.now() - begin >= 990);
  assert.deepEqual(reasons, ["Overloaded"]);
});

test("each code has a class, and those that would come again are thrown at once", async () => {
  const mistake = { where: "properties.age", why: "must be a value" };
  for (const [status, code, kind] of [
    [404, "not_found", NotFound],
    [412, "precondition_failed", PreconditionFailed],
    [422, "invalid_request", InvalidRequest],
    [418, "of_a_newer_version", ProblemError],
  ] as const) {
    const { fetch, asked } = cluster(problem(status, code, { errors: [mistake], version: ALICE }));
    const error = await new Client(NODES, { fetch }).updateNode(ALICE).catch((thrown) => thrown);
    assert.ok(error instanceof kind && error instanceof KotobaError);
    assert.deepEqual([error.name, error.code, asked.length], [kind.name, code, 1]);
    assert.equal(error.problem.version, ALICE);
    assert.equal(error.message, "properties.age: must be a value");
  }
});

test("at the end of its time a call says whether it may have happened", async () => {
  const ending = async (...replies: Parameters<typeof cluster>): Promise<KotobaError> => {
    const { fetch } = cluster(...replies);
    const client = new Client(NODES, { fetch, timeoutMs: 200 });
    try {
      await client.createNode("A", {}, { idempotencyKey: "k" });
    } catch (error) {
      return error as KotobaError;
    }
    return assert.fail("it must not succeed");
  };
  const never = await ending(refused);
  assert.ok(never instanceof Unreachable && never.retryWith === undefined);
  assert.match(never.message, /does not answer: connect ECONNREFUSED/);
  const beaten = await ending(problem(409, "conflict"));
  assert.ok(beaten instanceof Conflict && beaten.retryWith === undefined);
  const unknown = await ending(problem(504, "timeout"));
  assert.ok(unknown instanceof Timeout && unknown.retryWith === "k");
  const perhaps = await ending(lost, problem(409, "conflict"));
  assert.ok(perhaps instanceof Conflict && perhaps.retryWith === "k");
});

test("what has no key is not repeated where it may have happened", async () => {
  const { fetch, asked } = cluster(refused, lost);
  const body = { name: "shop", role: "writer" };
  await assert.rejects(
    new Client(NODES, { fetch }).request("POST", "/v1/keys", { body }),
    Unreachable,
  );
  assert.equal(asked.length, 2);
});

test("an AbortSignal ends a call with its reason", async () => {
  const { fetch } = cluster(refused);
  const client = new Client(NODES, { fetch });
  await assert.rejects(client.using({ signal: AbortSignal.timeout(100) }).createNode(), {
    name: "TimeoutError",
  });
  await assert.rejects(
    client.using({ signal: AbortSignal.abort(new Error("enough")) }).createNode(),
    {
      message: "enough",
    },
  );
});

test("the session is the newest that was seen, and goes along", async () => {
  const { fetch, asked } = cluster(
    ok({}, "1795447000200.00000"),
    ok({}, "1795447000100.00000"),
    problem(410, "history_lost"),
    ok({}, ""),
  );
  const client = new Client(NODES, { fetch, session: "1795447000000.00000" });
  await client.getNode(ALICE);
  await client.using({ consistency: "read_your_writes" }).getNode(ALICE);
  assert.equal(client.session, "1795447000200.00000");
  await assert.rejects(client.getNode(ALICE));
  await client.getNode(ALICE);
  assert.deepEqual(
    asked.map(({ headers }) => headers.get("Kotoba-Session")),
    ["1795447000000.00000", "1795447000200.00000", "1795447000200.00000", null],
  );
  assert.equal(asked[1]?.parameters.get("consistency"), "read_your_writes");
});

test("values come and go as they are", async () => {
  const text =
    '{"cid":"","properties":{"id":9007199254740993,"least":-9223372036854775808,"safe":9007199254740991,' +
    '"float":9007199254740992.0,"digits":"12345678901234567890 \\" 12345678901234567890",' +
    '"list":[1,12345678901234567],"bytes":{"/":{"bytes":"AQL/"}},"link":{"/":"bafy"}}}';
  const { fetch, asked } = cluster(ok(text));
  const client = new Client(NODES, { fetch });
  const { properties } = await client.getNode(ALICE);
  assert.deepEqual(properties, {
    id: 9007199254740993n,
    least: -9223372036854775808n,
    safe: 9007199254740991,
    float: 9007199254740992,
    digits: '12345678901234567890 " 12345678901234567890',
    list: [1, 12345678901234567n],
    bytes: new Uint8Array([1, 2, 255]),
    link: { "/": "bafy" },
  });

  const { float, ...others } = properties;
  await client.createNode("A", { ...others, large: 1e300 });
  assert.match(asked[1]?.body as string, /"id":9007199254740993,"least":-9223372036854775808,/);
  assert.match(asked[1]?.body as string, /"bytes":{"\/":{"bytes":"AQL\/"}},"link":{"\/":"bafy"},/);
  assert.match(asked[1]?.body as string, /"large":1e\+300/);
  await assert.rejects(client.createNode("A", { float: float ?? null }), /write it as a bigint/);
});

test("the digits of a fraction are no integer", async () => {
  const properties = { sum: 0.1 + 0.2, nearly: -0.9999999999999999, small: 1.9999999999999998e-7 };
  const { fetch } = cluster(ok({ properties }));
  assert.deepEqual((await new Client(NODES, { fetch }).getNode(ALICE)).properties, properties);
});

test("requests that fail together count as one silence", async (context) => {
  let now = 0;
  context.mock.method(performance, "now", () => now);
  const dead = "10.0.0.2:8080";
  const { fetch, asked } = cluster(({ node }) => (node === dead && !now ? refused() : DONE()));
  const client = new Client(NODES, { fetch });
  const many = () => Promise.all(Array.from({ length: 30 }, () => client.createNode()));
  await client.status();
  await many();
  now = 1_000;
  await many();
  assert.ok(asked.slice(-30).some(({ node }) => node === dead));
});

test("the path prefix of an address comes before every path", async () => {
  const { fetch } = cluster(DONE);
  const paths: string[] = [];
  const client = new Client("http://proxy.example/graph/", {
    fetch: (input, init) => {
      const url = new URL(String(input));
      if (url.host === "proxy.example") paths.push(url.pathname);
      return fetch(url.href.replace("/graph/", "/"), init);
    },
  });
  await client.createNode("Person");
  assert.ok(paths.includes("/graph/v1/operations"));
  assert.ok(paths.every((path) => path.startsWith("/graph/v1/")));
});

test("concurrent calls share one discovery, and long ones let a short one pass", async () => {
  const seen = { discoveries: 0, running: 0, most: 0 };
  let endLongCalls = (): void => {};
  const mayEnd = new Promise<void>((resolve) => (endLongCalls = resolve));
  const fetch = async (url: unknown): Promise<Response> => {
    const path = new URL(String(url)).pathname;
    seen.discoveries += Number(path === "/v1/status");
    seen.most = Math.max(seen.most, ++seen.running);
    await (path === "/long" ? mayEnd : null);
    seen.running--;
    return Response.json(STATUS);
  };
  const client = new Client(NODES, { fetch });
  await Promise.all(Array.from({ length: 1_000 }, () => client.request("GET", "/short")));
  assert.deepEqual([seen.discoveries, seen.most < 500], [1, true]);
  const long = Array.from({ length: 200 }, () => client.request("GET", "/long"));
  await client.request("GET", "/short");
  assert.equal(seen.running, 200);
  endLongCalls();
  await Promise.all(long);
});

test("a restore that would open secured data unasked is given up", async () => {
  const { fetch, asked } = cluster(ok({ is_unprotected: true }));
  const client = new Client(NODES, { fetch });
  await assert.rejects(client.restore("/backups"), /given up/);
  await client.restore("/backups", { withoutKeys: true });
  const sent = asked.map(({ method, path }) => `${method} ${path}`);
  assert.deepEqual(sent, ["POST /v1/restore", "DELETE /v1/restore", "POST /v1/restore"]);
  assert.doesNotMatch(asked[0]?.body as string, /without_keys/);
  assert.match(asked[2]?.body as string, /"without_keys":true/);
});
