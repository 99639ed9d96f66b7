/**
 * Request routing and retry policy, free of I/O and clocks.
 *
 * {@link Cluster} tracks the known servers. {@link Attempts} is the retry state of one request:
 *
 *     const attempts = new Attempts(cluster, request, deadline);
 *     for (;;) {
 *       const place = attempts.next(now); // the next server to try
 *       const pauseMs = attempts.failed(failure, now); // the backoff before the next attempt
 *     }
 */

import {
  type KotobaError,
  NotLeader,
  type ProblemError,
  RetryError,
  Timeout,
  Unavailable,
  Unreachable,
} from "./errors.js";
import type { ClusterStatus } from "./schema.js";

/** The initial server-side timeout. It doubles after each timeout. */
const ANSWER_MS = 5_000;
/** The maximum server-side timeout, except for a Cypher statement. */
const ANSWER_MS_MAX = 60_000;
const ANSWER_MS_MIN = 100;
/** Initial retry backoff. It doubles with each retry. */
const PAUSE_MS = 50;
const PAUSE_MS_MAX = 2_000;
/** Initial time for which an unresponsive server is skipped. It doubles with each failure. */
const SILENCE_MS = 1_000;
const SILENCE_MS_MAX = 60_000;
/** Skip time for an advertised server that has never responded. It may be on a private network. */
const OUT_OF_REACH_MS = 3_600_000;

/** Returns the partition of a node. If the mapping ever changes, the server redirects. */
export function partitionOf(cid: string, partitionCount: number): number {
  let bits = 0n; // a 4-byte CID prefix, a 32-byte digest, and 2 bits of padding
  for (const letter of cid.slice(1)) bits = (bits << 5n) | BigInt(BASE32.indexOf(letter));
  const id = (bits >> (24n * 8n + 2n)) & 0xffff_ffff_ffff_ffffn;
  return Number(id % BigInt(partitionCount));
}
const BASE32 = "abcdefghijklmnopqrstuvwxyz234567";

/** Returns the exponential backoff, with jitter, after `tries` failed attempts. */
export function pauseMs(tries: number): number {
  return Math.min(PAUSE_MS * 2 ** tries, PAUSE_MS_MAX) * (0.5 + Math.random() / 2);
}

/**
 * The client's view of a cluster: server addresses, their health, and partition leaders.
 *
 * The `given` addresses are used round-robin. Discovered servers are used only as partition
 * leaders, or when none of `given` responds.
 */
export class Cluster {
  /** Empty until the cluster has been discovered. */
  id = "";
  partitionCount = 0;
  /** The default and the maximum timeout of a Cypher statement, as the servers report them. */
  statementMs = ANSWER_MS_MAX;
  statementMsMax = ANSWER_MS_MAX;
  /** False if redirects to the leader are unreadable. Browsers hide cross-origin redirects. */
  seesRedirects = true;

  readonly #given: readonly string[];
  readonly #named = new Set<string>();
  readonly #scheme: string;
  readonly #leaders = new Map<number, string>();
  readonly #reached = new Set<string>();
  /** Per URL: the number of consecutive failures, and the time until which it is skipped. */
  readonly #silent = new Map<string, { times: number; until: number }>();
  #turn: number;

  constructor(addresses: readonly string[]) {
    const [first] = addresses;
    if (first === undefined)
      throw new TypeError(
        "a client needs the address of at least one server; give all if possible",
      );
    this.#scheme = first.startsWith("https://") ? "https" : "http";
    this.#given = addresses.map((address) => this.#urlOf(address));
    this.#turn = Math.floor(Math.random() * this.#given.length);
  }

  /** Updates this view from a `GET /v1/status` response. */
  learn({ cluster_id, partitions, membership, ...status }: ClusterStatus): void {
    this.statementMs = status.cypher_timeout_ms ?? ANSWER_MS_MAX;
    this.statementMsMax = status.cypher_timeout_ms_max ?? ANSWER_MS_MAX;
    this.id = cluster_id ?? "";
    this.partitionCount = partitions.partition_count;
    for (const { address } of membership.nodes) this.name(address);
  }

  /**
   * Returns true if `url` is known to be a server of this cluster. Servers advertise addresses on
   * their own network. From the client, such an address may be unreachable or belong to another
   * cluster.
   */
  knows(url: string): boolean {
    return this.#given.includes(url) || this.#reached.has(url);
  }

  /** Records an address that another server advertised, and returns its URL. */
  name(address: string): string {
    const url = this.#urlOf(address);
    this.#named.add(url);
    return url;
  }

  /** Picks the next responsive server round-robin, or the next of all if none is responsive. */
  any(now: number): string {
    const all = [...new Set([...this.#given, ...this.#named])];
    const answering = [this.#given, all].map((urls) =>
      urls.filter((url) => this.answers(url, now)),
    );
    const urls = answering.find(({ length }) => length) ?? all;
    this.#turn += 1;
    return urls[this.#turn % urls.length] as string;
  }

  /** Returns true if any server can be tried immediately. */
  hasOthers(now: number): boolean {
    return [...this.#given, ...this.#named].some((url) => this.answers(url, now));
  }

  /** Returns true unless `url` is being skipped after a failure. */
  answers(url: string, now: number): boolean {
    return (this.#silent.get(url)?.until ?? now) <= now;
  }

  answered(url: string): void {
    this.#reached.add(url);
    this.#silent.delete(url);
  }

  wasSilent(url: string, now: number): void {
    // All in-flight requests report the same failure; count it once.
    if (!this.answers(url, now)) return;
    const times = this.#silent.get(url)?.times ?? 0;
    const silence = this.knows(url)
      ? Math.min(SILENCE_MS * 2 ** times, SILENCE_MS_MAX)
      : OUT_OF_REACH_MS;
    this.#silent.set(url, { times: times + 1, until: now + silence });
  }

  /** Returns the last known leader of the partition of `cid`. */
  leaderOf(cid: string): string | undefined {
    return this.partitionCount
      ? this.#leaders.get(partitionOf(cid, this.partitionCount))
      : undefined;
  }

  leads(url: string, cid: string): void {
    if (this.partitionCount) this.#leaders.set(partitionOf(cid, this.partitionCount), url);
  }

  #urlOf(address: string): string {
    const url = new URL(address.includes("://") ? address : `${this.#scheme}://${address}`);
    return url.origin + url.pathname.replace(/\/+$/, ""); // a reverse proxy may add a path prefix
  }
}

export interface Place {
  readonly url: string;
  /** If true, the server forwards the request to the leader instead of redirecting. */
  readonly forward: boolean;
  /** The server-side timeout of this attempt. */
  readonly answerMs: number;
}

/** The routing and retry policy of a request. */
export interface Routed {
  /** If set, the request is routed to the leader of this CID's partition. */
  readonly cid?: string | undefined;
  /** True if the request is idempotent, either by nature or through its idempotency key. */
  readonly isRepeatable: boolean;
  readonly idempotencyKey?: string;
  /**
   * For a Cypher statement, whose timeout applies. An attempt gets all of it, because a retry would
   * start from the beginning.
   */
  readonly statementTimeout?: "client" | "server";
}

/** A failed attempt. */
export interface Failure {
  readonly error: ProblemError | Unreachable;
  /** The retry delay that the server requested. */
  readonly retryAfterMs?: number;
  /** True if the request may have reached a server that did not respond. */
  readonly wasSent?: boolean;
}

/**
 * Retry state of one request: chooses the server and the backoff for each attempt. No attempt
 * starts after `deadline`.
 */
export class Attempts {
  readonly #cluster: Cluster;
  readonly #request: Routed;
  #deadline: number;
  #leader: string | undefined;
  #url = "";
  /** Redirect targets since the last backoff. Two servers may redirect to each other. */
  readonly #wereNamed = new Set<string>();
  #pauses = 0;
  #began = 0;
  #answerMs = ANSWER_MS;
  /** True if an earlier attempt may have been executed. */
  #mayHaveHappened = false;

  constructor(cluster: Cluster, request: Routed, deadline: number) {
    this.#cluster = cluster;
    this.#request = request;
    this.#deadline = deadline;
    this.#leader = request.cid === undefined ? undefined : cluster.leaderOf(request.cid);
  }

  /** Chooses the server for the next attempt. */
  next(now: number): Place {
    const answerMs = this.#attemptMs(this.#deadline - now);
    this.#began = now;
    const leader = this.#leader;
    const isInReach = leader !== undefined && this.#cluster.answers(leader, now);
    this.#url = isInReach ? leader : this.#cluster.any(now);
    return {
      url: this.#url,
      forward: !isInReach && !this.#canFindLeader(),
      answerMs: Math.ceil(Math.max(answerMs, ANSWER_MS_MIN)),
    };
  }

  #attemptMs(leftMs: number): number {
    const { statementTimeout } = this.#request;
    if (statementTimeout === undefined) return Math.min(this.#answerMs, ANSWER_MS_MAX, leftMs);
    const leastMs = statementTimeout === "server" ? this.#cluster.statementMs : 0;
    return Math.min(Math.max(leftMs, leastMs), this.#cluster.statementMsMax);
  }

  /** False for a new entity, which only a server can place, or an unreachable leader. */
  #canFindLeader(): boolean {
    const { cid } = this.#request;
    return cid !== undefined && this.#leader === undefined && this.#cluster.seesRedirects;
  }

  /** Records a success. A stream that breaks later has until `deadline` to reconnect. */
  succeeded(deadline: number): void {
    this.#cluster.answered(this.#url);
    this.#deadline = deadline;
    this.#pauses = 0;
  }

  /** Returns the milliseconds to wait before retrying, or throws the error if there is no retry. */
  failed({ error, retryAfterMs = 0, wasSent = false }: Failure, now: number): number {
    if (wasSent && !this.#mayHaveHappened && this.#request.statementTimeout === "server") {
      this.#deadline += now - this.#began; // the wait may have used up the time for retries
    }
    this.#mayHaveHappened ||= wasSent || error instanceof Timeout;
    if (error instanceof Unreachable || error instanceof Unavailable) {
      return this.#goElsewhere(error, retryAfterMs, now);
    }
    this.#cluster.answered(this.#url);
    if (!(error instanceof RetryError)) throw error;
    if (error instanceof NotLeader && this.#isNews(error)) return 0;
    if (error instanceof Timeout) this.#answerMs *= 2;
    return this.#pause(error, retryAfterMs, now);
  }

  /** Records a redirect, and returns true if it contains new information. */
  #isNews({ problem }: NotLeader): boolean {
    if (problem.leader === undefined) {
      const isNews = this.#cluster.seesRedirects;
      this.#cluster.seesRedirects = false;
      return isNews;
    }
    const leader = this.#cluster.name(problem.leader.address);
    const isNews = !this.#wereNamed.has(leader);
    this.#wereNamed.add(leader);
    this.#leader = leader;
    if (this.#request.cid !== undefined) this.#cluster.leads(leader, this.#request.cid);
    return isNews;
  }

  #goElsewhere(error: KotobaError, retryAfterMs: number, now: number): number {
    this.#cluster.wasSilent(this.#url, now);
    if (this.#cluster.hasOthers(now) && this.#mayRepeat(now)) return 0;
    return this.#pause(error, retryAfterMs, now);
  }

  #pause(error: KotobaError, retryAfterMs: number, now: number): number {
    const pause = Math.max(pauseMs(this.#pauses), retryAfterMs);
    if (!this.#mayRepeat(now + pause)) {
      const key = this.#request.idempotencyKey;
      if (this.#mayHaveHappened && key !== undefined) error.retryWith = key;
      throw error;
    }
    this.#pauses += 1;
    this.#wereNamed.clear();
    return pause;
  }

  #mayRepeat(then: number): boolean {
    return then < this.#deadline && (this.#request.isRepeatable || !this.#mayHaveHappened);
  }
}
