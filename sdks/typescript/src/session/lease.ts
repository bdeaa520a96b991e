/** Gids and statements from the node, with which blocks begin without a request. */

import type { RunOptions } from "../request.js";
import type { Transport } from "../link/transport.js";
import type * as wire from "../wire.js";
import { Reports } from "./lease-reports.js";
import type { Statements } from "./quick-begin.js";

/** For so long after the node has refused a lease, blocks open at the node. */
const REFUSAL_MS = 5000;
const DEADLINES_MAX = 16;
const LEASES = "/v1/session-leases";
const KEYS = ["number", "deadline", "first", "index", "second"] as const;
const PLACEHOLDER = new RegExp(String.raw`\{\{(${KEYS.join("|")})\}\}`);

/** Fake timers replace `performance.now` and `process.hrtime`, but the node keeps real time. */
const realTimeMs = (): number => process.uptime() * 1000;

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
  /** The resources that it lacks only because of a passing fault. */
  readonly unavailable: readonly string[];
  readonly reports: Reports;
  readonly #arrival = realTimeMs();
  /** The monotonic clock stands still while the machine sleeps. */
  readonly #wallArrival = Date.now();
  readonly #given: wire.SessionLease;
  #next: number;
  #isDropped = false;

  constructor(transport: Transport, given: wire.SessionLease) {
    this.gidPrefix = given.gid_prefix;
    this.secret = given.secret;
    this.unavailable = given.unavailable ?? [];
    this.#given = given;
    this.#next = given.first_number;
    const sessions = Object.entries(given.sessions);
    this.templates = new Map(sessions.map(([resource, one]) => [resource, templateOf(one)]));
    this.reports = new Reports(transport, given);
  }

  get isUsable(): boolean {
    const { usable_ms, last_number } = this.#given;
    const wallAgeMs = Math.abs(Date.now() - this.#wallArrival);
    const ageMs = Math.max(realTimeMs() - this.#arrival, wallAgeMs);
    return !this.#isDropped && ageMs < usable_ms && this.#next <= last_number;
  }

  next(): LeasedName {
    const deadline = Math.floor(realTimeMs() - this.#arrival) + this.#given.deadline_ms;
    return { lease: this, number: this.#next++, deadline };
  }

  /** The next block asks for a new lease. Running blocks keep this one. */
  drop(): void {
    this.#isDropped = true;
  }
}

function readLease(transport: Transport, json: unknown): SessionLease | undefined {
  try {
    return new SessionLease(transport, json as wire.SessionLease);
  } catch {
    return undefined;
  }
}

/** The lease of the blocks that have one deadline. */
interface LeaseSlot {
  lease?: SessionLease;
  /** The running request for the next lease. */
  request?: Promise<LeasedName | undefined>;
}

const ofTransport = new WeakMap<Transport, SessionLeases>();

/** The leases of one client and token. `docs/internals/session-protocol.md` has the procedure. */
export class SessionLeases {
  /** By deadline, the oldest first. */
  readonly #slots = new Map<number, LeaseSlot>();
  #usesLeases = false;
  #refusedUntil = 0;

  private constructor(
    private readonly transport: Transport,
    private readonly authorization: string | undefined,
  ) {}

  static of(transport: Transport): SessionLeases {
    const { authorization } = transport.authorization();
    const found = ofTransport.get(transport);
    if (found && found.authorization === authorization) return found;
    const leases = new SessionLeases(transport, authorization);
    ofTransport.set(transport, leases);
    return leases;
  }

  /** Whether a block must learn from the response to its begin if the node has leases on. */
  needsBegin(deadlineMs: number): boolean {
    return !this.#usesLeases && !this.#isRefused && !this.#slots.get(deadlineMs)?.lease?.isUsable;
  }

  /**
   * A name for a block, or `undefined` if the node refuses leases. It waits for a lease, so that
   * timing does not choose how the block commits.
   *
   * @throws HandfastError if the node is away.
   */
  async take(deadlineMs: number, options: RunOptions): Promise<LeasedName | undefined> {
    const slot = this.#slots.get(deadlineMs) ?? this.#addSlot(deadlineMs);
    for (;;) {
      if (slot.lease?.isUsable) return slot.lease.next();
      if (this.#isRefused) return undefined;
      if (!slot.request) break;
      await slot.request;
    }
    this.#usesLeases = true;
    slot.request = this.#ask(slot, deadlineMs, options).finally(() => (slot.request = undefined));
    return await slot.request;
  }

  get #isRefused(): boolean {
    return realTimeMs() < this.#refusedUntil;
  }

  /** The asker gets the first name whatever the clocks say, so that it never asks twice. */
  async #ask(
    slot: LeaseSlot,
    deadlineMs: number,
    { timeoutMs }: RunOptions,
  ): Promise<LeasedName | undefined> {
    const { transport } = this;
    const body: wire.TakeSessionLease = { resources: [], deadline_ms: deadlineMs };
    const call = await transport.call("POST", LEASES, { body, timeoutMs, direct: true });
    const { status = 503, json } = call.answer ?? {};
    // A lost lease starts no transaction, so this throws a certain failure, as for a GET.
    if (status >= 500) transport.result(call, "GET");
    slot.lease = status < 300 ? readLease(transport, json) : undefined;
    if (slot.lease) return slot.lease.next();
    this.#usesLeases = false;
    this.#refusedUntil = realTimeMs() + REFUSAL_MS;
    return undefined;
  }

  #addSlot(deadlineMs: number): LeaseSlot {
    const [oldest] = this.#slots.keys();
    if (this.#slots.size === DEADLINES_MAX) this.#slots.delete(oldest as number);
    const slot: LeaseSlot = {};
    this.#slots.set(deadlineMs, slot);
    return slot;
  }
}
