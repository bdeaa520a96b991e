/** The order of the statements on a shared connection. */

import type { LockedRows } from "../guesses/index.js";
import type { Savepoint, Sender } from "./savepoints.js";
import type { Statement } from "./split.js";

/** One text of a borrower, or the end of its loan. */
export interface Job {
  statements: Statement[];
  sender: Sender;
  /** It must lead to a later call of {@link JobQueue.done}. */
  start(): void;
  /** The transaction that it was last seen to wait for. */
  blocker?: Savepoint | undefined;
}

/** Runs one job at a time, in the order of their arrival unless one waits for a lock. */
export class JobQueue {
  readonly #jobs: Job[] = [];
  readonly #onPause: (() => void)[] = [];
  #isRunning = false;

  /** @param locks The locks that jobs must wait for. */
  constructor(private readonly locks: () => LockedRows | undefined) {}

  get isRunning(): boolean {
    return this.#isRunning;
  }

  /** Whether no job runs or waits. */
  get isEmpty(): boolean {
    return !this.#isRunning && this.#jobs.length === 0;
  }

  add(job: Job): void {
    this.#jobs.push(job);
    this.#resume();
  }

  /** Waits until all jobs have run, but for those that wait for a lock. */
  paused(): Promise<void> {
    return new Promise((resolve) => (this.#isRunning ? this.#onPause.push(resolve) : resolve()));
  }

  /** Asks again whether the jobs must wait. */
  recheck(): void {
    for (const job of this.#jobs) job.blocker = undefined;
    this.#resume();
  }

  #resume(): void {
    if (this.#isRunning) return;
    const job = this.#take();
    if (!job) return this.#onPause.splice(0).forEach((listener) => listener());
    this.#isRunning = true;
    job.start();
  }

  /** Ends the job that runs. */
  done(): void {
    this.#isRunning = false;
    this.#resume();
  }

  #take(): Job | undefined {
    const locks = this.locks();
    if (!locks) return this.#jobs.shift();
    const blockers = new Map<object, Savepoint>();
    for (const [at, job] of this.#jobs.entries()) {
      const { statements, sender } = job;
      // A borrower's jobs keep their order, but a transaction's own code must not wait for its end.
      const earlier = blockers.get(sender.borrower);
      if (earlier && !locks.isInside(earlier, sender)) continue;
      if (!job.blocker?.isOpen) job.blocker = locks.blockerOf(statements, sender);
      if (!job.blocker) return this.#jobs.splice(at, 1)[0];
      blockers.set(sender.borrower, job.blocker);
    }
    return undefined;
  }
}
