/** Live data by polling: one request in flight for each address, and none in a hidden tab. */
import { useMemo } from "preact/hooks";
import { type ApiError, type Query, request, withQuery } from "./client";
import { createStore, type Store, useStore } from "./store";
import { nodeNow } from "./time";

const EVERY_MS = 2000;
const LONGEST_PAUSE_MS = 8000;
/** An answer that takes longer makes the data stale before the request fails. */
const SLOW_MS = 4000;
/** Data of this age, as in a tab that was hidden, is stale unless an answer comes at once. */
const OLD_MS = 30_000;
const AT_ONCE_MS = 400;

/** What is known of one address. */
export interface Live<T> {
  /** The last answer. It stays while the node cannot be reached, and goes when the node refuses. */
  data?: T;
  /** Why the last request failed. */
  error?: ApiError;
  /** Neither an answer nor an error has come. */
  loading: boolean;
  /** When `data` came. */
  at?: number;
  /** Asks again now. */
  refresh: () => void;
}

/** How an address is read. */
export interface LiveOptions {
  /** The pause between requests. 0 reads until one answer has come. */
  everyMs?: number;
  /** See `Options.exact`. */
  exact?: boolean;
}

/** Set while some data on the page cannot be renewed. `since` is when the oldest came. */
export const staleness = createStore<{ since?: number; reason: string } | undefined>(undefined);

/** Whether some data on the page has come, and is renewed by itself. */
export const following = createStore(false);

const polls = new Map<string, Poll>();

function reportStaleness(): void {
  following.set([...polls.values()].some((poll) => poll.repeats && !poll.get().loading));
  const stale = [...polls.values()].filter((poll) => poll.trouble !== undefined);
  const times = stale.flatMap((poll) => poll.get().at ?? []);
  const since = times.length > 0 ? Math.min(...times) : undefined;
  const reason = stale[0]?.trouble;
  staleness.set(reason === undefined ? undefined : { since, reason });
}

class Poll implements Store<Live<unknown>> {
  trouble?: string;
  private readonly state = createStore<Live<unknown>>({
    loading: true,
    refresh: () => this.refresh(),
  });
  private viewers = 0;
  private failures = 0;
  private again = false;
  private timer?: number;
  private flight?: AbortController;

  constructor(
    private readonly key: string,
    private readonly address: string,
    private readonly options: LiveOptions,
  ) {}

  get repeats(): boolean {
    return this.options.everyMs !== 0;
  }

  get(): Live<unknown> {
    return this.state.get();
  }

  set(value: Live<unknown>): void {
    this.state.set(value);
  }

  subscribe(listener: () => void): () => void {
    const unsubscribe = this.state.subscribe(listener);
    if (this.viewers++ === 0) {
      polls.set(this.key, this);
      void this.ask();
    }
    return () => {
      unsubscribe();
      if (--this.viewers > 0) return;
      clearTimeout(this.timer);
      this.flight?.abort();
      polls.delete(this.key);
      reportStaleness();
    };
  }

  /** An answer in flight may be older than the change that the caller has made. */
  refresh(): void {
    if (this.flight) this.again = true;
    else if (this.viewers > 0) void this.ask();
  }

  wake(): void {
    if (this.repeats || this.trouble !== undefined) this.refresh();
  }

  private async ask(): Promise<void> {
    clearTimeout(this.timer);
    const { signal } = (this.flight = new AbortController());
    const { refresh, at = nodeNow() } = this.get();
    const slow = setTimeout(
      () => {
        this.trouble ??= "The node is slow to answer.";
        reportStaleness();
      },
      nodeNow() - at > OLD_MS ? AT_ONCE_MS : SLOW_MS,
    );
    try {
      const data = await request("GET", this.address, { signal, exact: this.options.exact });
      this.trouble = undefined;
      this.set({ data, at: nodeNow(), loading: false, refresh });
    } catch (caught) {
      const error = caught as ApiError;
      const final = (error.refused && error.status !== 429) || error.status === 501;
      this.trouble = final ? undefined : error.message;
      this.set({ ...(final ? {} : this.get()), error, loading: false, refresh });
    }
    clearTimeout(slow);
    this.flight = undefined;
    if (signal.aborted) return;
    reportStaleness();
    this.plan();
  }

  private plan(): void {
    const everyMs = this.options.everyMs ?? EVERY_MS;
    this.failures = this.trouble === undefined ? 0 : this.failures + 1;
    if (this.again) {
      this.again = false;
      return this.refresh();
    }
    if (this.failures === 0 && everyMs === 0) return;
    const pause = this.failures ? Math.min(500 * 2 ** this.failures, LONGEST_PAUSE_MS) : everyMs;
    this.timer = window.setTimeout(() => document.hidden || this.refresh(), pause);
  }
}

/** Asks again for all live data on the page. */
export function refreshAll(): void {
  for (const poll of polls.values()) poll.wake();
}

document.addEventListener("visibilitychange", () => document.hidden || refreshAll());
window.addEventListener("online", refreshAll);

const NOTHING = createStore<Live<unknown>>({ loading: false, refresh: () => undefined });

/** Keeps reading an address while the component is shown. `null` reads nothing. */
export function useLive<T>(
  address: string | null,
  query?: Query,
  options: LiveOptions = {},
): Live<T> {
  const full = address === null ? null : withQuery(address, query);
  const key = JSON.stringify([full, options.everyMs, options.exact]);
  const store = useMemo<Store<Live<unknown>>>(
    () => (full === null ? NOTHING : (polls.get(key) ?? new Poll(key, full, options))),
    [key],
  );
  return useStore(store) as Live<T>;
}
