/**
 * Loads, merges, follows what is written, and walks through all of it, at the same time, until its input
 * ends:
 *
 *     node exactly-once.js 127.0.0.1:8080 127.0.0.1:8081 127.0.0.1:8082
 *
 * Meanwhile kill nodes, never more than one at a time, and start them again. Then press Ctrl-D: it says
 * whether anything was missed, or came twice.
 */

import { setTimeout as sleep } from "node:timers/promises";
import { Client, type EventMessage, type Operation, ProblemError } from "kotoba-client";

const LABEL = `Reading ${Date.now()}`;

const client = new Client(process.argv.slice(2));

let isOver = false;
process.stdin.resume().on("end", () => {
  isOver = true;
});

/** The nodes that were acknowledged. */
const written: string[] = [];
/** When the last of them was. */
let end: string | undefined;

async function* readings(): AsyncGenerator<Operation> {
  for (let number = 0; !isOver; number += 1) {
    yield { op: "create_node", labels: [LABEL], properties: { number } };
    await sleep(1);
  }
}

async function load(): Promise<void> {
  for await (const outcome of client.writeMany(readings(), { batchSize: 20 })) {
    if (outcome instanceof ProblemError) throw outcome;
    written.push(outcome.cid);
  }
}

/** Each key twice at once: one of the two makes the node, and the other finds it. */
async function merge(): Promise<void> {
  const found: string[] = [];
  const made: string[] = [];
  for (let sensor = 0; !isOver; sensor += 1) {
    const answers = await Promise.all([1, 2].map(() => client.mergeNode(LABEL, { sensor })));
    for (const { cid, created } of answers) {
      found.push(cid);
      if (!created) continue;
      made.push(cid);
      written.push(cid);
    }
    if (answers[0]?.cid !== answers[1]?.cid) throw new Error(`two nodes for sensor ${sensor}`);
  }
  compare("merged nodes", found, made);
}

async function write(): Promise<void> {
  await Promise.all([load(), merge()]);
  end = client.session;
}

async function follow(events: AsyncIterable<EventMessage>): Promise<void> {
  const came: string[] = [];
  for await (const event of events) {
    if (event.type === "Change") came.push(event.cid);
    if (event.type === "Resolved" && end !== undefined && event.timestamp >= end) break;
  }
  compare("changes", written, came);
}

async function walk(): Promise<void> {
  while (!isOver) {
    const before = [...written];
    const found: string[] = [];
    for await (const node of client.findNodes(LABEL)) found.push(node.cid);
    compare("nodes in pages", before, found);
  }
}

function compare(what: string, expected: string[], came: string[]): void {
  const unique = new Set(came);
  const missed = expected.filter((cid) => !unique.has(cid)).length;
  const doubled = came.length - unique.size;
  console.log(`${came.length} ${what}, ${missed} missed, ${doubled} doubled`);
  if (missed || doubled) process.exitCode = 1;
}

await client.createIndex(LABEL, "sensor", { unique: true });
await client.getMany([{ label: LABEL, key: { sensor: 0 } }]); // is answered when the index is ready
const events = client.events({ types: ["Change"], labels: LABEL });
await events.next(); // a Resolved: every change from now on will come
await Promise.all([write(), follow(events), walk()]);
await client.dropIndex(LABEL, "sensor", { unique: true });
