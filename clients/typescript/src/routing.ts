/**
 * Whom to ask, and when again: all that a client decides, without a socket or a clock.
 *
 * {@link Cluster} is what is known of the nodes. {@link Attempts} is one request on its way:
 *
 *     const attempts = new Attempts(cluster, request, deadline);
 *     for (;;) {
 *       const place = attempts.next(now); // who is asked next
 *       const pauseMs = attempts.failed(failure, now); // until then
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

/** How long a node may take at first; twice as long each time that this was not enough. */
const ANSWER_MS = 5_000;
/** The longest that a node works on anything. */
const ANSWER_MS_MAX = 60_000;
const ANSWER_MS_MIN = 100;
/** Before a second try; twice as long each time. */
const PAUSE_MS = 50;
const PAUSE_MS_MAX = 2_000;
/** For how long nobody asks a node that did not answer; twice as long each time. */
const SILENCE_MS = 1_000;
const SILENCE_MS_MAX = 60_000;
/** The same for one that others name and that never answered: it may be of an inner network. */
const OUT_OF_REACH_MS = 3_600_000;

/** Where a node of the graph lives. The database may move that some day: then it redirects. */
export function partitionOf(cid: string, partitionCount: number): number {
  let bits = 0n; // 4 bytes that all CIDs begin with, 32 of the digest, and 2 bits
  for (const letter of cid.slice(1)) bits = (bits << 5n) | BigInt(BASE32.indexOf(letter));
  const id = (bits >> (24n * 8n + 2n)) & 0xffff_ffff_ffff_ffffn;
  return Number(id % BigInt(partitionCount));
}
const BASE32 = "abcdefghijklmnopqrstuvwxyz234567";

/** How long to wait after so many tries in vain. */
export function pauseMs(tries: number): number {
  return Math.min(PAUSE_MS * 2 ** tries, PAUSE_MS_MAX) * (0.5 + Math.random() / 2);
}

/**
 * The addresses of a cluster: which of them answer, and who leads which partition.
 *
 * Those `given` are asked in turn; those that nodes name only where they lead, or when none of `given`
 * answers.
 */
export class Cluster {
  /** Empty: not known yet. */
  id = "";
  partitionCount = 0;
  /** Whether we can read who leads. Browsers hide redirects to another origin. */
  seesRedirects = true;

  readonly #given: readonly string[];
  readonly #named = new Set<string>();
  readonly #scheme: string;
  readonly #leaders = new Map<number, string>();
  readonly #reached = new Set<string>();
  /** How often in a row a node was silent, and until when nobody asks it. */
  readonly #silent = new Map<string, { times: number; until: number }>();
  #turn: number;

  constructor(addresses: readonly string[]) {
    const [first] = addresses;
    if (first === undefined)
      throw new TypeError("a client needs the address of a node, better of all");
    this.#scheme = first.startsWith("https://") ? "https" : "http";
    this.#given = addresses.map((address) => this.#urlOf(address));
    this.#turn = Math.floor(Math.random() * this.#given.length);
  }

  /** What `GET /v1/status` says. */
  learn({ cluster_id, partitions, membership }: ClusterStatus): void {
    this.id = cluster_id ?? "";
    this.partitionCount = partitions.partition_count;
    for (const { address } of membership.nodes) this.name(address);
  }

  /**
   * Whether it is certain that this is a node of the cluster. Nodes name addresses of their own network:
   * from here nobody may be there, or a node of another cluster.
   */
  knows(url: string): boolean {
    return this.#given.includes(url) || this.#reached.has(url);
  }

  /** The URL of a node that another one speaks of. */
  name(address: string): string {
    const url = this.#urlOf(address);
    this.#named.add(url);
    return url;
  }

  /** The next one that answers; when none is known to, the next of all. */
  any(now: number): string {
    const all = [...new Set([...this.#given, ...this.#named])];
    const answering = [this.#given, all].map((urls) =>
      urls.filter((url) => this.answers(url, now)),
    );
    const urls = answering.find(({ length }) => length) ?? all;
    this.#turn += 1;
    return urls[this.#turn % urls.length] as string;
  }

  /** Whether somebody is left to be asked at once. */
  hasOthers(now: number): boolean {
    return [...this.#given, ...this.#named].some((url) => this.answers(url, now));
  }

  /** Whether there is no reason to think that it does not. */
  answers(url: string, now: number): boolean {
    return (this.#silent.get(url)?.until ?? now) <= now;
  }

  answered(url: string): void {
    this.#reached.add(url);
    this.#silent.delete(url);
  }

  wasSilent(url: string, now: number): void {
    // All requests that were on their way say so, and it is one silence.
    if (!this.answers(url, now)) return;
    const times = this.#silent.get(url)?.times ?? 0;
    const silence = this.knows(url)
      ? Math.min(SILENCE_MS * 2 ** times, SILENCE_MS_MAX)
      : OUT_OF_REACH_MS;
    this.#silent.set(url, { times: times + 1, until: now + silence });
  }

  /** Who led the partition of `cid` when it was last heard of. */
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
  /** Whether the node shall pass the request on to the leader, rather than name it. */
  readonly forward: boolean;
  /** How long it may take. */
  readonly answerMs: number;
}

/** What decides where a request goes, and how often. */
export interface Routed {
  /** Whose leader is asked, where that helps. */
  readonly cid?: string | undefined;
  /** Harmless when it is executed twice, or has a key under which it is not. */
  readonly isRepeatable: boolean;
  readonly idempotencyKey?: string;
}

/** Why an attempt has failed. */
export interface Failure {
  readonly error: ProblemError | Unreachable;
  /** The pause that the node asks for. */
  readonly retryAfterMs?: number;
  /** Whether a node that did not answer may have got the request. */
  readonly wasSent?: boolean;
}

/** See the module. After `deadline` no other attempt is made. */
export class Attempts {
  readonly #cluster: Cluster;
  readonly #request: Routed;
  #deadline: number;
  #leader: string | undefined;
  #url = "";
  /** Since the last pause: two nodes may each think that the other one leads. */
  readonly #wereNamed = new Set<string>();
  #pauses = 0;
  #answerMs = ANSWER_MS;
  /** An attempt may have been executed without our knowledge. */
  #mayHaveHappened = false;

  constructor(cluster: Cluster, request: Routed, deadline: number) {
    this.#cluster = cluster;
    this.#request = request;
    this.#deadline = deadline;
    this.#leader = request.cid === undefined ? undefined : cluster.leaderOf(request.cid);
  }

  /** Who is asked next. */
  next(now: number): Place {
    const answerMs = Math.min(this.#answerMs, ANSWER_MS_MAX, this.#deadline - now);
    const leader = this.#leader;
    const isInReach = leader !== undefined && this.#cluster.answers(leader, now);
    this.#url = isInReach ? leader : this.#cluster.any(now);
    return {
      url: this.#url,
      forward: !isInReach && !this.#canFindLeader(),
      answerMs: Math.ceil(Math.max(answerMs, ANSWER_MS_MIN)),
    };
  }

  /** Only a node can tell where something new belongs; and a leader may be out of our reach. */
  #canFindLeader(): boolean {
    const { cid } = this.#request;
    return cid !== undefined && this.#leader === undefined && this.#cluster.seesRedirects;
  }

  /** All is well. A stream that breaks later has until `deadline` to go on. */
  succeeded(deadline: number): void {
    this.#cluster.answered(this.#url);
    this.#deadline = deadline;
    this.#pauses = 0;
  }

  /** The milliseconds until it is tried again. Throws the error when it is not. */
  failed({ error, retryAfterMs = 0, wasSent = false }: Failure, now: number): number {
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

  /** Whether it says anything that we did not know. */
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
