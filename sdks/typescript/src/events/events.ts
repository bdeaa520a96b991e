/** The event store of a node. */

import { randomUUID } from "node:crypto";

import { Backoff } from "../link/backoff.js";
import type { Pool } from "../database.js";
import { UnknownError } from "../errors.js";
import { persist } from "../link/retry.js";
import { escape, type Transport } from "../link/transport.js";
import type * as wire from "../wire.js";
import type { DecidedEvent, Decider } from "./decider.js";
import { Group } from "./group.js";
import { checkEvent } from "./losses.js";
import { type Projection, Projector } from "./projector.js";
import { Repository, type RepositoryOptions } from "./repository.js";

/** How long one request waits for events. Some proxies cut requests after a minute or sooner. */
const WAIT_MS = 20_000;

/** Which events to read. */
export interface EventFilter {
  /** Only streams whose names begin with this. */
  readonly prefix?: string;
  /** Only events of one of these types. */
  readonly types?: readonly string[];
  /** Only events with all of these tags. */
  readonly tags?: readonly string[];
  /** Only events that one of these queries finds. Not with `types` or `tags`. */
  readonly query?: readonly wire.EventQuery[];
  /** The version of each type's schema that the reader is written for. Default `latest`. */
  readonly upcast?: "latest" | "none" | Readonly<Record<string, number>>;
}

/** Which events to read, and where to begin. */
export interface ReadOptions extends EventFilter {
  /** Only events after this position. */
  readonly after?: number;
  /** Begins at this time, in milliseconds since 1970. Not with `after`. */
  readonly sinceMs?: number;
  /** Only events before this time. Not for `follow`, nor with `waitMs`. */
  readonly untilMs?: number;
  /** Only events whose `metadata` has this `correlationid`. */
  readonly correlationid?: string;
  /** Most events in one request: up to 1000, default 100. */
  readonly limit?: number;
  readonly signal?: AbortSignal;
}

/** Which events of a stream to read. */
export interface StreamOptions extends Pick<
  ReadOptions,
  "sinceMs" | "untilMs" | "correlationid" | "limit" | "upcast" | "signal"
> {
  /** The first version. */
  readonly from?: number;
  readonly backwards?: boolean;
}

/** The parameter `upcast`. */
export function upcastText(upcast: EventFilter["upcast"]): string | undefined {
  if (typeof upcast !== "object") return upcast;
  return (
    Object.entries(upcast)
      .map(([type, version]) => `${type}:${version}`)
      .join(",") || undefined
  );
}

/** Appends, reads and follows events. It is `hf.events`. */
export class Events {
  constructor(private readonly transport: Transport) {}

  /**
   * Appends events if all conditions hold: all of them, or none. Each event without an id gets one,
   * in place, so the same objects can be appended again after any error, and are stored once.
   * Waits within the client's timeout for a prepared transaction that is in the way.
   *
   * @throws ProblemError `events_conflict` if a condition fails; see `problem.failed_checks`.
   * @throws UnknownError if they may have been appended.
   */
  async append(
    events: wire.NewEvent[],
    { expect, checks, fence }: Omit<wire.AppendEvents, "events"> = {},
  ): Promise<wire.AppendedEvents> {
    for (const event of events) {
      checkEvent(event);
      event.id ??= randomUUID();
    }
    // A lease is a fence, and has more fields.
    const body = {
      events,
      expect,
      checks,
      fence: fence && { lock: fence.lock, token: fence.token },
    };
    const backoff = new Backoff(20, 1000, this.transport.timeoutMs);
    for (let mayHaveArrived = false; ;) {
      const timeoutMs = backoff.left();
      const call = await this.transport.call("POST", "/v1/events:append", { body, timeoutMs });
      mayHaveArrived ||= call.mayHaveArrived;
      // The node looks for the ids before it checks anything. So a refusal proves that no earlier
      // attempt was done, unless its reason may be over when that attempt arrives.
      if (call.answer?.status === 409 && call.answer.problem?.retryable) {
        if (await backoff.wait()) continue;
        if (mayHaveArrived) throw new UnknownError(call.why);
      }
      return this.transport.result({ ...call, mayHaveArrived }, "POST").json as wire.AppendedEvents;
    }
  }

  /** One page of events. With `waitMs`, it waits while nothing was appended after `after`. */
  page(options: ReadOptions & { waitMs?: number } = {}): Promise<wire.EventPage> {
    const { after, sinceMs, prefix, types, tags, query, limit, waitMs, signal } = options;
    if (query && (types ?? tags)) throw new TypeError("`query` excludes `types` and `tags`");
    return this.transport.request("GET", "/v1/events", {
      query: {
        after,
        since_ms: sinceMs,
        until_ms: options.untilMs,
        correlationid: options.correlationid,
        prefix: prefix || undefined,
        // Unlike the parameters `types` and `tags`, a query can have names with commas.
        query:
          query?.length || types?.length || tags?.length
            ? JSON.stringify(query ?? [{ types, tags }])
            : undefined,
        limit,
        wait_ms: waitMs,
        upcast: upcastText(options.upcast),
      },
      ownMs: waitMs,
      signal,
    });
  }

  /** The position of the last event; 0 if there is none. */
  async lastPosition(signal?: AbortSignal): Promise<number> {
    return (await this.page({ sinceMs: Number.MAX_SAFE_INTEGER, limit: 1, signal })).next;
  }

  /** The events of all streams that are there now, in their order. */
  async *read(options: ReadOptions = {}): AsyncGenerator<wire.StoredEvent, void> {
    // Without a fixed end, this would never end while others append.
    const last = await this.lastPosition(options.signal);
    for (let at = options; ;) {
      const { events, next } = await this.page(at);
      yield* events.filter((event) => event.position <= last);
      if (next >= last || next === at.after) return;
      at = { ...options, after: next, sinceMs: undefined };
    }
  }

  /** The events of a stream that are there now. Throws `ProblemError` if it never had one. */
  async *stream(name: string, options: StreamOptions = {}): AsyncGenerator<wire.StoredEvent, void> {
    const { from, limit, backwards, correlationid, signal } = options;
    const [times, upcast] = [
      { since_ms: options.sinceMs, until_ms: options.untilMs },
      upcastText(options.upcast),
    ];
    const query = { from, limit, backwards, ...times, correlationid, upcast };
    for (let last: number | undefined; ;) {
      const path = `/v1/streams/${escape(name)}`;
      const page = await this.transport.request<wire.StreamPage>("GET", path, { query, signal });
      const end = (last ??= page.stream.last);
      yield* page.events.filter((event) => event.version <= end);
      if (!page.next || page.next > end) return;
      query.from = page.next;
    }
  }

  /**
   * The events of all streams, and then those that are appended later, until `signal` aborts.
   * Waits while the node is away, skips and repeats no event, and reads no faster than you do.
   */
  async *follow(
    options: Omit<ReadOptions, "untilMs"> = {},
  ): AsyncGenerator<wire.StoredEvent, void> {
    const { signal } = options;
    for (let at = { ...options, waitMs: WAIT_MS }; !signal?.aborted;) {
      const page = await persist(() => this.page(at), signal).catch((error: unknown) => {
        if (!signal?.aborted) throw error;
      });
      if (!page) return;
      for (const event of page.events) if (!signal?.aborted) yield event;
      at = { ...at, after: Math.max(page.next, at.after ?? 0), sinceMs: undefined };
    }
  }

  /** The consumer group with this name. It need not exist yet. */
  group(name: string): Group {
    return new Group(this.transport, name);
  }

  /** Loads and changes streams with a decider. */
  repository<State, Command, Event extends DecidedEvent>(
    decider: Decider<State, Command, Event>,
    options: RepositoryOptions<State> = {},
  ): Repository<State, Command> {
    return new Repository(
      this,
      this.transport,
      decider as unknown as Decider<State, Command>,
      options,
    );
  }

  /** Computes a read model in the database of `pool`. */
  projector<P extends Pool>(pool: P, projection: Projection<P>): Projector<P> {
    return new Projector(this, this.transport, pool, projection);
  }
}
