/** SIGTERM and SIGINT, while a worker runs. */

const SIGNALS = ["SIGTERM", "SIGINT"] as const;
/** How long the application has to close its servers after the worker has stopped. */
const CLOSE_WITHIN_MS = 5000;

/** The listeners of all workers, as opposed to those of the application. */
const workerListeners = new WeakSet<object>();

/** Listens from its construction on. */
export class StopSignals {
  /** A signal that would have ended the process without the workers. */
  #intercepted: NodeJS.Signals | undefined;
  readonly #listener: (name: NodeJS.Signals) => void;

  constructor(onSignal: () => void) {
    this.#listener = (name) => {
      if (process.listeners(name).every((one) => workerListeners.has(one)))
        this.#intercepted = name;
      onSignal();
    };
    workerListeners.add(this.#listener);
    // First, because a listener that was added with `once` is gone after its turn.
    for (const name of SIGNALS) process.prependListener(name, this.#listener);
  }

  unlisten(): void {
    for (const name of SIGNALS) process.off(name, this.#listener);
  }

  /** Lets the signal end a process whose server would otherwise go on without the worker. */
  raiseAgainLater(): void {
    const name = this.#intercepted;
    if (!name) return;
    const raise = () => {
      // A worker that still drains would take it for a second signal.
      if (process.listenerCount(name) > 0) return;
      if (!process.getActiveResourcesInfo().includes("TCPServerWrap")) return;
      const cure = "close it after `run`, or handle that signal";
      console.error(`Handfast: ${name} ends this process, in which a server listens: ${cure}`);
      process.kill(process.pid, name);
    };
    setTimeout(raise, CLOSE_WITHIN_MS).unref();
  }
}
