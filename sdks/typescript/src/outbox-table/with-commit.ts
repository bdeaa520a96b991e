/** Requests that take effect if and only if the application's own transaction commits. */

import { currentParent } from "../parent.js";
import { refuseEmptying } from "../json.js";
import type { Transport } from "../link/transport.js";
import { RunHandle } from "../sagas/handle.js";
import type { AnySaga } from "../sagas/saga.js";
import type { Accepted } from "../sagas/schema.js";
import { inputWithDefaults } from "../sagas/start.js";
import { writeData } from "../sagas/values.js";
import { type DatabaseHandle, type Executor, executorOf } from "./databases.js";
import {
  type OutboxDelivery,
  type OutboxStart,
  checkedDelivery,
  checkedName,
  checkedStart,
  shortenedReason,
} from "./requests.js";
import { insertRequest } from "./rows.js";

/**
 * Each method inserts one row into `handfast_outbox`, and must be awaited before the commit. No
 * string is a template. A mistake in the arguments is thrown before the `INSERT`, so the
 * transaction stays usable. `Handfast.withCommit` makes one.
 */
export class WithCommit {
  readonly #transport: Transport;
  readonly #db: Executor;

  constructor(transport: Transport, db: DatabaseHandle) {
    this.#transport = transport;
    this.#db = executorOf(db);
  }

  /**
   * Starts a saga in code, with the version that it has here. The run appears after the commit, so
   * await the handle's `result` only then.
   *
   * @throws ProblemError with the code `bad_input` if a library's schema refuses the input.
   */
  startSaga<S, Outputs = unknown>(
    saga: AnySaga<S, Outputs>,
    run: Omit<OutboxStart, "input" | "version"> & { input: Accepted<S> },
  ): Promise<RunHandle<Outputs>>;
  /** Starts a saga by its name. The node keeps the start until that saga is stored. */
  startSaga(name: string, run?: OutboxStart): Promise<RunHandle>;
  async startSaga(saga: AnySaga | string, run: OutboxStart = {}): Promise<RunHandle> {
    const declared = typeof saga === "string" ? undefined : saga.declaration;
    const name = checkedName("the name of the saga", declared?.name ?? saga);
    const fields = checkedStart(run);
    const version = fields.version ?? declared?.settings.version;
    if (declared && version !== declared.settings.version) {
      throw new TypeError(
        `\`version\` is not that of ${declared.label}: remove it, or give the saga's name`,
      );
    }
    const gid = fields.gid ?? checkedName("`gid`", this.#transport.gidPrefix + crypto.randomUUID());
    const input = typeof saga === "string" ? run.input : await inputWithDefaults(saga, run.input);
    checkInput(input);
    const request = { start: name, ...fields, gid, version, marked_route: declared?.prefix };
    await insertRequest(this.#db, {
      ...request,
      parent: currentParent(),
      input: input ?? undefined,
    });
    return new RunHandle(this.#transport, saga, gid, { mayBeMissing: true });
  }

  /** Sends a signal to a run, as `Handfast.signal` does. */
  async signal(gid: string, name: string, data?: unknown): Promise<void> {
    await insertRequest(this.#db, {
      signal: checkedName("the name of the signal", name),
      gid: checkedName("`gid`", gid),
      data: data === undefined ? undefined : writeData(data, "data"),
    });
  }

  /** Aborts a run, as its handle's `cancel` does, unless that is too late. */
  async cancel(gid: string, options: { reason?: string | undefined } = {}): Promise<void> {
    // The client's own `cancel` takes the name of one delivery in this place.
    if (typeof options !== "object") {
      throw new TypeError("`cancel` takes `{ reason }` after the gid");
    }
    const { reason } = options;
    await insertRequest(this.#db, {
      cancel: checkedName("`gid`", gid),
      reason: reason == null ? undefined : shortenedReason(reason),
    });
  }

  /** Makes a call or sends a message, until that succeeds. */
  async deliver(resource: string, delivery: OutboxDelivery): Promise<void> {
    await insertRequest(this.#db, {
      deliver: checkedName("the name of the resource", resource),
      ...checkedDelivery(resource, delivery),
    });
  }
}

function checkInput(input: unknown): void {
  if (input == null) return;
  if (typeof input !== "object" || Array.isArray(input)) {
    throw new TypeError("`input` must be an object: put the value into one of its fields");
  }
  refuseEmptying(input, "input");
}
