/** A run of a saga as its caller sees it: its typed outputs, and what it can be told. */

import { Committed, orThrow, pathOf, poll } from "../client/outcome.js";
import type { Transport } from "../link/transport.js";
import type { Started } from "../client/waiting.js";
import type * as wire from "../wire.js";
import type { Declaration } from "./declaration.js";
import type { AnySaga } from "./saga.js";
import { parse } from "./schema.js";
import { isOmitted, omittedMessage, readOutput, writeData } from "./values.js";

/** A committed run, whose outputs have the types of its saga. */
export type RunResult<Outputs> = {
  output<Name extends keyof Outputs & string>(branch: Name): Outputs[Name];
} & Committed;

/** How long to wait for a run. */
export interface WaitOptions {
  /** After this time the outcome counts as unknown. Default: no limit. */
  timeoutMs?: number;
  /** Stops the waiting, and not the run. */
  signal?: AbortSignal;
}

/** A run, which may be open or have ended. */
export class RunHandle<Outputs = unknown> {
  readonly #transport: Transport;
  readonly #saga: AnySaga | string;
  /** A run that is started through the outbox table appears only when the node has read its row. */
  readonly #mayBeMissing: boolean;

  constructor(
    transport: Transport,
    saga: AnySaga | string,
    readonly gid: string,
    { mayBeMissing = false }: { mayBeMissing?: boolean } = {},
  ) {
    [this.#transport, this.#saga] = [transport, saga];
    this.#mayBeMissing = mayBeMissing;
  }

  /**
   * Waits until the run has committed, also while the node is away.
   *
   * @throws AbortedError if it has aborted, PausedError at a pause, and UnknownError after
   * `timeoutMs`.
   * @throws TypeError if the gid belongs to another saga.
   */
  async result({ timeoutMs = Infinity, signal }: WaitOptions = {}): Promise<RunResult<Outputs>> {
    const saga = this.#saga;
    const name = typeof saga === "string" ? saga : saga.declaration.name;
    const isOther = (run?: wire.Transaction) => !!run && run.saga?.split("@")[0] !== name;
    const seen = await poll(
      this.#transport,
      this.gid,
      { timeoutMs, signal, mayBeMissing: this.#mayBeMissing, followsTries: true },
      ({ outcome, transaction }) => outcome !== "unknown" || isOther(transaction),
    );
    if (isOther(seen.transaction)) throw new TypeError(`${this.gid} is no run of the saga ${name}`);
    return typeof saga === "string" ? orThrow(seen) : withTypes(orThrow(seen), saga.declaration);
  }

  /**
   * Aborts the run: its running functions are cancelled, and its steps undone. It is safe to repeat.
   *
   * @throws ProblemError if the run has committed, or is past its point of no return.
   */
  async cancel(reason?: string): Promise<void> {
    await this.#transport.request("POST", `${pathOf(this.gid)}:abort`, { body: { reason } });
  }

  /** As `Handfast.signal`. */
  signal(name: string, data?: unknown): Promise<wire.Receipt> {
    return sendSignal(this.#transport, this.gid, name, data);
  }
}

/** A run that the node has just accepted, or had already. */
export class StartedRun<Outputs = unknown> extends RunHandle<Outputs> implements Started {
  constructor(
    transport: Transport,
    saga: AnySaga | string,
    readonly transaction: wire.Transaction,
  ) {
    super(transport, saga, transaction.gid);
  }
}

/** See `Handfast.signal`. */
export async function sendSignal(
  transport: Transport,
  gid: string,
  name: string,
  data: unknown,
): Promise<wire.Receipt> {
  const body = { name, data: data === undefined ? undefined : writeData(data, "data") };
  return transport.request("POST", `${pathOf(gid)}:signal`, { body });
}

/** Never returns an output that lacks its declared type. */
class TypedCommitted extends Committed {
  readonly #parsed: ReadonlyMap<string, PromiseSettledResult<unknown>>;

  constructor(run: Committed, parsed: ReadonlyMap<string, PromiseSettledResult<unknown>>) {
    super(run.gid, run.transaction);
    this.#parsed = parsed;
  }

  override output<T = unknown>(branch: string): T {
    const output = super.output(branch);
    const view = this.transaction?.branches?.find(({ name }) => name === branch);
    const isListLost = output === null && (view?.items?.done ?? 0) > 0;
    if (isListLost || isOmitted(output)) throw new RangeError(omittedMessage(branch));
    const parsed = this.#parsed.get(branch);
    if (parsed?.status === "rejected") throw parsed.reason;
    return (parsed ? parsed.value : output) as T;
  }
}

/** Reads the outputs that have a schema. One that does not fit throws only when it is asked for. */
export async function withTypes(run: Committed, saga: Declaration): Promise<Committed> {
  const parsed = new Map<string, PromiseSettledResult<unknown>>();
  for (const { name } of run.transaction?.branches ?? []) {
    const typed = saga.outputs.get(name);
    const output = typed ? run.output(name) : null;
    if (!typed || output === null) continue;
    const [result] = await Promise.allSettled([readOutput(typed, output, name, parse)]);
    parsed.set(name, result);
  }
  return new TypedCommitted(run, parsed);
}
