/**
 * Admission of concurrent calls.
 *
 * `Promise.all` may start thousands of calls at once. They wait here in order, before their timeout
 * begins, so that a few connections serve them all. A call that turns out to be slow gives up its
 * place, so long statements do not hold up short ones.
 */

const PLACES = 64;
const SLOW_MS = 100;
/** With the slow calls. This is half of the requests that a server accepts at a time. */
const RUNNING_MAX = 2_048;

export class Admission {
  #places = PLACES;
  #running = 0;
  /** A set keeps the order of insertion, and lets an aborted call leave. */
  readonly #waiting = new Set<() => void>();

  /** Runs `work` once there is room. Throws the reason of `signal` if that aborts earlier. */
  async run<T>(work: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    await this.#turn(signal);
    let hasPlace = true;
    const leavePlace = (): void => {
      if (hasPlace) this.#places++;
      hasPlace = false;
      this.#admit();
    };
    const timer = setTimeout(leavePlace, SLOW_MS);
    try {
      return await work();
    } finally {
      clearTimeout(timer);
      this.#running--;
      leavePlace();
    }
  }

  #turn(signal?: AbortSignal): Promise<void> {
    signal?.throwIfAborted();
    return new Promise((resolve, reject) => {
      const start = (): void => {
        signal?.removeEventListener("abort", abort);
        resolve();
      };
      const abort = (): void => {
        this.#waiting.delete(start);
        reject(signal?.reason);
      };
      signal?.addEventListener("abort", abort);
      this.#waiting.add(start);
      this.#admit();
    });
  }

  #admit(): void {
    for (const start of this.#waiting) {
      if (this.#places === 0 || this.#running === RUNNING_MAX) return;
      this.#waiting.delete(start);
      this.#places--;
      this.#running++;
      start();
    }
  }
}
