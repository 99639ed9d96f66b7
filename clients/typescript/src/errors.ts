/**
 * What this package throws.
 *
 *     KotobaError
 *     ├── Unreachable
 *     ├── Truncated
 *     └── ProblemError              a node has said no; one class for each code
 *         ├── InvalidRequest, IdempotencyKeyReused, TooLarge, HeadersTooLarge,
 *         │   MethodNotAllowed, UnsupportedMediaType
 *         ├── NotFound, AlreadyExists, PreconditionFailed, HasEdges, DependencyFailed
 *         ├── Unauthorized, Forbidden
 *         ├── HistoryCollected, HistoryLost
 *         ├── ReadOnly, TargetFailed, BackupDamaged
 *         ├── Internal
 *         └── RetryError            was tried again until there was no time left
 *             ├── Conflict, NotLeader, NoLeader, Unavailable, Overloaded, RateLimited, StorageFull
 *             └── Timeout
 *
 * What the caller's own AbortSignal ends throws the reason of the signal, as `fetch` does.
 */

import type { Problem } from "./schema.js";

/** The root. */
export class KotobaError extends Error {
  /**
   * Set where nobody knows whether a write has happened: the same call with this as its
   * `idempotencyKey` finds out, and has it happen once.
   */
  declare retryWith?: string;

  constructor(message: string, options?: ErrorOptions) {
    super(message, options);
    this.name = new.target.name;
  }
}

/** No node has answered until there was no time left: `cause` says why the last one did not. */
export class Unreachable extends KotobaError {}

/**
 * The rows that came are right, but a bound of the database has ended the query before the last:
 * `bound` says which. Ask for less at once.
 */
export class Truncated extends KotobaError {
  constructor(readonly bound: string | null) {
    super(`there is more; the answer was cut by the bound: ${bound}`);
  }
}

/**
 * A node has answered with a problem; `problem` has its fields. Of this class itself are those whose
 * code a newer database has, and this package does not know.
 */
export class ProblemError extends KotobaError {
  constructor(readonly problem: Problem) {
    super(problem.errors?.map(({ where, why }) => `${where}: ${why}`).join("; ") || problem.detail);
  }

  get code(): Problem["code"] {
    return this.problem.code;
  }
}

/** What is wrong, and where: `problem.errors`. */
export class InvalidRequest extends ProblemError {}

/** This key belongs to another request: take a new one. */
export class IdempotencyKeyReused extends ProblemError {}

/** A bound was passed: `problem.limit` says which number, `problem.setting` the node's option. */
export class TooLarge extends ProblemError {}

export class HeadersTooLarge extends ProblemError {}
export class MethodNotAllowed extends ProblemError {}
export class UnsupportedMediaType extends ProblemError {}

/** There is no such node or edge. */
export class NotFound extends ProblemError {}

/** There is a node with this unique key. */
export class AlreadyExists extends ProblemError {}

/** The entity has another version: `problem.version`. */
export class PreconditionFailed extends ProblemError {}

/** The node has edges: delete it with `detach`. */
export class HasEdges extends ProblemError {}

/** The operation that its `ref` names has failed. */
export class DependencyFailed extends ProblemError {}

/** There is no API key, or it is unknown, revoked or expired. */
export class Unauthorized extends ProblemError {}

/** The API key is of a smaller role than this needs. */
export class Forbidden extends ProblemError {}

/** That time is longer ago than history is kept. */
export class HistoryCollected extends ProblemError {}

/** The cluster was recovered, and what was seen before may be lost: begin anew. */
export class HistoryLost extends ProblemError {}

/** The folder or the bucket of backups is full, gone, or does not let the nodes in. */
export class TargetFailed extends ProblemError {}

/** The cluster follows another, or was fenced. Nothing was executed: ask the one that is open. */
export class ReadOnly extends ProblemError {}

/** What a target has is not what was written to it. */
export class BackupDamaged extends ProblemError {}

/** A bug of the database; `problem.id` stands in its log. */
export class Internal extends ProblemError {}

/** The same request may succeed later. All but {@link Timeout} say that it was not executed. */
export class RetryError extends ProblemError {}

/** Other transactions were always faster. */
export class Conflict extends RetryError {}

/** Another node leads, and says so of this one. */
export class NotLeader extends RetryError {}

/** An election is under way, or most nodes are gone. */
export class NoLeader extends RetryError {}

/** The node has no cluster, or its disk has failed. */
export class Unavailable extends RetryError {}

/** Too much is on its way at the node. */
export class Overloaded extends RetryError {}

/** The API key is at a limit of the node. */
export class RateLimited extends RetryError {}

/** Reads go on, and writes when there is room. */
export class StorageFull extends RetryError {}

/** Nobody knows whether a write was executed: see `retryWith`. */
export class Timeout extends RetryError {}
