/** Tells the node which blocks a database has committed, so that it notices if one is lost. */

import type { Transport } from "../link/transport.js";
import type * as wire from "../wire.js";
import { withoutScope } from "./scope.js";

const EVERY_MS = 500;
const TRIES_MAX = 3;

/** A client is never closed, so the last reports leave when the process has nothing else to do. */
const unsent = new Set<Reports>();

function sendLast(): void {
  for (const reports of unsent) void reports.send(TRIES_MAX);
}

/** The reports of one lease, which has less than 10,000 numbers. */
export class Reports {
  #decided = new Map<string, number[]>();
  #timer: NodeJS.Timeout | undefined;
  #tries = 0;

  constructor(
    private readonly transport: Transport,
    private readonly lease: wire.SessionLease,
  ) {}

  /** Notes that `resource` has committed the block with this number. */
  add(resource: string, number: number): void {
    const numbers = this.#decided.get(resource);
    if (numbers) numbers.push(number);
    else this.#decided.set(resource, [number]);
    if (this.#timer) return;
    this.#timer = withoutScope(() => setTimeout(() => void this.send(), EVERY_MS).unref());
    if (unsent.size === 0) process.on("beforeExit", sendLast);
    unsent.add(this);
  }

  /** Sends what was added, as the try with this number. Never throws. */
  async send(tries = this.#tries + 1): Promise<void> {
    clearTimeout(this.#timer);
    const decided = this.#decided;
    [this.#decided, this.#timer, this.#tries] = [new Map<string, number[]>(), undefined, tries];
    unsent.delete(this);
    if (unsent.size === 0) process.off("beforeExit", sendLast);
    const { gid_prefix, secret } = this.lease;
    const body: wire.ReportDecided = { gid_prefix, secret, decided: Object.fromEntries(decided) };
    try {
      const options = { body, once: true, timeoutMs: 0, direct: true };
      await this.transport.request("POST", "/v1/session-leases:report", options);
    } catch {
      if (tries < TRIES_MAX) {
        for (const [resource, numbers] of decided)
          for (const one of numbers) this.add(resource, one);
        return;
      }
    }
    this.#tries = 0;
  }
}
