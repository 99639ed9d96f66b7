/** HTTP transport: retries each request across servers until it succeeds or times out. */

import { Admission } from "./admission.js";
import {
  authorizationOf,
  type CredentialOptions,
  type Credentials,
  credentialsOf,
} from "./credentials.js";
import { collected, NDJSON } from "./cypher-lines.js";
import { databasePath, pathIn } from "./database-paths.js";
import {
  Forbidden,
  HistoryLost,
  type KotobaError,
  NotFound,
  PasswordChangeRequired,
  type ProblemError,
  ResultLost,
  Truncated,
  Unreachable,
} from "./errors.js";
import { fromJson, type Parse, toJson } from "./json.js";
import { errorOf, errorOfStatus } from "./problems.js";
import { Attempts, Cluster, type Failure, type Place, type Routed } from "./routing.js";
import type { ClusterStatus, Database, Problem } from "./schema.js";

/** Added to the server-side timeout so that the server's own timeout response can arrive. */
const ON_THE_WAY_MS = 1_000;
/** A busy server parses a body at this rate, before the server-side timeout starts. */
const PARSED_BYTES_PER_MS = 2_000;
/** The interval between liveness probes while an open-ended request waits. */
const PROBE_MS = 1_000;
/** Intervals without a sign of life after which a server counts as frozen. */
const FROZEN_INTERVALS = 6;
/** Timeout for probing an advertised address, which may be unreachable. */
const CONNECT_MS = 2_000;
const SESSION = "Kotoba-Session";
/** Node.js error codes that mean that no connection was established. */
const NEVER_SENT = [
  "ECONNREFUSED",
  "ENOTFOUND",
  "EAI_AGAIN",
  "EHOSTUNREACH",
  "ENETUNREACH",
  "UND_ERR_CONNECT_TIMEOUT",
];

export type Parameters = Readonly<Record<string, string | number | boolean | undefined>>;

export interface Request extends Routed {
  readonly method: string;
  readonly path: string;
  readonly parameters?: Parameters;
  readonly body?: object | undefined;
  /** Where the endpoint accepts `timeout_ms`, if it does. */
  readonly timeoutIn?: "body" | "parameters";
  /** True if the request targets one leader and accepts the `forward` parameter. */
  readonly isForwarded?: boolean;
  /**
   * True to wait for the response as long as the server answers liveness probes. Only the server
   * knows how long a Cypher statement may take, and a disconnect would stop it halfway.
   */
  readonly isOpenEnded?: boolean;
  /** Set to ask for a Cypher result as a stream, and to collect so many bytes of it at most. */
  readonly collectedBytesMax?: number;
  /** The parser of a successful response. */
  readonly parse?: Parse | undefined;
}

/** The timeout and abort signal of a call. */
export interface Patience {
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
}

export interface ConnectionOptions extends CredentialOptions {
  readonly database?: string | undefined;
  readonly session?: string | undefined;
  readonly fetch?: typeof fetch | undefined;
  readonly onRetry?: ((reason: KotobaError) => void) | undefined;
}

const STATUS: Request = { method: "GET", path: "/v1/status", isRepeatable: true };

export class Connection {
  readonly cluster: Cluster;
  readonly database: string | undefined;
  credentials: Credentials | undefined;
  /** The newest timestamp seen so far. It is sent with every request. */
  session: string;
  readonly #databasePath: string | undefined;
  readonly #token: CredentialOptions["token"];
  readonly #fetch: typeof fetch;
  readonly #onRetry: (reason: KotobaError) => void;
  readonly #admission = new Admission();
  #meeting: Promise<void> | undefined;
  /** The running probe of each server, which all requests that wait for it share. */
  readonly #probes = new Map<string, Promise<boolean>>();

  constructor(addresses: readonly string[], options: ConnectionOptions) {
    // `fetch` refuses such an address, with an error that contains the password.
    if (addresses.some((address) => /^(\w+:\/\/)?[^/]*@/.test(address)))
      throw new TypeError("an address cannot contain credentials; give user and password");
    this.cluster = new Cluster(addresses);
    this.database = options.database;
    this.#databasePath = this.database === undefined ? undefined : databasePath(this.database);
    this.credentials = credentialsOf(options);
    this.#token = options.token;
    this.session = options.session ?? "";
    this.#fetch = options.fetch ?? globalThis.fetch.bind(globalThis);
    this.#onRetry = options.onRetry ?? (() => {});
  }

  /** Sends a request with retries and returns the response body. Throws {@link KotobaError}. */
  ask(request: Request, patience: Patience): Promise<unknown> {
    return this.#admission.run(async () => {
      await this.meet(patience).catch((error: unknown) => {
        if (!(error instanceof PasswordChangeRequired)) throw error; // this may be the change
      });
      return this.#ask({ ...request, path: pathIn(this.database, request.path) }, patience);
    }, patience.signal);
  }

  /**
   * Discovers the cluster's servers, once, before the first request. Concurrent calls wait for the
   * first. If that is slow or fails, each tries for itself.
   */
  async meet(patience: Patience): Promise<void> {
    if (this.#meeting)
      await sleep(Math.min(patience.timeoutMs, CONNECT_MS), patience.signal, this.#meeting);
    if (this.cluster.id) return;
    this.#meeting = this.#discover(patience).finally(() => {
      this.#meeting = undefined;
    });
    await this.#meeting;
  }

  async #discover(patience: Patience): Promise<void> {
    const status = (await this.#ask(STATUS, patience)) as ClusterStatus;
    const partition_count =
      (await this.#partitionCount(patience)) ?? status.partitions.partition_count;
    this.cluster.learn({ ...status, partitions: { ...status.partitions, partition_count } });
  }

  async #partitionCount(patience: Patience): Promise<number | undefined> {
    const path = this.#databasePath;
    if (path === undefined) return undefined;
    try {
      return ((await this.#ask({ ...STATUS, path }, patience)) as Database).partition_count;
    } catch (error) {
      // This client may be about to create the database. A wrong count costs only redirects.
      if (error instanceof NotFound || error instanceof Forbidden) return undefined;
      throw error;
    }
  }

  async #ask(request: Request, { timeoutMs, signal }: Patience): Promise<unknown> {
    const attempts = new Attempts(this.cluster, request, performance.now() + timeoutMs);
    for (;;) {
      const place = await this.next(attempts, signal);
      const outcome = await this.#try(request, place, signal);
      if ("document" in outcome) {
        this.cluster.answered(place.url);
        return outcome.document;
      }
      await this.pause(attempts, outcome, signal);
    }
  }

  /** Chooses the next server, first verifying that an advertised one belongs to this cluster. */
  async next(attempts: Attempts, signal?: AbortSignal): Promise<Place> {
    for (;;) {
      if (this.#token) this.credentials = { key: await this.#token() };
      const place = attempts.next(performance.now());
      try {
        if (!this.cluster.knows(place.url)) await this.#recognise(place.url, signal);
        return place;
      } catch (cause) {
        signal?.throwIfAborted();
        await this.pause(attempts, { error: unreachable(place.url, cause) }, signal);
      }
    }
  }

  /** Returns true if the `token` option now gives another token than the one that was `sent`. */
  async isRenewed(sent: Credentials | undefined): Promise<boolean> {
    if (!this.#token || !sent || !("key" in sent)) return false;
    return (await this.#token()) !== sent.key;
  }

  async #recognise(url: string, signal?: AbortSignal): Promise<void> {
    const { headers } = this.#init(STATUS);
    const status = await watched(after(CONNECT_MS), signal, async (signal) => {
      const response = await this.#fetch(url + STATUS.path, { headers, signal });
      return (await response.json()) as Partial<ClusterStatus>;
    });
    if (status.cluster_id !== this.cluster.id)
      throw new Error("the server belongs to another cluster");
    this.cluster.answered(url);
  }

  /** Waits for the retry backoff, or throws the error if there is no retry. */
  async pause(attempts: Attempts, failure: Failure, signal?: AbortSignal): Promise<void> {
    const pause = attempts.failed(failure, performance.now());
    this.#onRetry(failure.error);
    await sleep(pause, signal);
  }

  async #try(
    request: Request,
    place: Place,
    signal?: AbortSignal,
  ): Promise<Failure | { readonly document: unknown }> {
    const init = { ...this.#init(request, place), redirect: "manual" } as const;
    const parsingMs = Math.floor((init.body?.length ?? 0) / PARSED_BYTES_PER_MS);
    const watchdog = request.isOpenEnded
      ? whileAlive((signal) => this.#isAlive(place.url, signal))
      : after(place.answerMs + ON_THE_WAY_MS + parsingMs);
    try {
      return await watched(watchdog, signal, async (signal) =>
        this.#read(await this.#fetch(urlAt(request, place), { ...init, signal }), request),
      );
    } catch (cause) {
      signal?.throwIfAborted();
      if (cause instanceof Truncated) throw cause;
      const error = unreachable(place.url, cause);
      const code = codeOf(cause);
      if (/CERT|SIGNATURE/.test(code)) throw error; // a retry would not be trusted either
      return { error, wasSent: !NEVER_SENT.includes(code) };
    }
  }

  /** A probe ends with the request that began it. The others then probe in their next interval. */
  #isAlive(url: string, signal: AbortSignal): Promise<boolean> {
    const probe =
      this.#probes.get(url) ?? this.#probe(url, signal).finally(() => this.#probes.delete(url));
    this.#probes.set(url, probe);
    return probe;
  }

  async #probe(url: string, signal: AbortSignal): Promise<boolean> {
    try {
      return await watched(after(FROZEN_INTERVALS * PROBE_MS), signal, async (signal) => {
        const response = await this.#fetch(`${url}/livez`, { signal });
        await response.text();
        return response.status < 500; // a higher one is from a proxy
      });
    } catch {
      return false;
    }
  }

  #init(
    request: Request,
    place?: Place,
  ): { method: string; headers: Headers; body: string | null } {
    const headers = new Headers();
    if (this.credentials) headers.set("Authorization", authorizationOf(this.credentials));
    if (this.session) headers.set(SESSION, this.session);
    if (request.idempotencyKey !== undefined)
      headers.set("Idempotency-Key", request.idempotencyKey);
    if (request.collectedBytesMax) headers.set("Accept", NDJSON);
    if (request.body === undefined) return { method: request.method, headers, body: null };
    headers.set("Content-Type", "application/json");
    const timeout = request.timeoutIn === "body" ? { timeout_ms: place?.answerMs } : {};
    return { method: request.method, headers, body: toJson({ ...request.body, ...timeout }) };
  }

  async #read(
    response: Response,
    { collectedBytesMax, parse = fromJson }: Request,
  ): Promise<Failure | { readonly document: unknown }> {
    if (!response.ok) {
      const retryAfterMs = (Number(response.headers.get("Retry-After")) || 0) * 1_000;
      return this.#failure(errorIn(response, await response.text()), retryAfterMs);
    }
    this.#see(response.headers.get(SESSION));
    if (collectedBytesMax && !isJson(response)) {
      const document = await collected(response, collectedBytesMax, parse);
      return "error" in document ? this.#failure(errorOf(document.error), 0) : { document };
    }
    const text = await response.text();
    return { document: isJson(response) ? parse(text) : text };
  }

  #failure(error: ProblemError, retryAfterMs: number): Failure {
    if (error instanceof HistoryLost) this.session = "";
    if (error instanceof ResultLost) this.#see(error.problem.timestamp);
    return { error, retryAfterMs };
  }

  #see(timestamp: string | null | undefined): void {
    if (timestamp && timestamp > this.session) this.session = timestamp;
  }
}

function urlAt({ path, parameters, timeoutIn, isForwarded }: Request, place: Place): string {
  const url = new URL(path.replace(/^\//, ""), `${place.url}/`);
  const own = {
    timeout_ms: timeoutIn === "parameters" ? place.answerMs : undefined,
    forward: isForwarded ? place.forward : undefined,
  };
  for (const [name, value] of Object.entries({ ...parameters, ...own })) {
    if (value !== undefined) url.searchParams.set(name, String(value));
  }
  return url.href;
}

function isJson(response: Response): boolean {
  return /\bjson\b/.test(response.headers.get("Content-Type") ?? "");
}

function errorIn(response: Response, text: string): ProblemError {
  if (response.type === "opaqueredirect")
    return errorOfStatus(307, "the browser hides the target of the redirect");
  if (isJson(response)) return errorOf(fromJson(text) as Problem);
  return errorOfStatus(response.status, `status ${response.status}: ${text.slice(0, 200)}`);
}

export function unreachable(url: string, cause: unknown): Unreachable {
  // The `fetch` error is generic; the actual reason is in its cause.
  const reason = cause instanceof Error && cause.cause instanceof Error ? cause.cause : cause;
  const text = reason instanceof Error && reason.message ? reason.message : String(reason);
  return new Unreachable(`${url} does not answer: ${text}`, { cause });
}

/** Returns the Node.js error code of a failed `fetch`. Browsers do not provide one. */
function codeOf(error: unknown): string {
  const cause = error instanceof Error ? error.cause : undefined;
  return cause instanceof Error && "code" in cause ? String(cause.code) : "";
}

/** Starts to watch a request, which it may `abort`. Returns a function that stops it. */
type Watchdog = (abort: (reason: Error) => void) => () => void;

function after(ms: number): Watchdog {
  return (abort) => {
    const timer = setTimeout(() => abort(new Error(`no response within ${ms} ms`)), ms);
    return () => clearTimeout(timer);
  };
}

/** Counts intervals instead of time, since this program may itself be paused. */
function whileAlive(isAlive: (signal: AbortSignal) => Promise<boolean>): Watchdog {
  return (abort) => {
    const stopped = new AbortController();
    let silent = 0;
    const timer = setInterval(async () => {
      if (++silent >= FROZEN_INTERVALS)
        abort(new Error(`no sign of life for ${FROZEN_INTERVALS * PROBE_MS} ms`));
      else if (await isAlive(stopped.signal)) silent = 0;
    }, PROBE_MS);
    return () => {
      clearInterval(timer);
      stopped.abort();
    };
  };
}

/** Runs `work` with a signal that is aborted by `watchdog` or by `signal`. */
async function watched<T>(
  watchdog: Watchdog,
  signal: AbortSignal | undefined,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  signal?.throwIfAborted();
  const own = new AbortController();
  const stopWatchdog = watchdog((reason) => own.abort(reason));
  const stop = (): void => own.abort(signal?.reason);
  signal?.addEventListener("abort", stop);
  try {
    return await work(own.signal);
  } finally {
    stopWatchdog();
    signal?.removeEventListener("abort", stop);
  }
}

/** Waits for `ms`, or `until` a promise settles. Throws the reason of `signal` if it aborts. */
export async function sleep(
  ms: number,
  signal?: AbortSignal,
  until?: Promise<void>,
): Promise<void> {
  signal?.throwIfAborted();
  await new Promise<void>((resolve) => {
    const done = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", done);
      resolve();
    };
    const timer = setTimeout(done, ms);
    until?.then(done, done);
    signal?.addEventListener("abort", done);
  });
  signal?.throwIfAborted();
}
