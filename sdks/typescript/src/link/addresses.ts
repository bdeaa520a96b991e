/** The addresses of a node and its standbys: which one to use, and whether it still answers. */

/** After this time without a response, the node is asked whether it runs at all. */
const SLOW_MS = 500;
const PROBE_WITHIN_MS = 1500;
/** The least time between two probes of an address, however many calls wait for it. */
const PROBE_EVERY_MS = 1000;

interface Address {
  base: string;
  nextProbe: number;
  watchers: Set<() => void>;
}

function checked(text: string): string {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (!url || !["http:", "https:"].includes(url.protocol) || url.search || url.hash) {
    throw new TypeError(`\`${text}\` is not an address: use http://host:port or https://host`);
  }
  return url.href.replace(/\/+$/, "");
}

/** At least one address. */
export class Addresses {
  readonly #all: Address[];
  #current = 0;

  constructor(
    urls: string | readonly string[],
    private readonly probe: (base: string, signal: AbortSignal) => Promise<unknown>,
  ) {
    const list = typeof urls === "string" ? urls.split(/,(?=\s*\w+:)/) : urls;
    // Before any part is quoted in an error.
    if (list.some((url) => url.includes("@"))) {
      throw new TypeError("an address must hold no user or password: use the option `token`");
    }
    if (list.length === 0) throw new TypeError("the list of addresses is empty: give at least one");
    this.#all = list.map((url) => ({
      base: checked(url.trim()),
      nextProbe: 0,
      watchers: new Set(),
    }));
  }

  get count(): number {
    return this.#all.length;
  }

  /** The index at which the next call begins. */
  get current(): number {
    return this.#current;
  }

  /** The address with this index, without a slash at its end. */
  base(at = this.#current): string {
    return (this.#all[at] as Address).base;
  }

  /** Lets later calls begin at an address that has answered. */
  stay(at: number): number {
    return (this.#current = at);
  }

  /** Returns the index after one that failed. Calls that fail together move on only once. */
  leave(at: number): number {
    const next = (at + 1) % this.count;
    if (this.#current === at) this.#current = next;
    return next;
  }

  /**
   * Calls `onSilent` if the node turns out not to answer at all, until the returned function is
   * called. A paused process closes no connection, and looks like a node that waits for a lock.
   */
  watch(at: number, onSilent: () => void): () => void {
    if (this.count === 1) return () => undefined;
    const address = this.#all[at] as Address;
    const timer = setInterval(() => {
      address.watchers.add(onSilent);
      if (performance.now() < address.nextProbe) return;
      address.nextProbe = performance.now() + PROBE_EVERY_MS;
      // The probe outlives the call, so the client also moves on if every caller gives up sooner.
      this.probe(address.base, AbortSignal.timeout(PROBE_WITHIN_MS)).catch(() => {
        this.leave(at);
        for (const watcher of address.watchers) watcher();
      });
    }, SLOW_MS).unref();
    return () => {
      clearInterval(timer);
      address.watchers.delete(onSilent);
    };
  }
}
