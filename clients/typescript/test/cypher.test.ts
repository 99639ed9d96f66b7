import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import {
  Client,
  float,
  isEdge,
  isNode,
  isPath,
  InvalidRequest,
  type Path,
  ResultLost,
  Truncated,
} from "kotoba-client";
import { cluster, lost, ok, problem } from "./cluster.js";

const node = { cid: "a", labels: [], properties: {} };
const typed = (kind: string, content: unknown) => ({ "/": { [kind]: content } });

test("rows have the names of their columns, and parts of the graph are told from maps", async () => {
  const path = typed("path", { nodes: [node], edges: [] });
  const row = [[typed("node", node), node], path, typed("float", "NaN"), typed("map", { "/": 1 })];
  const { fetch } = cluster(ok({ columns: ["two", "p", "nan", "map"], rows: [row], bound: null }));
  const table = await new Client("a:1", { fetch }).cypher<{ two: object[]; p: Path }>("RETURN");
  assert.deepEqual(table, [
    { two: [node, node], p: { nodes: [node], edges: [] }, nan: NaN, map: { "/": 1 } },
  ]);
  const [{ two, p }] = table;
  assert.deepEqual(
    [two.map(isNode), two.map(isEdge)],
    [
      [true, false],
      [false, false],
    ],
  );
  assert.ok(isPath(p) && isNode(p.nodes[0]) && table.bound === null);
});

test("properties may be NaN or infinite, and maps that look like them stay maps", async () => {
  const nan = typed("float", "NaN");
  const stored = { ...node, properties: { map: nan, list: [typed("float", "-Infinity")] } };
  const rows = [[typed("node", stored), typed("map", nan)]];
  const { fetch } = cluster(ok({ columns: ["n", "map"], rows, bound: null }));
  assert.deepEqual(await new Client("a:1", { fetch }).cypher("MATCH (n) RETURN n, $map"), [
    { n: { ...node, properties: { map: NaN, list: [-Infinity] } }, map: nan },
  ]);
});

test("a whole number is sent as a float only if it is marked", async () => {
  const { fetch, asked } = cluster(ok({ columns: [], rows: [] }));
  const parameters = { a: 3, b: [3, -0, 2.5, 2 ** 60, 1e21, NaN].map(float) };
  await new Client("a:1", { fetch }).cypher("RETURN $a, $b", parameters);
  const sent = '"a":3,"b":[3.0,-0.0,2.5,1152921504606846976.0,1e+21,{"/":{"float":"NaN"}}]';
  assert.ok(asked[0].body.includes(sent), asked[0].body);
  assert.throws(() => float("3" as never), TypeError);
});

test("a statement is sent again under the same key", async () => {
  const { fetch, asked } = cluster(lost, ok({ columns: [], rows: [] }));
  const parameters = { a: [-Infinity, 2n ** 60n], b: Uint8Array.of(0) };
  await new Client(["a:1", "b:1"], { fetch }).cypher("CREATE ()", parameters);
  const [first, second] = asked.map(({ headers }) => headers.get("Idempotency-Key"));
  assert.ok(first && first === second);
  assert.match(
    asked[1].body,
    /"a":\[{"\/":{"float":"-Infinity"}},1152921504606846976\],"b":{"\/":{"bytes":"AA"}}/,
  );
});

/** A response in NDJSON that arrives three bytes at a time. */
function streamed(...lines: unknown[]): () => Response {
  const text = [{ columns: ["n"] }, ...lines].map((line) => `${JSON.stringify(line)}\n`).join("");
  const bytes = new TextEncoder().encode(text);
  return () => {
    const body = new ReadableStream<Uint8Array>({
      start(controller) {
        for (let at = 0; at < bytes.length; at += 3) controller.enqueue(bytes.slice(at, at + 3));
        controller.close();
      },
    });
    return new Response(body, { headers: { "Content-Type": "application/x-ndjson" } });
  };
}

const summary = { truncated: false, bound: null, statistics: {} };

test("a stream is collected, and starts again if it breaks off", async () => {
  const { fetch, asked } = cluster(streamed([0]), streamed(["言葉\n"], [2], summary));
  const table = await new Client(["a:1", "b:1"], { fetch }).cypher("RETURN");
  assert.deepEqual([table, table.columns], [[{ n: "言葉\n" }, { n: 2 }], ["n"]]);
  assert.equal(asked[0].headers.get("Accept"), "application/x-ndjson");
});

test("a result that lacks rows throws, and is not retried", async () => {
  const error = { status: 422, code: "invalid_request", detail: "/ by zero" };
  const cases = [
    [streamed([1], { error }), InvalidRequest],
    [streamed({ ...summary, truncated: true, bound: "remembered" }), /was committed/],
    [problem(410, "result_lost"), ResultLost],
  ] as const;
  for (const [reply, expected] of cases) {
    const { fetch, asked } = cluster(reply);
    await assert.rejects(new Client("a:1", { fetch }).cypher("RETURN"), expected);
    assert.equal(asked.length, 1);
  }
});

test("a read beyond the limit of the client throws, with its first rows", async () => {
  const client = new Client("a:1", { fetch: cluster(streamed([1], [2], [3], summary)).fetch });
  await assert.rejects(client.using({ resultBytesMax: 24 }).cypher("RETURN"), {
    name: "Truncated",
    partial: { columns: ["n"], rows: [[1], [2]] },
  });
  assert.equal((await client.using({ resultBytesMax: 0 }).cypher("RETURN")).length, 3);
});

test("a database or a time that would be ignored is refused", async () => {
  const { fetch, asked } = cluster(ok({ columns: [], rows: [] }));
  const client = new Client("a:1", { fetch });
  for (const options of [{ db: "shop" }, { as_of: "1.0" }] as object[])
    assert.throws(() => new Client("a:1", options), TypeError);
  const shop = { database: "shop" } as object;
  assert.throws(() => client.using(shop), TypeError);
  await assert.rejects(client.cypher("MATCH (n) DELETE n", {}, shop), TypeError);
  assert.deepEqual(asked, []);
});

test("the first attempt of a statement gets the whole timeout", async () => {
  const { fetch, asked } = cluster(ok({ columns: [], rows: [] }), ok({ columns: [], rows: [] }));
  const client = new Client("a:1", { fetch });
  await client.cypher("RETURN");
  await client.using({ timeoutMs: 49_999 }).cypher("RETURN");
  assert.match(asked[0].body, /"timeout_ms":60000}/);
  assert.match(asked[1].body, /"timeout_ms":4\d{4}}/);
});

test("a statement is awaited until its server stops answering probes", async (context) => {
  context.mock.timers.enable({ apis: ["setInterval"] });
  const others = cluster(ok({ columns: ["a"], rows: [[1]] }));
  let isFrozen = false;
  let waiting: AbortSignal | undefined;
  const fetch = async (url: string, init: RequestInit): Promise<Response> => {
    if (url.endsWith("/livez")) return new Response("", { status: isFrozen ? 502 : 200 });
    if (waiting || !url.endsWith("/v1/cypher")) return others.fetch(url, init);
    const signal = (waiting = init.signal as AbortSignal);
    return new Promise((_, reject) => (signal.onabort = () => reject(signal.reason)));
  };
  const pass = async (seconds: number): Promise<void> => {
    for (let second = 0; second < seconds; second++) {
      context.mock.timers.tick(1_000);
      await setImmediate();
    }
  };
  const client = new Client(["a:1", "b:1"], { fetch: fetch as typeof globalThis.fetch });
  const table = client.cypher("RETURN");
  while (!waiting) await setImmediate();
  await pass(100);
  isFrozen = true;
  await pass(5);
  assert.equal(waiting.aborted, false);
  await pass(1);
  assert.equal(waiting.aborted, true);
  assert.deepEqual(await table, [{ a: 1 }]);
});

test("a search sends its filter, and can leave out the vectors", async () => {
  const { fetch, asked } = cluster(ok({ hits: [], truncated: false }));
  const search = { text: "a", filter: "hit.k = $k", parameters: { k: 1 }, includeVectors: false };
  await new Client("a:1", { fetch }).search("notes", search);
  assert.deepEqual(
    asked
      .map(({ body }) => JSON.parse(body))
      .map((sent) => [sent.filter, sent.parameters, sent.include_vectors, sent.includeVectors]),
    [["hit.k = $k", { k: 1 }, false, undefined]],
  );
});

test("a search sends a typed array as a list, and throws if hits are missing", async () => {
  const hits = [{ entity: node, score: 1 }];
  const { fetch, asked } = cluster(ok({ hits, truncated: false }), ok({ hits, truncated: true }));
  const client = new Client("a:1", { fetch });
  assert.deepEqual(await client.search("near", { vector: Float32Array.of(1, 0.5) }), hits);
  await assert.rejects(client.search("notes", { text: "a -b", limit: 3 }), Truncated);
  assert.deepEqual(
    asked
      .map(({ body }) => JSON.parse(body))
      .map(({ index, vector, text, limit }) => [index, vector, text, limit]),
    [
      ["near", [1, 0.5], undefined, undefined],
      ["notes", undefined, "a -b", 3],
    ],
  );
});
