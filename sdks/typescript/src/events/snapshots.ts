/** Snapshots of states, which the node keeps. If one cannot be used, the events are read instead. */

import { isDeepStrictEqual } from "node:util";

import { messageOf } from "../errors.js";
import { parseJson, stringifyJson } from "../json.js";
import { escape, type Transport } from "../link/transport.js";
import type * as wire from "../wire.js";

/** How and when snapshots are taken. Without `everyEvents` and `everyMs`, only on demand. */
export interface SnapshotSettings<State> {
  /** Names the code that computes the state. Change it whenever the state or `evolve` changes. */
  readonly format: string;
  /** A load takes a snapshot when it has read at least so many events. */
  readonly everyEvents?: number;
  /** A load takes one when it finds new events, and the snapshot's last event is this old. */
  readonly everyMs?: number;
  /** For a state that is no plain JSON, such as one with a `Map`, a `Date` or a `bigint`. */
  readonly encode?: (state: State) => unknown;
  /** The reverse of `encode`. If it throws, the snapshot is ignored. */
  readonly decode?: (json: never) => State;
}

/** A state while it is computed. */
export interface Progress<State> {
  state: State;
  /** The versions of the first and the last event in it; 0 if there is none. */
  first: number;
  version: number;
  position: number;
  atMs: number;
  /** The time of the snapshot's last event, or else of the first event. */
  sinceMs: number;
  eventsRead: number;
  /** The subjects whose personal data it was computed from. */
  readonly subjects: Set<string>;
}

/** The path of a stream's snapshot. */
export function snapshotPath(stream: string): string {
  return `/v1/snapshots/${escape(stream)}`;
}

/** The snapshots of one repository. */
export class Snapshots<State> {
  #hasWarned = false;

  constructor(
    private readonly transport: Transport,
    private readonly settings: SnapshotSettings<State>,
  ) {}

  async restore(stream: string): Promise<Progress<State> | undefined> {
    try {
      const path = snapshotPath(stream);
      const found = await this.transport.request<wire.Snapshot>("GET", path, { timeoutMs: 0 });
      if (found.format !== this.settings.format) return undefined;
      const { first, version, position, at_ms: atMs } = found;
      const [state, subjects] = [this.#decode(found.state), new Set(found.subjects)];
      return { state, first, version, position, atMs, sinceMs: atMs, eventsRead: 0, subjects };
    } catch {
      return undefined;
    }
  }

  /** Never fails: without the snapshot, the next load only takes longer. */
  async keepIfDue(stream: string, progress: Progress<State>): Promise<void> {
    const { everyEvents = Infinity, everyMs = Infinity } = this.settings;
    const { eventsRead, sinceMs } = progress;
    const isDue = eventsRead >= everyEvents || Math.max(0, Date.now() - sinceMs) >= everyMs;
    if (eventsRead === 0 || !isDue) return;
    try {
      const body = this.#take(progress);
      await this.transport.call("PUT", snapshotPath(stream), { body, timeoutMs: 0 });
    } catch (error) {
      const warning = { type: "HandfastWarning", code: "HANDFAST_SNAPSHOT" };
      if (!this.#hasWarned) process.emitWarning(messageOf(error), warning);
      this.#hasWarned = true;
    }
  }

  async keep(stream: string, progress: Progress<State>): Promise<void> {
    await this.transport.request("PUT", snapshotPath(stream), { body: this.#take(progress) });
  }

  #take({ state, first, version, position, atMs, subjects }: Progress<State>): wire.Snapshot {
    const { format, encode } = this.settings;
    const json = parseJson(stringifyJson(encode ? encode(state) : state));
    // JSON turns a `Map` into `{}` without an error, and later loads would trust that.
    if (!isDeepStrictEqual(this.#decode(json), state)) {
      const cure = "keep it plain JSON, or give `encode` and `decode`";
      throw new TypeError(`the state of \`${format}\` does not survive as a snapshot: ${cure}`);
    }
    const sorted = [...subjects].sort();
    return { format, first, version, position, at_ms: atMs, subjects: sorted, state: json };
  }

  #decode(json: unknown): State {
    return this.settings.decode ? this.settings.decode(json as never) : (json as State);
  }
}
