/** Batched writes: splits operations into batches and keeps a bounded number in flight. */

import { type Connection, type Patience, type Request, sleep } from "./connection.js";
import { ProblemError, RetryError, Timeout } from "./errors.js";
import { toJson, Written } from "./json.js";
import type { Operation } from "./operations.js";
import { errorOf } from "./problems.js";
import { pauseMs } from "./routing.js";
import type { BatchAnswer, BatchResult, OperationAnswer } from "./schema.js";

/** A quarter of the server's request size limit, because a character can take three bytes. */
const BATCH_CHARACTERS = 4 << 20;

/** The result of one operation in a batch. An error is returned, not thrown. */
export type Outcome = OperationAnswer | ProblemError;

export interface BulkOptions {
  /** The number of operations per batch. */
  readonly batchSize?: number;
  /** The number of batches in flight. */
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
 * Applies `work` to `items` concurrently and yields the results in input order. At most `atOnce`
 * items are pending at a time.
 */
async function* inOrder<Item, Result>(
  work: (item: Item) => Promise<Result>,
  items: AsyncIterable<Item>,
  atOnce: number,
): AsyncGenerator<Result, void, undefined> {
  const working: Promise<Result>[] = [];
  for await (const item of items) {
    const result = work(item);
    result.catch(() => {}); // rethrown when this result is awaited, if it ever is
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
 * Writes one batch and returns the outcome of each operation.
 *
 * While any operation has a retryable error, the whole batch is resent with the same idempotency
 * key. Operations that already succeeded return their original responses and are not re-executed.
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

/** Combines two attempts. A failed retry never hides an earlier success or unknown outcome. */
function known(earlier: Outcome, later: Outcome): Outcome {
  if (!(earlier instanceof ProblemError)) return earlier;
  return earlier instanceof Timeout && later instanceof RetryError ? earlier : later;
}

function outcomeOf(result: BatchResult): Outcome {
  return "error" in result ? errorOf(result.error) : result;
}

/** Returns a new Idempotency-Key. Browsers lack `randomUUID` on pages without TLS. */
export function newKey(): string {
  const bytes = crypto.getRandomValues(new Uint8Array(16));
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}
