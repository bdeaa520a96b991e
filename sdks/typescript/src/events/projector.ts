/** Runs a projection: applies each page of events in one transaction with its position. */

import { EventEmitter, once } from "node:events";

import { Backoff } from "../link/backoff.js";
import {
  confine,
  type ConnectionOf,
  dialectOf,
  type Pool,
  requireTransaction,
} from "../database.js";
import { ProblemError } from "../errors.js";
import { mayPass } from "../link/retry.js";
import { escape, type Transport } from "../link/transport.js";
import { reasonOf } from "../log.js";
import type * as wire from "../wire.js";
import type { EventFilter, Events } from "./events.js";
import { handled } from "./losses.js";
import { ProjectionError, type Row, Versions } from "./versions.js";

/** Most events in a transaction. */
const PAGE = 1000;
/** A new version takes over when it is at most so many positions behind. */
const NEAR = 5000;
/** How often progress is reported, and how long events are waited for. */
const TICK_MS = 1000;

/** Replaces each `{table}` in a statement by the table's name in this version. */
export type TableNames = (statement: string) => string;

/** How tables are computed from events. */
export interface Projection<P extends Pool> {
  /** Up to 48 of the characters `a-z`, `0-9` and `_`, beginning with a letter. */
  readonly name: string;
  /** Raise it to build the tables anew, from the first event. */
  readonly version: number;
  /** The names under which readers find its tables, in the order in which they are created. */
  readonly tables: readonly string[];
  /** The events that it needs. Default: all. */
  readonly filter?: EventFilter;
  /** Creates the tables of this version. */
  create?(db: ConnectionOf<P>, sql: TableNames): unknown;
  /** Applies up to 1000 events in their order, in a transaction that it must not end. */
  apply(db: ConnectionOf<P>, events: wire.StoredEvent[], sql: TableNames): unknown;
}

/** An event was not applied. All events before it are. */
class ApplyError extends Error {
  override readonly name = "ApplyError";
}

/** Any number of processes may run the same projection: each event is applied by one of them. */
export class Projector<P extends Pool> {
  readonly #versions: Versions<P>;
  readonly #changes = new EventEmitter().setMaxListeners(0);
  #progress: wire.ProjectionProgress | undefined;

  /** Use `hf.events.projector`. */
  constructor(
    private readonly events: Events,
    private readonly transport: Transport,
    pool: P,
    private readonly projection: Projection<P>,
  ) {
    this.#versions = new Versions(pool, projection);
  }

  /**
   * Applies events as they come, until `signal` aborts or a later version has taken over. It skips
   * no event: after an error it calls `onError` (default `console.error`), and tries again.
   *
   * @throws ProjectionError or ProblemError if trying again cannot help.
   */
  run({
    signal,
    onError,
  }: { signal?: AbortSignal; onError?: (error: unknown) => void } = {}): Promise<void> {
    const log = (error: unknown): void =>
      console.error(`handfast: projection ${this.projection.name}:`, error);
    return this.#reporting(async () => {
      for (const backoff = new Backoff(20, 5000); !signal?.aborted;) {
        try {
          await this.#advance(Infinity, signal);
        } catch (error) {
          if (signal?.aborted) return;
          if (error instanceof ProjectionError && error.code === "replaced") return;
          if (error instanceof ProjectionError) throw error;
          if (error instanceof ProblemError && error.status < 500 && !mayPass(error)) throw error;
          (onError ?? log)(error);
          if (!this.#progress?.error) backoff.reset();
          this.#noteError(error);
          await backoff.wait(signal).catch(() => undefined);
        }
      }
    });
  }

  /** Applies the events that are there now, and returns its position. Throws the first error. */
  catchUp(): Promise<number> {
    return this.#reporting(async () => this.#advance(await this.events.lastPosition()));
  }

  /** Waits until readers see the events up to a position, while {@link run} runs. */
  async reached(position: number, signal?: AbortSignal): Promise<void> {
    while (!this.#progress?.live || this.#progress.position < position) {
      await once(this.#changes, "change", { signal });
    }
  }

  /** Works until this version is live, and has this position. */
  async #advance(until: number, signal?: AbortSignal): Promise<number> {
    let row = await this.#versions.open((db) => this.projection.create?.(db, this.#versions.sql));
    this.#note(row, this.#progress?.error);
    // To wait until the store has come so far would skip its first events.
    if (row.position > (await this.events.lastPosition(signal))) {
      const why = `it is at position ${row.position}, and the node never had so many events`;
      const cure = "its tables are from another event store. Raise `version` to build them anew";
      throw new ProjectionError("setup", `${why}: ${cure}`);
    }
    let [limit, last] = [PAGE, 0];
    while (row.state !== "live" || row.position < until) {
      if (row.state === "building" && row.position >= last) {
        last = await this.events.lastPosition(signal);
        if (last <= row.position + NEAR) row = (await this.#takeOver(last, signal)) ?? row;
      }
      if (row.state === "swapping") {
        row = await this.#versions.swap();
      } else {
        const waits = row.state === "live" && until === Infinity;
        const page = await this.#page(row.position, limit, waits, signal);
        try {
          [row, limit] = [await this.#step(row.position, page), Math.min(limit * 2, PAGE)];
        } catch (error) {
          if (!(error instanceof ApplyError) || page.events.length === 1) throw error;
          // Smaller steps find the event, and apply all before it.
          limit = 1;
          continue;
        }
      }
      this.#note(row);
    }
    return row.position;
  }

  /** Applies a page that begins after a position, unless another process has done so. */
  #step(after: number, page: wire.EventPage): Promise<Row> {
    return this.#versions.within(false, async (db) => {
      const row = await this.#versions.lock(db);
      if (row.position === after && page.next > after) {
        await this.#apply(db, page);
        row.position = page.next;
        await this.#versions.write(db, row);
      }
      return row;
    });
  }

  /** Ends the earlier versions, and gets at least as far as they are: readers never go back. */
  async #takeOver(last: number, signal?: AbortSignal): Promise<Row | undefined> {
    try {
      return await this.#versions.within(false, async (db) => {
        const row = await this.#versions.lock(db);
        if (row.state !== "building") return row;
        const until = Math.max(await this.#versions.replace(db), last);
        while (row.position < until) {
          const page = await this.#page(row.position, PAGE, false, signal);
          // The earlier version may be from before the event store was restored.
          if (page.next === row.position) break;
          await this.#apply(db, page);
          row.position = page.next;
        }
        row.state = "swapping";
        await this.#versions.write(db, row);
        return row;
      });
    } catch (error) {
      // The steps that follow find the event.
      if (error instanceof ApplyError) return undefined;
      throw error;
    }
  }

  async #apply(db: ConnectionOf<P>, { events }: wire.EventPage): Promise<void> {
    const [first, upcast] = [events[0], this.projection.filter?.upcast];
    if (!first) return;
    try {
      for (const { type, schema_version: version = 0 } of events) {
        const known = typeof upcast === "object" ? (upcast[type] ?? Infinity) : Infinity;
        if (version > known) {
          throw new Error(
            `it has version ${version} of \`${type}\`, and this program knows only ${known}`,
          );
        }
      }
      await confine(db, (db) => handled(this.projection.apply(db, events, this.#versions.sql)));
      // After a deadlock that `apply` has swallowed, the position would lack its rows.
      if (dialectOf(db) === "mysql") await requireTransaction(db, "the projection");
    } catch (cause) {
      const what = `the event at position ${first.position} was not applied`;
      throw new ApplyError(`${what}: ${reasonOf(cause)}`, { cause });
    }
  }

  /** If it `waits`, it passes over events of others for a while, which saves a commit for each. */
  async #page(
    from: number,
    limit: number,
    waits: boolean,
    signal?: AbortSignal,
  ): Promise<wire.EventPage> {
    const end = performance.now() + TICK_MS;
    for (let after = from; ;) {
      const waitMs = waits ? Math.max(Math.ceil(end - performance.now()), 0) : 0;
      const page = await this.events.page({
        ...this.projection.filter,
        after,
        limit,
        waitMs,
        signal,
      });
      if (waitMs === 0 || page.events.length > 0 || page.next === after) return page;
      after = page.next;
    }
  }

  #note({ version, position, state }: Row, error?: string): void {
    this.#progress = { version, position, live: state === "live", error };
    this.#changes.emit("change");
  }

  #noteError(error: unknown): void {
    const reason = error instanceof ApplyError ? error.message : reasonOf(error);
    if (this.#progress) this.#progress.error = reason;
  }

  /** Reports the progress while it works, and at the end. A report that is lost does no harm. */
  async #reporting<T>(work: () => Promise<T>): Promise<T> {
    const report = async (): Promise<void> => {
      const [path, body] = [`/v1/projections/${escape(this.projection.name)}`, this.#progress];
      if (body) await this.transport.call("PUT", path, { body, timeoutMs: 0 });
    };
    const timer = setInterval(() => void report(), TICK_MS);
    try {
      return await work();
    } catch (error) {
      this.#noteError(error);
      throw error;
    } finally {
      clearInterval(timer);
      await report();
    }
  }
}
