/** Whether the node is known to be down, for the option `failFast`. */

/** While the node is down, one call in this time finds out whether it is back. */
const TRIAL_EVERY_MS = 1000;

/** Knows at which addresses the last attempt has failed to connect. */
export class Outage {
  /** The cause of each such failure, by the index of its address. */
  readonly #failures = new Map<number, string>();
  #nextTrialAt = 0;

  constructor(private readonly addressCount: number) {}

  get isKnown(): boolean {
    return this.#failures.size === this.addressCount;
  }

  /** The last failure at each address. */
  get why(): string {
    return [...this.#failures.values()].join("; ");
  }

  noteResponse(): void {
    this.#failures.clear();
  }

  /** Notes an attempt that may have connected, but has no response. */
  noteSilence(at: number): void {
    this.#failures.delete(at);
  }

  noteFailedConnection(at: number, why: string): void {
    if (!this.isKnown) this.#nextTrialAt = performance.now() + TRIAL_EVERY_MS;
    this.#failures.set(at, why);
  }

  /** Whether a call may try to connect. During an outage, that uses up the next trial. */
  admitsCall(): boolean {
    if (!this.isKnown) return true;
    if (performance.now() < this.#nextTrialAt) return false;
    this.#nextTrialAt = performance.now() + TRIAL_EVERY_MS;
    return true;
  }
}
