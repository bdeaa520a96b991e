/** Loads streams with a decider, decides and appends, and does so again if others were faster. */

import { Backoff } from "../link/backoff.js";
import { ProblemError } from "../errors.js";
import { type Branch, asText } from "../fields/strings.js";
import { escape, type Transport } from "../link/transport.js";
import type * as wire from "../wire.js";
import { type Decider, DeciderError, Rules } from "./decider.js";
import { type Events, upcastText } from "./events.js";
import { type Progress, type SnapshotSettings, Snapshots, snapshotPath } from "./snapshots.js";

const PAGE = 1000;

/** A moment in the past: after this version, after this position, or at this time of the node. */
export type AsOf = { version: number } | { position: number } | { time: Date | number };

/** The settings of a repository. */
export interface RepositoryOptions<State> {
  /** Without snapshots, each load reads the whole stream. */
  readonly snapshots?: SnapshotSettings<State>;
}

/** The state of a stream. */
export interface Loaded<State, Command> {
  readonly state: State;
  /** The version, position and time of the last event in it; 0 if there is none. */
  readonly version: number;
  readonly position: number;
  readonly atMs: number;
  /** How many events were read. Those before them came from a snapshot. */
  readonly eventsRead: number;
  /**
   * Decides on a command, and makes a branch of its events for a transaction. That aborts with
   * `events_conflict` if the stream has changed since it was loaded.
   */
  branch(name: string, command: Command): Branch & { events: wire.NewEvent[] };
}

/** A command that is done. */
export interface Executed<State> {
  /** The state of each stream after the command. If it was done before: the present state. */
  readonly states: ReadonlyMap<string, State>;
  /** A read model that has reached this position has the command's events. */
  readonly position: number;
  /** Whether a command with this id was done before, so that nothing was appended now. */
  readonly repeated: boolean;
}

type Commands<Command> = readonly (readonly [stream: string, command: Command])[];

/** The streams of a decider. `hf.events.repository` makes one. */
export class Repository<State, Command> {
  readonly #rules: Rules<State, Command>;
  readonly #snapshots: Snapshots<State> | undefined;

  constructor(
    private readonly events: Events,
    private readonly transport: Transport,
    decider: Decider<State, Command>,
    { snapshots }: RepositoryOptions<State>,
  ) {
    this.#rules = new Rules(decider);
    this.#snapshots = snapshots && new Snapshots(transport, snapshots);
  }

  /**
   * The state of a stream, now or in the past. A stream without events has the initial state.
   *
   * @throws DeciderError `unreadable` if the stream has an event that the decider cannot apply.
   */
  async load(stream: string, asOf?: AsOf): Promise<Loaded<State, Command>> {
    const { state, version, position, atMs, eventsRead } = await this.#load(stream, asOf);
    const branch = (name: string, command: Command) => {
      const events = this.#rules
        .decide(stream, state, command)
        .map((event) => ({ ...event, data: asText(event.data), metadata: asText(event.metadata) }));
      return { name, resource: "events", events, checks: [{ stream, expect: version }] };
    };
    return { state, version, position, atMs, eventsRead, branch };
  }

  /**
   * Executes a command on a stream, once for each `id`, and tags its events with `command:ID`. If
   * the stream changes meanwhile, it decides again, for as long as the client's timeout allows.
   *
   * @throws UnknownError if the events may have been appended: repeat the call with the same id.
   * After any other error, also the `Refusal` of `decide`, nothing was appended.
   */
  async execute(
    id: string,
    stream: string,
    command: Command,
  ): Promise<Executed<State> & { readonly state: State }> {
    const executed = await this.executeAll(id, [[stream, command]]);
    return { ...executed, state: executed.states.get(stream) as State };
  }

  /** As {@link execute}, for commands on several streams, in their order: all happen, or none. */
  async executeAll(id: string, commands: Commands<Command>): Promise<Executed<State>> {
    const backoff = new Backoff(2, 200, this.transport.timeoutMs);
    for (;;) {
      try {
        return await this.#tryOnce(`command:${id}`, commands);
      } catch (error) {
        if (!isRace(error) || !(await backoff.wait())) throw error;
      }
    }
  }

  /** Takes a snapshot of a stream now, if it has events. */
  async snapshot(stream: string): Promise<void> {
    if (!this.#snapshots) throw new TypeError("the repository has no option `snapshots`");
    const progress = await this.#load(stream);
    if (progress.version > 0) await this.#snapshots.keep(stream, progress);
  }

  /** Deletes the snapshot of a stream, which is always safe. */
  async discardSnapshot(stream: string): Promise<void> {
    await this.transport.request("DELETE", snapshotPath(stream));
  }

  async #tryOnce(tag: string, commands: Commands<Command>): Promise<Executed<State>> {
    const streams = await this.#loadAll(commands);
    // After the load: a state that has the command's events must not decide on it again.
    const before = await this.#tagged(tag);
    const other = before.find(({ stream }) => !streams.has(stream));
    if (other) {
      const message = `the id of the command was used for the stream \`${other.stream}\``;
      throw new DeciderError("id_taken", message);
    }
    const last = before.at(-1);
    if (last) return executed(await this.#loadAll(commands), last.position, true);
    const events: wire.NewEvent[] = [];
    for (const [stream, command] of commands) {
      const progress = streams.get(stream) as Progress<State>;
      const decided = this.#rules.decide(stream, progress.state, command);
      progress.state = this.#rules.apply(progress.state, decided);
      for (const event of decided) {
        events.push({
          ...event,
          id: `${tag}:${events.length}`,
          tags: [...(event.tags ?? []), tag],
        });
      }
    }
    if (events.length === 0) {
      const positions = [...streams.values()].map(({ position }) => position);
      return executed(streams, Math.max(0, ...positions), false);
    }
    const checks = [...streams].map(([stream, { version }]) => ({ stream, expect: version }));
    const { position, repeated = false } = await this.events.append(events, { checks });
    // If its events were cut, only the store knows that the state had them already.
    const present = repeated ? await this.#loadAll(commands).catch(() => streams) : streams;
    return executed(present, position, repeated);
  }

  /** The index finds the events of a tag, so an empty page is the end, also at a busy node. */
  async #tagged(tag: string): Promise<wire.StoredEvent[]> {
    const found: wire.StoredEvent[] = [];
    for (let after = 0; ;) {
      const { events, next } = await this.events.page({ tags: [tag], after });
      if (events.length === 0) return found;
      found.push(...events);
      after = next;
    }
  }

  async #loadAll(commands: Commands<Command>): Promise<Map<string, Progress<State>>> {
    const streams = new Map<string, Progress<State>>();
    for (const [stream] of commands) {
      if (!streams.has(stream)) streams.set(stream, await this.#load(stream));
    }
    return streams;
  }

  async #load(stream: string, asOf?: AsOf): Promise<Progress<State>> {
    const includes = bound(asOf);
    const restored = await this.#snapshots?.restore(stream);
    let progress = restored && includes(restored) ? restored : this.#empty();
    for (let page; (page = await this.#page(stream, progress.version + 1));) {
      if (progress.version > 0 && page.stream.first !== progress.first) {
        // The stream was cut meanwhile.
        progress = this.#empty();
        continue;
      }
      progress.first = page.stream.first;
      for (const event of page.events) {
        if (!includes({ ...event, atMs: event.at_ms })) return progress;
        this.#apply(progress, event);
      }
      if (!page.next) break;
    }
    if (!asOf) await this.#snapshots?.keepIfDue(stream, progress);
    return progress;
  }

  async #page(stream: string, from: number): Promise<wire.StreamPage | undefined> {
    const query = { from, limit: PAGE, upcast: upcastText(this.#rules.decider.schemas) };
    try {
      return await this.transport.request("GET", `/v1/streams/${escape(stream)}`, { query });
    } catch (error) {
      if (error instanceof ProblemError && error.code === "no_such_stream") return undefined;
      throw error;
    }
  }

  #apply(progress: Progress<State>, event: wire.StoredEvent): void {
    for (const [subject, data] of Object.entries(event.personal ?? {})) {
      if (data !== null) progress.subjects.add(subject);
    }
    if (progress.version === 0) progress.sinceMs = event.at_ms;
    Object.assign(progress, {
      version: event.version,
      position: event.position,
      atMs: event.at_ms,
    });
    progress.eventsRead += 1;
    progress.state = this.#rules.read(progress.state, event);
  }

  #empty(): Progress<State> {
    const counts = { first: 0, version: 0, position: 0, atMs: 0, sinceMs: 0, eventsRead: 0 };
    return { state: this.#rules.decider.initial(), ...counts, subjects: new Set() };
  }
}

type Moment = Pick<Progress<unknown>, "version" | "position" | "atMs">;

/** Tells whether an event belongs to the state as of that moment. */
function bound(asOf: AsOf | undefined): (event: Moment) => boolean {
  if (!asOf) return () => true;
  const { version, position, time } = asOf as Partial<Record<string, Date | number>>;
  const given = [version, position, time].filter((one) => one !== undefined).map(Number);
  const [last = NaN] = given;
  if (given.length !== 1 || Number.isNaN(last)) {
    throw new TypeError("a past state needs one of `version`, `position` and a valid `time`");
  }
  const field = version !== undefined ? "version" : position !== undefined ? "position" : "atMs";
  return (event) => event[field] <= last;
}

function executed<State>(
  streams: Map<string, Progress<State>>,
  position: number,
  repeated: boolean,
): Executed<State> {
  const states = new Map([...streams].map(([stream, { state }]) => [stream, state]));
  return { states, position, repeated };
}

/** Whether another append came between. A stream that is closed stays so. */
function isRace(error: unknown): boolean {
  if (!(error instanceof ProblemError) || error.code !== "events_conflict") return false;
  return !error.problem.failed_checks?.some(({ stream }) => stream?.closed);
}
