/** Event subscription over WebSocket, with failover to another server when the stream breaks. */

import {
  type Connection,
  type Parameters,
  type Patience,
  type Request,
  unreachable,
} from "./connection.js";
import type { Credentials } from "./credentials.js";
import { pathIn } from "./database-paths.js";
import type { ProblemError, Unreachable } from "./errors.js";
import { Feed } from "./feed.js";
import { fromJson } from "./json.js";
import { errorOfStatus } from "./problems.js";
import { Attempts } from "./routing.js";
import type { EventMessage } from "./schema.js";

/** Receive timeout. A server sends a `Resolved` event every second. */
const SILENCE_MS = 10_000;
/**
 * Buffer limit for a slow consumer. At the limit the stream is closed, and it is reopened once the
 * buffer is drained. Browser WebSockets have no backpressure.
 */
const WAITING_MAX = 10_000;

/** WebSocket close codes: normal closure, slow consumer, and refused credentials. */
const NORMAL = 1000;
const SLOW = 1013;
const UNAUTHORIZED = 4401;

/** The subset of the browser WebSocket API that is used. The `ws` package also satisfies it. */
export type WebSocketClass = new (url: string) => WebSocketLike;

interface WebSocketLike {
  onopen: ((event: never) => void) | null;
  onmessage: ((event: never) => void) | null;
  onclose: ((event: never) => void) | null;
  onerror: ((event: never) => void) | null;
  send(text: string): void;
  close(): void;
}

const EVENTS: Request = { method: "GET", path: "/v1/events", isRepeatable: true };

/** Yields events indefinitely. Throws if reconnecting takes longer than `timeoutMs`. */
export async function* follow(
  connection: Connection,
  webSocket: WebSocketClass,
  parameters: Parameters,
  since: string | undefined,
  { timeoutMs, signal }: Patience,
): AsyncGenerator<EventMessage, void, undefined> {
  await connection.meet({ timeoutMs, signal });
  const feed = new Feed(since);
  const attempts = new Attempts(connection.cluster, EVENTS, performance.now() + timeoutMs);
  for (;;) {
    const { url } = await connection.next(attempts, signal);
    const place = urlAt(url + pathIn(connection.database, EVENTS.path), {
      ...parameters,
      since: feed.since,
    });
    const { credentials } = connection;
    const stream = new Stream(webSocket, place, credentials);
    let wasAdmitted = false;
    const stop = (): void => stream.close();
    signal?.addEventListener("abort", stop);
    try {
      feed.begin();
      for (let texts = await stream.take(); texts.length; texts = await stream.take()) {
        for (const text of texts) yield* feed.receive(fromJson(text) as EventMessage);
        wasAdmitted = true;
        attempts.succeeded(performance.now() + timeoutMs);
      }
    } finally {
      signal?.removeEventListener("abort", stop);
      stream.close();
    }
    signal?.throwIfAborted();
    // A server closes the stream when its token expires.
    const hasExpired = wasAdmitted && stream.ending.code === UNAUTHORIZED;
    if (hasExpired && (await connection.isRenewed(credentials))) continue;
    if (stream.ending.code !== SLOW) {
      await connection.pause(attempts, { error: errorOfEnding(url, stream.ending) }, signal);
    }
  }
}

function urlAt(url: string, parameters: Parameters): string {
  const given = Object.entries(parameters).filter(([, value]) => value !== undefined);
  const text = new URLSearchParams(given.map(([name, value]) => [name, String(value)]));
  return `${url.replace(/^http/, "ws")}?${text}`;
}

interface Ending {
  readonly code: number;
  readonly reason: string;
}

/** Maps a close code to an error. 4000 + an HTTP status is a problem; others cause failover. */
function errorOfEnding(url: string, { code, reason }: Ending): ProblemError | Unreachable {
  if (code > 4_000) return errorOfStatus(code - 4_000, reason);
  return unreachable(url, new Error(`closed with ${code} ${reason}`));
}

/** Buffers the messages of one WebSocket until it closes. */
class Stream {
  ending: Ending = { code: NORMAL, reason: "" };
  readonly #socket: WebSocketLike;
  #texts: string[] = [];
  #isOpen = true;
  #wake = (): void => {};

  constructor(webSocket: WebSocketClass, url: string, credentials: Credentials | undefined) {
    const socket = new webSocket(url);
    socket.onopen = () => {
      // Browsers cannot set the Authorization header on a WebSocket.
      if (credentials) socket.send(JSON.stringify(credentials));
    };
    socket.onmessage = ({ data }: { data: string }) => this.#receive(data);
    socket.onclose = (ending: Ending) => this.#end(ending);
    socket.onerror = () => {}; // a close event follows
    this.#socket = socket;
  }

  /** Returns the buffered messages, or waits for one. Returns none once the stream has ended. */
  async take(): Promise<string[]> {
    if (!this.#texts.length && this.#isOpen) {
      const timer = setTimeout(() => this.close(1006, "the server is silent"), SILENCE_MS);
      await new Promise<void>((resolve) => (this.#wake = resolve));
      clearTimeout(timer);
    }
    const texts = this.#texts;
    this.#texts = [];
    return texts;
  }

  close(code = NORMAL, reason = ""): void {
    this.#end({ code, reason });
    this.#socket.close();
  }

  #receive(text: string): void {
    if (!this.#isOpen) return;
    this.#texts.push(text);
    this.#wake();
    // Close only after a Resolved, so that every reconnect makes progress.
    if (this.#texts.length >= WAITING_MAX && text.includes('"Resolved"')) this.close(SLOW);
  }

  #end(ending: Ending): void {
    if (this.#isOpen) this.ending = { code: ending.code, reason: ending.reason };
    this.#isOpen = false;
    this.#wake();
  }
}
