/** `node restored.js OLD NEW TARGET`: a backup of one real cluster is restored into another. */

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { AlreadyExists, Client, NotFound } from "kotoba-client";

const [first, second, target] = process.argv.slice(2) as [string, string, string];
const [old, fresh] = [new Client([first]), new Client([second])];

const ada = await old.createNode("Person", { name: "Ada" });
await old.backUp(target);
while (!(await old.backupJobs())[0]?.upto) await sleep(50);
const bob = await old.createNode("Person", { name: "Bob" });
await old.deleteNode(bob.cid);
const job = await old.backUp(target);
while ((await old.backupJobs())[0]?.backups[0]?.state !== "done") await sleep(50);
await old.stopBackupJob(job.id);

await assert.rejects(old.restore(target), AlreadyExists);
await assert.rejects(fresh.restoring(), NotFound);
const cluster = (await old.status()).cluster_id as string;
await fresh.restore(target, { asOf: bob.timestamp, cluster, withKeys: true, forgetKeys: true });
while ((await fresh.restoring()).state !== "done") await sleep(50);
assert.deepEqual(await fresh.getNode(ada.cid), await old.getNode(ada.cid));
assert.deepEqual((await fresh.getNode(bob.cid)).properties, { name: "Bob" });
