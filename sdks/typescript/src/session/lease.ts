/** Gids and statements from the node, with which blocks begin without a request. */

import type { Transport } from "../transport.js";
import type * as wire from "../wire.js";
import { Reports } from "./lease-reports.js";
import type { Statements } from "./quick-begin.js";

/** The node's default, and the range that a lease can have. */
const DEADLINE_MS = 60_000;
const [DEADLINE_MS_LEAST, DEADLINE_MS_MOST] = [4000, 3_600_000];
/** A lease costs the node more than one open transaction, so rare blocks take none. */
const RECENT_MS = 10_000;
const PAUSE_MS = 5000;
/** A resource that the node no longer has must not spoil the requests for ever. */
const REMEMBERED_MS = 60_000;
const RESOURCES_MAX = 26;
const DEADLINES_MAX = 16;
const LEASES = "/v1/session-leases";
const KEYS = ["number", "deadline", "first", "index", "second"] as const;
const PLACEHOLDER = new RegExp(String.raw`\{\{(${KEYS.join("|")})\}\}`);

/** The value of each placeholder. */
export type Values = Record<(typeof KEYS)[number], string>;

function compileText(text: string): (values: Values) => string {
  const parts = text.split(PLACEHOLDER);
  // A key from `split` would be looked up by its text at each use.
  const keys = parts.map((part) => KEYS.find((key) => key === part));
  return (values) => {
    let all = parts[0] as string;
    for (let at = 1; at < parts.length; at += 2)
      all += values[keys[at] as keyof Values] + parts[at + 1];
    return all;
  };
}

function compile(statements: string[] = []): (values: Values) => string[] {
  const all = statements.map(compileText);
  return (values) => all.map((fill) => fill(values));
}

/** The statements of a lease at one resource. */
export interface Template {
  letter: string;
  database: string;
  session(values: Values): Statements;
  /** Absent unless the resource has `may_decide`. */
  decide: ((values: Values) => string[]) | undefined;
}

function templateOf({ letter, session, decide, quick_begin }: wire.SessionTemplate): Template {
  const { database, close } = session;
  const id = compileText(session.id);
  const [begin, prepare] = [compile(session.begin), compile(session.prepare)];
  const [commit, rollback] = [compile(session.commit), compile(session.rollback)];
  const reset = compile(session.reset);
  const [quick, isReady] = [compile(quick_begin), new WeakMap<object, boolean>()];
  return {
    letter,
    database,
    session: (values) => ({
      id: id(values),
      database,
      close,
      begin: begin(values),
      prepare: prepare(values),
      commit: commit(values),
      rollback: rollback(values),
      reset: reset(values),
      quick: quick_begin?.length ? { begin: quick(values), isReady } : undefined,
    }),
    decide: decide?.length ? compile(decide) : undefined,
  };
}

/** What one block gets of a lease. */
export interface LeasedName {
  lease: SessionLease;
  number: number;
  /** In ms after the lease's arrival. */
  deadline: number;
}

/** One lease. It is made as soon as the response arrives. */
export class SessionLease {
  readonly gidPrefix: string;
  readonly secret: string;
  readonly templates: ReadonlyMap<string, Template>;
  readonly reports: Reports;
  readonly #arrival = performance.now();
  /** The monotonic clock stands still while the machine sleeps. */
  readonly #wallArrival = Date.now();
  readonly #given: wire.SessionLease;
  #next: number;

  constructor(
    transport: Transport,
    given: wire.SessionLease,
    /** The node may have left some of them out. */
    readonly asked: ReadonlySet<string>,
    readonly authorization: string | undefined,
  ) {
    [this.gidPrefix, this.secret] = [given.gid_prefix, given.secret];
    [this.#given, this.#next] = [given, given.first_number];
    const sessions = Object.entries(given.sessions);
    this.templates = new Map(sessions.map(([resource, one]) => [resource, templateOf(one)]));
    this.reports = new Reports(transport, given);
  }

  /** The next name, if the lease is still usable. */
  next(): LeasedName | undefined {
    const { usable_ms, deadline_ms, last_number } = this.#given;
    const [ageMs, wallAgeMs] = [performance.now() - this.#arrival, Date.now() - this.#wallArrival];
    const isUsable = Math.max(ageMs, Math.abs(wallAgeMs)) < usable_ms && this.#next <= last_number;
    if (!isUsable) return undefined;
    return { lease: this, number: this.#next++, deadline: Math.floor(ageMs) + deadline_ms };
  }
}

/** The blocks that have one deadline. */
interface Demand {
  lastSessionAt: number;
  lease: SessionLease | undefined;
  isAsking: boolean;
}

const ofTransport = new WeakMap<Transport, SessionLeases>();

/** The leases of one client, and what it needs to know to ask for the next. */
export class SessionLeases {
  /** When a block has last joined each resource. */
  readonly #joinedAt = new Map<string, number>();
  readonly #demands = new Map<number, Demand>();
  #pausedUntil = 0;

  private constructor(private readonly transport: Transport) {}

  static of(transport: Transport): SessionLeases {
    const found = ofTransport.get(transport);
    if (found) return found;
    const leases = new SessionLeases(transport);
    ofTransport.set(transport, leases);
    return leases;
  }

  /** Notes that a block has got a session. */
  noteSession(resource: string, deadlineMs = DEADLINE_MS): void {
    const isInRange = deadlineMs >= DEADLINE_MS_LEAST && deadlineMs <= DEADLINE_MS_MOST;
    if (!isInRange) return;
    const demand = this.#demands.get(deadlineMs) ?? this.#addDemand(deadlineMs);
    demand.lastSessionAt = performance.now();
    if (!this.#joinedAt.has(resource) && this.#remembered().length === RESOURCES_MAX) return;
    this.#joinedAt.set(resource, demand.lastSessionAt);
    if (!demand.lease?.asked.has(resource)) demand.lease = undefined;
  }

  /** A name for a block that will join `named`, unless it must open at the node. Never throws. */
  async take(named: string[], deadlineMs = DEADLINE_MS): Promise<LeasedName | undefined> {
    const demand = this.#demands.get(deadlineMs);
    if (!demand) return undefined;
    const { authorization } = this.transport.authorization();
    const { lease } = demand;
    const fits =
      lease && lease.authorization === authorization && named.every((one) => lease.asked.has(one));
    const name = (fits && lease.next()) || (await this.#ask(demand, named, deadlineMs))?.next();
    return named.every((one) => name?.lease.templates.has(one)) ? name : undefined;
  }

  /** After a failure, blocks open at the node for a while. */
  drop(lease?: SessionLease): void {
    this.#pausedUntil = performance.now() + PAUSE_MS;
    for (const demand of this.#demands.values()) {
      if (demand.lease === lease) demand.lease = undefined;
    }
  }

  async #ask(
    demand: Demand,
    named: string[],
    deadlineMs: number,
  ): Promise<SessionLease | undefined> {
    const [{ transport }, now] = [this, performance.now()];
    const isWanted = now - demand.lastSessionAt < RECENT_MS && now >= this.#pausedUntil;
    if (!isWanted || demand.isAsking) return undefined;
    const asked = new Set([...this.#remembered(), ...named]);
    if (asked.size > RESOURCES_MAX) return undefined;
    const { authorization } = transport.authorization();
    const body: wire.TakeSessionLease = { resources: [...asked], deadline_ms: deadlineMs };
    demand.isAsking = true;
    try {
      const options = { body, once: true, timeoutMs: 0, direct: true };
      const given = await transport.request<wire.SessionLease>("POST", LEASES, options);
      return (demand.lease = new SessionLease(transport, given, asked, authorization));
    } catch {
      this.drop(demand.lease);
      return undefined;
    } finally {
      demand.isAsking = false;
    }
  }

  #remembered(): string[] {
    for (const [resource, at] of this.#joinedAt) {
      if (performance.now() - at > REMEMBERED_MS) this.#joinedAt.delete(resource);
    }
    return [...this.#joinedAt.keys()];
  }

  #addDemand(deadlineMs: number): Demand {
    if (this.#demands.size === DEADLINES_MAX) {
      const [idlest] = [...this.#demands].reduce((one, other) =>
        one[1].lastSessionAt <= other[1].lastSessionAt ? one : other,
      );
      this.#demands.delete(idlest);
    }
    const demand = { lastSessionAt: 0, lease: undefined, isAsking: false };
    this.#demands.set(deadlineMs, demand);
    return demand;
  }
}
