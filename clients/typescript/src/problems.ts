/** Maps error responses from servers and proxies to error classes. */

import {
  AlreadyExists,
  BackupDamaged,
  Conflict,
  ConstraintViolated,
  DependencyFailed,
  Forbidden,
  HasEdges,
  HeadersTooLarge,
  HistoryCollected,
  HistoryLost,
  IdempotencyKeyReused,
  Internal,
  InvalidRequest,
  MethodNotAllowed,
  NoLeader,
  NotFound,
  NotLeader,
  Overloaded,
  PasswordChangeRequired,
  PreconditionFailed,
  ProblemError,
  RateLimited,
  ReadOnly,
  ResultLost,
  StorageFull,
  TargetFailed,
  Terminated,
  Timeout,
  TooLarge,
  Unauthorized,
  Unavailable,
  UnsupportedMediaType,
} from "./errors.js";
import type { Problem, ProblemCode } from "./schema.js";

const CLASSES = {
  already_exists: AlreadyExists,
  backup_damaged: BackupDamaged,
  conflict: Conflict,
  constraint_violated: ConstraintViolated,
  dependency_failed: DependencyFailed,
  forbidden: Forbidden,
  has_edges: HasEdges,
  headers_too_large: HeadersTooLarge,
  history_collected: HistoryCollected,
  history_lost: HistoryLost,
  idempotency_key_reused: IdempotencyKeyReused,
  internal: Internal,
  invalid_request: InvalidRequest,
  method_not_allowed: MethodNotAllowed,
  no_leader: NoLeader,
  not_found: NotFound,
  not_leader: NotLeader,
  overloaded: Overloaded,
  password_change_required: PasswordChangeRequired,
  precondition_failed: PreconditionFailed,
  rate_limited: RateLimited,
  storage_full: StorageFull,
  read_only: ReadOnly,
  result_lost: ResultLost,
  target_failed: TargetFailed,
  terminated: Terminated,
  timeout: Timeout,
  too_large: TooLarge,
  unauthorized: Unauthorized,
  unavailable: Unavailable,
  unsupported_media_type: UnsupportedMediaType,
} satisfies Record<ProblemCode, typeof ProblemError>;

/** Builds the error whose class matches the code of `problem`. */
export function errorOf(problem: Problem): ProblemError {
  const kind = Object.hasOwn(CLASSES, problem.code)
    ? CLASSES[problem.code as ProblemCode]
    : ProblemError;
  return new kind(problem);
}

/** Builds an error without a problem document: a load balancer response or a WebSocket close. */
export function errorOfStatus(status: number, detail: string): ProblemError {
  const code = CODES[status] ?? "";
  return errorOf({ type: "about:blank", title: `Status ${status}`, status, detail, code });
}

const CODES: Record<number, ProblemCode> = {
  307: "not_leader",
  400: "invalid_request",
  401: "unauthorized",
  403: "forbidden",
  404: "not_found",
  410: "history_collected",
  429: "rate_limited",
  502: "timeout", // the request may have reached a server
  503: "unavailable",
  504: "timeout",
};
