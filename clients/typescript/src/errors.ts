/**
 * Error hierarchy of the client.
 *
 *     KotobaError
 *     ├── Unreachable
 *     ├── Truncated
 *     └── ProblemError              a server returned an error; one class per error code
 *         ├── InvalidRequest, IdempotencyKeyReused, TooLarge, HeadersTooLarge,
 *         │   MethodNotAllowed, UnsupportedMediaType
 *         ├── NotFound, AlreadyExists, PreconditionFailed, HasEdges, DependencyFailed, Terminated
 *         ├── ConstraintViolated
 *         ├── Unauthorized, Forbidden (and its subclass PasswordChangeRequired)
 *         ├── HistoryCollected, HistoryLost
 *         ├── ReadOnly, TargetFailed, BackupDamaged
 *         ├── ResultLost            a statement has committed, but its rows are gone
 *         ├── Internal
 *         └── RetryError            a transient error that outlasted the retries
 *             ├── Conflict, NotLeader, NoLeader, Unavailable, Overloaded, RateLimited, StorageFull
 *             └── Timeout
 *
 * A call aborted by the caller's AbortSignal throws the signal's reason, as `fetch` does.
 */

import type { CypherAnswer, Problem } from "./schema.js";

/** Base class of all client errors. */
export class KotobaError extends Error {
  /**
   * Set when the outcome of a write is unknown. Repeating the call with this `idempotencyKey`
   * returns the outcome and applies the write only once.
   */
  declare retryWith?: string;

  constructor(message: string, options?: ErrorOptions) {
    super(message, options);
    this.name = new.target.name;
  }
}

/** No server responded before the timeout. `cause` is the last failure. */
export class Unreachable extends KotobaError {}

/**
 * A server limit, named by `bound`, ended the query early. The rows already returned are correct.
 * Narrow the query to get a complete result.
 */
export class Truncated extends KotobaError {
  constructor(
    readonly bound: string | null,
    /** The first rows of a Cypher result that exceeds `resultBytesMax`. */
    readonly partial?: Pick<CypherAnswer, "columns" | "rows">,
  ) {
    super(`the result was truncated by this limit: ${bound}${ADVICE[bound ?? ""] ?? ""}`);
  }
}

const ADVICE: Record<string, string> = {
  resultBytesMax: "; return less, or raise this client's limit with using({ resultBytesMax })",
  remembered: "; the statement was committed, so do not run it again",
};

/**
 * A server returned an error response, whose fields are in `problem`. This class is thrown directly
 * for error codes that this client version does not know.
 */
export class ProblemError extends KotobaError {
  constructor(readonly problem: Problem) {
    super(problem.errors?.map(({ where, why }) => `${where}: ${why}`).join("; ") || problem.detail);
  }

  get code(): Problem["code"] {
    return this.problem.code;
  }
}

/** The request is invalid. `problem.errors` lists each error and its location. */
export class InvalidRequest extends ProblemError {}

/** The idempotency key was already used for a different request. Use a new key. */
export class IdempotencyKeyReused extends ProblemError {}

/** A server limit was exceeded. `problem.limit` is its value, `problem.setting` its option. */
export class TooLarge extends ProblemError {}

export class HeadersTooLarge extends ProblemError {}
export class MethodNotAllowed extends ProblemError {}
export class UnsupportedMediaType extends ProblemError {}

/** The node or edge does not exist. */
export class NotFound extends ProblemError {}

/** Another node already has this unique key. */
export class AlreadyExists extends ProblemError {}

/** The entity's version, `problem.version`, differs from the expected one. */
export class PreconditionFailed extends ProblemError {}

/** The statement was terminated. `problem.committed` counts its batches that stay. */
export class Terminated extends ProblemError {}

/** The write violates a constraint. A duplicate node throws `AlreadyExists` instead. */
export class ConstraintViolated extends ProblemError {}

/** The node has edges and can be deleted only with `detach`. */
export class HasEdges extends ProblemError {}

/** The operation refers to the `ref` of an operation that failed. */
export class DependencyFailed extends ProblemError {}

/** The credentials are missing or wrong, or no longer valid. */
export class Unauthorized extends ProblemError {}

/** The user or API key lacks a privilege that this request needs. */
export class Forbidden extends ProblemError {}

/** The user must first choose a new password, with the client's `changePassword`. */
export class PasswordChangeRequired extends Forbidden {}

/** The requested timestamp is older than the retained history. */
export class HistoryCollected extends ProblemError {}

/** The cluster was recovered after data loss. Data this client saw may be gone; read it again. */
export class HistoryLost extends ProblemError {}

/** The backup directory or bucket is full, missing, or denies access to the servers. */
export class TargetFailed extends ProblemError {}

/** The cluster is a standby or is fenced. Nothing was executed; write to the primary. */
export class ReadOnly extends ProblemError {}

/** The backup is corrupt: the target's contents differ from what was written. */
export class BackupDamaged extends ProblemError {}

/** The statement committed at `problem.timestamp`, but its rows are gone. Do not repeat it. */
export class ResultLost extends ProblemError {}

/** An internal server error. Search the server log for `problem.id`. */
export class Internal extends ProblemError {}

/** A transient error. Every subclass except {@link Timeout} means the attempt was not executed. */
export class RetryError extends ProblemError {}

/** Every attempt conflicted with a concurrent transaction. */
export class Conflict extends RetryError {}

/** Every attempt was redirected to another leader. */
export class NotLeader extends RetryError {}

/** A leader election is in progress, or there is no quorum. */
export class NoLeader extends RetryError {}

/** The server has not joined a cluster, or its disk has failed. */
export class Unavailable extends RetryError {}

/** The server has too many requests in progress. */
export class Overloaded extends RetryError {}

/** The API key reached one of its limits on the server. */
export class RateLimited extends RetryError {}

/** The disks are full. Reads continue, and writes resume when space is available. */
export class StorageFull extends RetryError {}

/** The request timed out, and a write may have been applied. See `retryWith`. */
export class Timeout extends RetryError {}
