/**
 * Changefeed buffering: exactly-once delivery across reconnects.
 *
 * A `Resolved` event follows all changes up to its timestamp, so changes are buffered until one
 * arrives. If the stream breaks, the buffer is discarded and a new stream, on any server, resumes
 * after the last `Resolved`.
 */

import type { EventMessage } from "./schema.js";

export class Feed {
  /** The resume point: the timestamp of the last `Resolved`. */
  since: string | undefined;
  #held: EventMessage[] = [];

  constructor(since: string | undefined) {
    this.since = since;
  }

  /** Discards the buffer before a new stream resumes after {@link since}. */
  begin(): void {
    this.#held = [];
  }

  /** Processes `event` and returns the events that can now be delivered. */
  receive(event: EventMessage): EventMessage[] {
    if (event.type !== "Change" && event.type !== "Resolved") return [event];
    this.#held.push(event);
    if (event.type === "Change") return [];
    this.since = event.timestamp;
    const certain = this.#held;
    this.#held = [];
    return certain;
  }
}
