/** Very many operations: in batches, a few of them on their way at a time. */

import { type Connection, type Patience, type Request, sleep } from "./connection.js";
import { ProblemError, RetryError, Timeout } from "./errors.js";
import { toJson, Written } from "./json.js";
import type { Operation } from "./operations.js";
import { errorOf } from "./problems.js";
import { pauseMs } from "./routing.js";
import type { BatchAnswer, BatchResult, OperationAnswer } from "./schema.js";

/** A quarter of the bytes that a node takes, since a character may have three. */
const BATCH_CHARACTERS = 4 << 20;

/** What became of one operation among many; its error is not thrown. */
export type Outcome = OperationAnswer | ProblemError;

export interface BulkOptions {
  /** Operations that travel together. */
  readonly batchSize?: number;
  /** Batches that are on their way at a time. */
  readonly atOnce?: number;
}

export async function* writeMany(
  connection: Connection,
  operations: Iterable<Operation> | AsyncIterable<Operation>,
  { batchSize = 1_000, atOnce = 4 }: BulkOptions,
  { timeoutMs, signal }: Patience,
): AsyncGenerator<Outcome, void, undefined> {
  const stop = new AbortController();
  const giveUp = (): void => stop.abort(signal?.reason);
  signal?.throwIfAborted();
  signal?.addEventListener("abort", giveUp);
  try {
    const write = (batch: Written[]): Promise<Outcome[]> =>
      writeBatch(connection, batch, { timeoutMs, signal: stop.signal });
    for await (const outcomes of inOrder(write, batchesOf(operations, batchSize), atOnce)) {
      yield* outcomes;
    }
  } finally {
    signal?.removeEventListener("abort", giveUp);
    stop.abort();
  }
}

/**
 * What `work` makes of each of `items`, in their order. Up to `atOnce` are worked on, and no other is
 * taken before the result of the first of them was.
 */
async function* inOrder<Item, Result>(
  work: (item: Item) => Promise<Result>,
  items: AsyncIterable<Item>,
  atOnce: number,
): AsyncGenerator<Result, void, undefined> {
  const working: Promise<Result>[] = [];
  for await (const item of items) {
    const result = work(item);
    result.catch(() => {}); // it is thrown when its turn comes, or not at all
    working.push(result);
    if (working.length >= atOnce) yield working.shift() as Promise<Result>;
  }
  yield* working;
}

async function* batchesOf(
  operations: Iterable<Operation> | AsyncIterable<Operation>,
  size: number,
): AsyncGenerator<Written[], void, undefined> {
  let batch: Written[] = [];
  let characters = 0;
  for await (const operation of operations) {
    const written = new Written(toJson(operation));
    if (
      batch.length >= size ||
      (batch.length && characters + written.text.length > BATCH_CHARACTERS)
    ) {
      yield batch;
      batch = [];
      characters = 0;
    }
    batch.push(written);
    characters += written.text.length;
  }
  if (batch.length) yield batch;
}

/**
 * What became of each operation. While one may still succeed all are sent again under the same key:
 * those that did are not executed twice, and give their first answers.
 */
async function writeBatch(
  connection: Connection,
  operations: Written[],
  { timeoutMs, signal }: Patience,
): Promise<Outcome[]> {
  const request: Request = {
    method: "POST",
    path: "/v1/operations/batch",
    body: { operations },
    idempotencyKey: newKey(),
    isRepeatable: true,
    timeoutIn: "parameters",
  };
  const deadline = performance.now() + timeoutMs;
  let outcomes: Outcome[] = [];
  for (let tries = 0; ; tries += 1) {
    const left = Math.max(1_000, deadline - performance.now());
    const answer = (await connection.ask(request, { timeoutMs: left, signal })) as BatchAnswer;
    outcomes = answer.results
      .map(outcomeOf)
      .map((later, at) => known(outcomes[at] ?? later, later));
    const pause = pauseMs(tries);
    const isSettled = !outcomes.some((outcome) => outcome instanceof RetryError);
    if (isSettled || performance.now() + pause > deadline) return outcomes;
    await sleep(pause, signal);
  }
}

/** That a repetition did not get through takes nothing back that was, or may have been, done. */
function known(earlier: Outcome, later: Outcome): Outcome {
  if (!(earlier instanceof ProblemError)) return earlier;
  return earlier instanceof Timeout && later instanceof RetryError ? earlier : later;
}

function outcomeOf(result: BatchResult): Outcome {
  return "error" in result ? errorOf(result.error) : result;
}

/** A new Idempotency-Key. (`randomUUID` is missing in browsers on pages without TLS.) */
export function newKey(): string {
  const bytes = crypto.getRandomValues(new Uint8Array(16));
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}
