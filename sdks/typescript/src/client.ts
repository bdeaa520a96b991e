/** The client of a node. */

import { type AuditOptions, entries } from "./client/audit.js";
import { type Snapshot, type SnapshotOptions, runSnapshot } from "./blocks/cut.js";
import type { ConnectionOf, Pool } from "./database.js";
import { Events } from "./events/events.js";
import { type EraseRequest, type Erasure, erase } from "./client/erase.js";
import { Flows } from "./client/flows.js";
import type { AnyHeaders } from "./joining/headers.js";
import { type Prepared, runCalled } from "./joining/join.js";
import { refuseEmptying } from "./json.js";
import { warnOfUnknownOptions } from "./fields/keywords.js";
import { type RunFilter, listRuns } from "./client/list.js";
import { type Lease, type LockOptions, acquire, isHeld } from "./client/lock.js";
import { type Outbox, type OutboxOptions, recordOutbox, runOutbox } from "./blocks/outbox.js";
import {
  type Committed,
  type Finished,
  type Outcome,
  orThrow,
  pathOf,
  poll,
} from "./client/outcome.js";
import type { DatabaseHandle } from "./outbox-table/databases.js";
import { WithCommit } from "./outbox-table/with-commit.js";
import {
  type RunOptions,
  type SubmitOptions,
  decisionMs,
  exactBranch,
  exactRequest,
  submit,
} from "./request.js";
import { RunHandle, type RunResult, StartedRun, sendSignal, withTypes } from "./sagas/handle.js";
import type { AnySaga } from "./sagas/saga.js";
import { type SagaRun, startInCode, refuseInsideBlock } from "./sagas/start.js";
import type { Joinable, Joined } from "./session/joinable.js";
import {
  type DefinitionOptions,
  DefinitionStrings,
  type Templated,
  type TransactionRequest,
} from "./fields/strings.js";
import { testMode } from "./blocks/test-mode.js";
import {
  type CalledTransaction,
  type StartsSagas,
  type Transaction,
  type TransactionOptions,
  runTransaction,
} from "./blocks/transaction.js";
import { type ClientOptions, Transport, escape } from "./link/transport.js";
import { parentHeader } from "./parent.js";
import { type RetryOptions, runTries } from "./blocks/tries.js";
import { type Started, started } from "./client/waiting.js";
import type * as wire from "./wire.js";
import { Worker, type WorkerOptions } from "./workers/worker.js";

/** The settings of a saga's run. */
export interface SagaOptions extends RunOptions {
  /**
   * How long the saga may take before its outcome counts as unknown. Default 30000, and no limit
   * for a saga in workers.
   */
  waitMs?: number;
}

function transportOfEnvironment(options: ClientOptions): Transport {
  const { HANDFAST_SERVER, HANDFAST_TOKEN, HANDFAST_TOKEN_FILE } = process.env;
  const hasToken = (options.token ?? options.tokenFile) !== undefined;
  const token = !hasToken && { token: HANDFAST_TOKEN, tokenFile: HANDFAST_TOKEN_FILE || undefined };
  return new Transport(HANDFAST_SERVER || "http://127.0.0.1:7400", { ...options, ...token });
}

/**
 * A client of a node. It connects when it is first used, and needs no closing.
 *
 * The methods that run a transaction return only if it has committed. They throw `AbortedError` if
 * it has aborted, `UnknownError` if that is not known, and `HandfastError` if it did not start.
 */
export class Handfast {
  /** Sends any request of the HTTP API, with the client's addresses, token and retries. */
  readonly transport: Transport;
  /** The node's event store. */
  readonly events: Events;
  /** The flows that the node follows. */
  readonly flows: Flows;

  /**
   * @param urls The addresses of a node and its standbys, as a list or with commas between them.
   * Default: `HANDFAST_SERVER`, else `http://127.0.0.1:7400`. Only then does the token default to
   * `HANDFAST_TOKEN_FILE` or `HANDFAST_TOKEN`.
   * @throws TypeError if an address or option cannot be used.
   */
  constructor(urls?: string | readonly string[], options: ClientOptions = {}) {
    warnOfUnknownOptions("Handfast", options);
    this.transport =
      urls === undefined ? transportOfEnvironment(options) : new Transport(urls, options);
    this.events = new Events(this.transport);
    this.flows = new Flows(this.transport);
  }

  /** Runs a whole transaction. The same gid with the same content is the same transaction. */
  async run(request: TransactionRequest, options: RunOptions = {}): Promise<Committed> {
    return orThrow(await this.submit(request, options));
  }

  /** As {@link run}, but returns any outcome. Use it with `wait: "none"` and `hold`. */
  async submit(request: TransactionRequest, options: RunOptions = {}): Promise<Outcome> {
    warnOfUnknownOptions("run", options);
    const body = exactRequest(request, this.transport.strings);
    const all = { ...options, ownMs: decisionMs(body) };
    return submit(this.transport, "/v1/transactions", body, all);
  }

  /**
   * Runs a block as one transaction. If the block throws, the transaction aborts, and the error is
   * thrown on. If the gid has been used, the block does not run: the result is that of the first
   * run. Without a gid, a new one is made.
   */
  transaction<T>(
    gid: string | undefined,
    block: (tx: Transaction & StartsSagas) => T | Promise<T>,
    options: TransactionOptions = {},
  ): Promise<Finished<T>> {
    return runTransaction(this.transport, gid, block, options);
  }

  /**
   * As {@link transaction}, but runs the block again after a retryable abort, such as a deadlock,
   * as `GID:try2` and so on. At most one try commits, whatever the number of callers.
   */
  async retry<T>(
    gid: string,
    block: (tx: Transaction & StartsSagas) => T | Promise<T>,
    options: RetryOptions = {},
  ): Promise<Finished<T>> {
    warnOfUnknownOptions("retry", options);
    return runTries(this.transport, gid, block, options);
  }

  /**
   * Runs a block in the transaction of the service that has sent a request with these headers, and
   * prepares its work. Respond only afterwards, and with the `headers` of the result.
   *
   * @throws JoinRefused if the call has no valid ticket, is repeated, or comes too late.
   */
  async join<T>(
    headers: AnyHeaders,
    block: (tx: CalledTransaction & StartsSagas) => T | Promise<T>,
    options: RunOptions = {},
  ): Promise<Prepared<T>> {
    return runCalled(this.transport, headers, block, options);
  }

  /**
   * Runs a block in which your own connections read one consistent cut of these resources. Its end
   * returns the connections, and releases the cut.
   *
   * @throws ProblemError with the code `no_snapshot` if a branch is in doubt at one of them.
   */
  async snapshot<T>(
    resources: readonly string[],
    block: (cut: Snapshot) => T | Promise<T>,
    options: SnapshotOptions = {},
  ): Promise<T> {
    return runSnapshot(this.transport, resources, block, options);
  }

  /**
   * Runs `work` in a local transaction, and has the node send messages if and only if that commits.
   * The database needs the barrier's table. Errors and used gids are as for {@link transaction}.
   */
  outbox<P extends Pool, T>(
    gid: string | undefined,
    pool: P,
    options: OutboxOptions,
    work: (db: ConnectionOf<P>, outbox: Outbox & StartsSagas) => T | Promise<T>,
  ): Promise<Finished<T>>;
  /** The same with an ORM. `db` is what `join` of a transaction returns for it. */
  outbox<P extends Joinable, T>(
    gid: string | undefined,
    orm: P,
    options: OutboxOptions,
    work: (db: Joined<P>, outbox: Outbox & StartsSagas) => T | Promise<T>,
  ): Promise<Finished<T>>;
  async outbox<P extends Joinable, T>(
    gid: string | undefined,
    pool: P,
    options: OutboxOptions,
    work: (db: Joined<P>, outbox: Outbox & StartsSagas) => T | Promise<T>,
  ): Promise<Finished<T>> {
    warnOfUnknownOptions("outbox", options);
    const run = testMode.recorder ? recordOutbox : runOutbox;
    return run(this.transport, gid, pool, options, work);
  }

  /**
   * Starts sagas, signals, cancels and delivers if and only if the open transaction of `db`
   * commits. It only inserts into the table `handfast_outbox`, so it works while the node is down.
   *
   * @throws TypeError if `db` is of no supported driver or ORM.
   */
  withCommit(db: DatabaseHandle): WithCommit {
    return new WithCommit(this.transport, db);
  }

  /** Stores a saga's definition. Storing the same one again changes nothing. */
  async defineSaga(
    given: Templated<wire.SagaDefinition>,
    { reason, literalStrings = this.transport.hasLiteralDefinitions }: DefinitionOptions = {},
  ): Promise<wire.Saga> {
    const definition = new DefinitionStrings(literalStrings).saga(given);
    const body = { ...definition, branches: definition.branches.map(exactBranch) };
    return this.transport.request("PUT", `/v1/sagas/${escape(definition.name)}`, { body, reason });
  }

  /** The commands that operators have given, the newest first. It reads a page at a time. */
  audit(options: AuditOptions = {}): AsyncGenerator<wire.AuditEntry, void> {
    return entries(this.transport, options);
  }

  /**
   * Deletes all versions of a saga. Its runs go on, and its versions are not used again.
   *
   * @throws UnknownError if it may be deleted.
   */
  async deleteSaga(name: string): Promise<void> {
    // A second attempt could delete a version that somebody has applied in between.
    await this.transport.request("DELETE", `/v1/sagas/${escape(name)}`, { once: true });
  }

  /** Runs a saga in code, with the version that it has here. */
  saga<S, Outputs = unknown>(
    saga: AnySaga<S, Outputs>,
    run: SagaRun<S>,
    options?: SagaOptions,
  ): Promise<RunResult<Outputs>>;
  /** Runs a stored saga. The same gid with the same input is the same transaction. */
  saga(name: string, run?: wire.RunSaga, options?: SagaOptions): Promise<Committed>;
  async saga(
    saga: string | AnySaga,
    run: wire.RunSaga = {},
    options: SagaOptions = {},
  ): Promise<Committed> {
    warnOfUnknownOptions("saga", options);
    const limited = { ...options, ownMs: options.waitMs ?? 30_000 };
    if (typeof saga === "string" || !saga.declaration.isInWorkers) {
      return orThrow(await this.#runSaga(saga, run, limited));
    }
    const isUnlimited = options.waitMs === undefined && run.wait !== "none";
    const seen = await this.#runSaga(saga, run, { ...limited, isUnlimited });
    return withTypes(orThrow(seen), saga.declaration);
  }

  /** As {@link run}, but returns as soon as the node has the run. {@link wait} gives its outcome. */
  async start(request: TransactionRequest, options: RunOptions = {}): Promise<Started> {
    return started(await this.submit({ ...request, wait: "none" }, options));
  }

  /** As {@link start}, for a saga in code, with the version that it has here. */
  startSaga<S, Outputs = unknown>(
    saga: AnySaga<S, Outputs>,
    run: SagaRun<S>,
    options?: RunOptions,
  ): Promise<StartedRun<Outputs>>;
  /** As {@link start}, for a stored saga. */
  startSaga(name: string, run?: wire.RunSaga, options?: RunOptions): Promise<StartedRun>;
  async startSaga(
    saga: string | AnySaga,
    run: wire.RunSaga = {},
    options: RunOptions = {},
  ): Promise<StartedRun> {
    warnOfUnknownOptions("startSaga", options);
    const seen = await this.#runSaga(saga, { ...run, wait: "none" }, { ...options, ownMs: 0 });
    return new StartedRun(this.transport, saga, started(seen).transaction);
  }

  /** A run of a saga by its gid, in any process. Nothing is sent until it is used. */
  getRun<Outputs = unknown>(
    saga: AnySaga<unknown, Outputs> | string,
    gid: string,
  ): RunHandle<Outputs> {
    return new RunHandle(this.transport, saga, gid);
  }

  /**
   * The runs and other transactions that match, the newest first. It reads a page at a time.
   *
   * @throws HandfastError after the last one, if a node of the cluster could not be asked.
   */
  listRuns(filter: RunFilter = {}): AsyncGenerator<wire.TransactionLine, void> {
    return listRuns(this.transport, filter);
  }

  /**
   * Erases the data of a finished run, or of all that have the labels. They keep their gid and
   * outcome. It needs the role `operate`, and is safe to repeat.
   *
   * @throws UnknownError if data may be left, and ProblemError for an unknown gid.
   */
  erase(request: EraseRequest): Promise<Erasure> {
    return erase(this.transport, request);
  }

  /**
   * A worker for the functions of these sagas. Call its `run` or `start`.
   *
   * @throws TypeError if it cannot run one of them.
   */
  worker(sagas: AnySaga | readonly AnySaga[], options: WorkerOptions = {}): Worker {
    return new Worker(this.transport, [sagas].flat(), options);
  }

  /**
   * Sends a signal, whose `data` becomes the output of its wait. A signal that comes early is kept,
   * and a repeated one counts once. One that the wait does not `accept` is `ignored`.
   *
   * @throws TooLateError if the run no longer waits for it.
   */
  async signal(gid: string, name: string, data?: unknown): Promise<wire.Receipt> {
    return sendSignal(this.transport, gid, name, data);
  }

  /** Reports the result of a step that has answered 202. Repeats and errors are as for a signal. */
  async reply(gid: string, reply: wire.SendReply): Promise<wire.Receipt> {
    refuseEmptying(reply, "reply");
    return this.transport.request("POST", `${pathOf(gid)}:reply`, { body: reply });
  }

  /**
   * Cancels a delayed delivery. It is safe to repeat.
   *
   * @throws TooLateError if the delivery may have left.
   */
  async cancel(gid: string, branch: string): Promise<wire.Receipt> {
    return this.transport.request("POST", `${pathOf(gid)}:cancel`, { body: { branch } });
  }

  /** The state of a transaction, with its branches and timeline. */
  async get(gid: string): Promise<wire.Transaction> {
    return this.transport.request("GET", pathOf(gid));
  }

  /**
   * Waits for a transaction's outcome, also while the node is away. After `timeoutMs`, it is unknown.
   * After an operator's restart, or if {@link retry} has made further tries, the outcome is that of
   * the newest try.
   *
   * @throws ProblemError with the code `no_such_transaction` if the node does not know the gid.
   */
  async wait(
    gid: string,
    options: { timeoutMs?: number; signal?: AbortSignal } = {},
  ): Promise<Outcome> {
    return poll(this.transport, gid, { ...options, followsTries: true });
  }

  /**
   * Takes a lock. After any error, the caller does not hold it.
   *
   * @throws ProblemError with the code `lock_held` if others still hold it after `waitMs`.
   */
  async lock(name: string, options: LockOptions = {}): Promise<Lease> {
    return acquire(this.transport, name, options);
  }

  /** As {@link lock}, but does not wait by default, and returns `undefined` if others hold it. */
  async tryLock(name: string, options: LockOptions = {}): Promise<Lease | undefined> {
    try {
      return await this.lock(name, { ...options, waitMs: options.waitMs ?? 0 });
    } catch (error) {
      if (isHeld(error)) return undefined;
      throw error;
    }
  }

  /**
   * Runs `work` under a lock, and releases it. `work` should stop when `lease.signal` aborts.
   *
   * @throws LeaseLostError if the lock was lost before `work` returned.
   */
  async withLock<T>(
    name: string,
    options: LockOptions,
    work: (lease: Lease) => T | Promise<T>,
  ): Promise<T> {
    const lease = await this.lock(name, options);
    let value: T;
    try {
      value = await work(lease);
    } finally {
      await lease.release();
    }
    lease.signal.throwIfAborted();
    return value;
  }

  #runSaga(saga: string | AnySaga, given: wire.RunSaga, options: SubmitOptions): Promise<Outcome> {
    const { transport } = this;
    refuseInsideBlock(typeof saga === "string" ? saga : saga.declaration.name);
    const declared = typeof saga === "string" ? undefined : saga.declaration;
    const headers = { ...declared?.headers, ...parentHeader() };
    const all = { ...options, headers, direct: declared?.isInWorkers };
    const send = (name: string, run: wire.RunSaga) => {
      const path = `/v1/sagas/${escape(name)}:run`;
      const body = exactRequest(run, transport.strings);
      const recorded = run.wait === "none" && testMode.recorder?.start(name, body);
      return recorded ? Promise.resolve(recorded) : submit(transport, path, body, all);
    };
    if (typeof saga === "string") return send(saga, given);
    return startInCode(transport, saga, given, send, options);
  }
}
