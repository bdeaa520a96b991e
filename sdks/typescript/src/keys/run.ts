/** A run of a request under its key: its begin, its lease, its steps and its end. */

import { createHash, randomUUID } from "node:crypto";
import { hostname } from "node:os";
import { setTimeout as delay } from "node:timers/promises";

import { Backoff, TIMER_MS_MAX } from "../link/backoff.js";
import { ProblemError, UnknownError, messageOf } from "../errors.js";
import { parseJson, refuseEmptying, stringifyJson } from "../json.js";
import { warn } from "../log.js";
import { findRounding } from "../request.js";
import { hasCode, mayPass, persist } from "../link/retry.js";
import { type CallOptions, escape, type Transport } from "../link/transport.js";
import type * as wire from "../wire.js";
import { add } from "./fingerprint.js";

/** How long one request waits at most. Some proxies cut requests after a minute or sooner. */
const WAIT_MS_MAX = 25_000;
/** How long to try to end a run while the node is away. */
const KEEP_TRYING_MS = 600_000;
/** Most begins without a response that are followed up at once. */
const LOST_MAX = 4096;
/** The only field of a recorded result that is kept as JSON text. */
const AS_TEXT = "handfast.json";

/** A request that is running under its idempotency key. */
export interface KeyRun {
  /** From 1. It is higher if an earlier run ended without a response. */
  readonly attempt: number;
  /** Set it to overrule the status: `retry` if nothing has happened, `unknown` if nobody knows. */
  end?: wire.KeyEnd;
  /** A UUID for a call to another service, the same in every run of this request. */
  key(name: string): string;
  /** Does a step, unless an earlier run has recorded its result, which must be JSON. */
  step<T>(name: string, work: (key: string) => T | Promise<T>): Promise<T>;
}

/** Whether the node refuses the request itself, so that repeating it is of no use. */
export function isRefusal(error: unknown): error is ProblemError {
  return error instanceof ProblemError && !mayPass(error) && ![401, 403].includes(error.status);
}

/** The work has run, so an error would leave it unrecorded, and a later run would repeat it. */
function warnOfEmptying(result: unknown, step: string): void {
  try {
    refuseEmptying(result, step);
  } catch (error) {
    warn("HANDFAST_STEP_RESULT", `a step loses a part of its result: ${messageOf(error)}`);
  }
}

function isText(data: unknown): data is Record<typeof AS_TEXT, string> {
  const fields = Object(data) as Record<string, unknown>;
  return typeof fields[AS_TEXT] === "string" && Object.keys(fields).length === 1;
}

/** The node would round a long number, and after an error a later run would repeat the work. */
function recordOf(data: unknown): unknown {
  return findRounding(data) || isText(data) ? { [AS_TEXT]: stringifyJson(data) } : data;
}

function resultOf(data: unknown = null): unknown {
  return isText(data) ? parseJson(data[AS_TEXT]) : data;
}

/** The keys of one service at a node. */
export class Store {
  #lost = 0;

  constructor(
    readonly transport: Transport,
    private readonly scope: string,
    readonly onError: (error: unknown) => void,
  ) {
    escape(scope);
  }

  /** Begins a run, or returns the stored response. Waits while the same request runs. */
  async begin(key: string, begin: wire.BeginKey): Promise<wire.BegunKey> {
    const named = { ...begin, request: randomUUID(), worker: `${hostname()}:${process.pid}` };
    const end = performance.now() + (begin.wait_ms ?? 0);
    for (;;) {
      const ownMs = Math.ceil(Math.min(Math.max(end - performance.now(), 0), WAIT_MS_MAX));
      try {
        const body = { ...named, wait_ms: ownMs || undefined };
        return await this.tell(this.scope, key, "begin", { body, ownMs });
      } catch (error) {
        const isRunning = hasCode(error, "key_running");
        if (isRunning && ownMs === WAIT_MS_MAX) continue;
        // A busy node may have recorded an earlier request of a long wait.
        const isLost =
          error instanceof UnknownError || (error instanceof ProblemError && mayPass(error));
        if (isLost && !isRunning && !begin.look) void this.#followUp(key, named);
        throw error;
      }
    }
  }

  tell<T>(scope: string, key: string, verb: string, options: CallOptions): Promise<T> {
    return this.transport.request(
      "POST",
      `/v1/keys/${escape(scope)}/${escape(key)}:${verb}`,
      options,
    );
  }

  /** Repeats a call in the background while the node is away. It keeps no process alive. */
  async keepTrying(call: () => Promise<unknown>, backoff: Backoff): Promise<void> {
    for (;;) {
      await delay(backoff.pause(), undefined, { ref: false });
      try {
        await call();
        return;
      } catch (error) {
        if (!mayPass(error) || backoff.left() === 0) return this.onError(error);
      }
    }
  }

  /** Ends the run of a lost begin. Otherwise a request that never ran would become unknown. */
  async #followUp(key: string, lost: wire.BeginKey): Promise<void> {
    if (this.#lost === LOST_MAX) return;
    const ask = async (look: boolean): Promise<wire.BegunKey | "busy" | undefined> => {
      const body = { ...lost, wait_ms: undefined, if_unknown: "refuse", look };
      try {
        return await this.tell<wire.BegunKey>(this.scope, key, "begin", { body });
      } catch (error) {
        if (hasCode(error, "key_running")) return "busy";
        if (hasCode(error, "no_such_key", "key_unknown", "key_reused")) return undefined;
        throw error;
      }
    };
    const giveBack = async (): Promise<void> => {
      // The look comes first, so that a begin that never arrived creates no key.
      const run = (await ask(true)) === "busy" ? await ask(false) : undefined;
      if (run === "busy" || run?.state !== "running") return;
      await this.tell(run.scope, key, "complete", { body: { owner: run.owner, end: "retry" } });
    };
    this.#lost += 1;
    await this.keepTrying(giveBack, new Backoff(250, 250, KEEP_TRYING_MS));
    this.#lost -= 1;
  }
}

/** A run, whose lease is renewed until it is finished. */
export class Run implements KeyRun {
  end?: wire.KeyEnd;
  readonly attempt: number;
  readonly #steps = new Set<string>();
  readonly #over = new AbortController();

  constructor(
    private readonly store: Store,
    private readonly name: string,
    private readonly grant: wire.KeyRun,
  ) {
    this.attempt = grant.attempt;
    this.#renew().catch((error: unknown) => this.#over.abort(error));
  }

  key(name: string): string {
    const digest = createHash("sha256");
    for (const text of [this.grant.scope, this.name, name]) add(digest, text);
    const bytes = digest.digest().subarray(0, 16);
    bytes.writeUInt8((bytes.readUInt8(6) & 0x0f) | 0x80, 6);
    bytes.writeUInt8((bytes.readUInt8(8) & 0x3f) | 0x80, 8);
    return bytes.toString("hex").replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
  }

  async step<T>(name: string, work: (key: string) => T | Promise<T>): Promise<T> {
    if (this.#steps.has(name)) throw new Error(`there is already a step \`${name}\``);
    this.#steps.add(name);
    const recorded = this.grant.points?.find((point) => point.name === name);
    if (recorded) return resultOf(recorded.data) as T;
    try {
      this.#over.signal.throwIfAborted();
      const result = (await work(this.key(name))) ?? null;
      // Through JSON, so that the first run gets the same value as a later one.
      const data = parseJson(stringifyJson(result));
      warnOfEmptying(result, name);
      const point = { name, data: recordOf(data) };
      const record = (): Promise<unknown> => this.#tell("checkpoint", { point });
      await persist(record, undefined, new Backoff(50, 5000, this.grant.lease_ms));
      return data as T;
    } catch (error) {
      this.#steps.delete(name);
      throw error;
    }
  }

  /** Ends the run. If the node is away, this goes on trying in the background. */
  async finish(
    end: wire.KeyEnd,
    response?: wire.StoredResponse,
  ): Promise<"stored" | "lost" | "superseded"> {
    const complete = (): Promise<unknown> => this.#tell("complete", { end, response });
    const stop = (): void => this.#over.abort(new Error("the request has ended"));
    try {
      await complete();
      stop();
      return "stored";
    } catch (error) {
      this.store.onError(error);
      if (mayPass(error)) {
        void this.store.keepTrying(complete, new Backoff(250, 30_000, KEEP_TRYING_MS)).then(stop);
        return "lost";
      }
      stop();
      if (hasCode(error, "key_superseded", "key_ended")) return "superseded";
      if (!response || (response.omitted && !response.headers)) return "lost";
      const bare = await this.finish(end, { status: response.status, omitted: true });
      return bare === "superseded" ? bare : "lost";
    }
  }

  #tell(verb: string, fields: object, signal?: AbortSignal): Promise<unknown> {
    const { scope, owner } = this.grant;
    const options = { body: { owner, ...fields }, signal, failFast: false };
    return this.store.tell(scope, this.name, verb, options);
  }

  async #renew(): Promise<never> {
    const [{ signal }, { lease_ms }] = [this.#over, this.grant];
    for (;;) {
      await delay(Math.min(lease_ms / 3, TIMER_MS_MAX), undefined, { signal, ref: false });
      await persist(() => this.#tell("renew", {}, signal), signal);
    }
  }
}
