import assert from "node:assert/strict";
import { test } from "node:test";
import { Client, uuid, vector } from "kotoba-client";
import { type Asked, cluster, ok } from "./cluster.js";

test("a vector has the type of its typed array, or the one that is given", () => {
  assert.deepEqual(vector(Int8Array.of(1, -2)), vector([1, -2], "INTEGER8"));
  assert.deepEqual(vector(Float32Array.of(0.5))["/"].vector, { type: "FLOAT32", values: [0.5] });
  assert.throws(() => vector([1] as never), TypeError);
});

test("vectors and UUIDs come back as they were sent", async () => {
  const all = [
    vector(BigInt64Array.of(2n ** 63n - 1n)),
    vector([1e17, 1e30, 0.1], "FLOAT64"),
    uuid("550e8400-e29b-41d4-a716-446655440000"),
  ];
  const echo = ({ body }: Asked) =>
    ok(`{"columns": ["all"], "rows": [[${/"all":(\[.*\])/.exec(body)?.[1]}]]}`)();
  const { fetch } = cluster(echo);
  assert.deepEqual(await new Client("a:1", { fetch }).cypher("RETURN $all", { all }), [{ all }]);
});
