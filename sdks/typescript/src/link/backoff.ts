/** The pauses between attempts. */

import { setTimeout as delay } from "node:timers/promises";

/** The longest time that a timer holds; a longer one would fire at once. */
export const TIMER_MS_MAX = 2 ** 31 - 1;

/** Sleeps. Throws the signal's reason if it aborts. */
export async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  await delay(Math.min(ms, TIMER_MS_MAX), undefined, { signal }).catch(() => undefined);
  signal?.throwIfAborted();
}

/**
 * Pauses that double up to a limit, until a deadline. Each is shortened at random, so that callers
 * that failed together do not return together.
 */
export class Backoff {
  #next: number;
  readonly #deadline: number;

  constructor(
    private readonly firstMs = 20,
    private readonly longestMs = 1000,
    withinMs = Infinity,
  ) {
    this.#next = firstMs;
    this.#deadline = performance.now() + withinMs;
  }

  /** The milliseconds until the deadline. */
  left(): number {
    return Math.max(0, this.#deadline - performance.now());
  }

  /** Starts again with the first pause. The deadline stays. */
  reset(): void {
    this.#next = this.firstMs;
  }

  /** Takes the next pause, for a caller that sleeps by itself. */
  pause(): number {
    const pause = this.#next * (0.5 + Math.random() / 2);
    this.#next = Math.min(this.#next * 2, this.longestMs);
    return pause;
  }

  /** Sleeps for a pause. Returns false at once if that would reach the deadline. */
  async wait(signal?: AbortSignal, pause = this.pause()): Promise<boolean> {
    if (pause >= this.left()) return false;
    await sleep(pause, signal);
    return true;
  }
}
