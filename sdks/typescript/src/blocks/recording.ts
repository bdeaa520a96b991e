/** The test mode: blocks run locally, and their deliveries and starts are only recorded. */

import { type Connection, requireTransaction } from "../database.js";
import { AbortedError, UnknownError, isConflict } from "../errors.js";
import { parseJson, stringifyJson } from "../json.js";
import { Open } from "./open.js";
import { Committed, type Finished, type Outcome } from "../client/outcome.js";
import type { Borrowed } from "../session/borrowed.js";
import type { Session } from "../session/session.js";
import type { TransactionRequest } from "../fields/strings.js";
import { needsNode, testMode } from "./test-mode.js";
import type { Transport } from "../link/transport.js";
import type * as wire from "../wire.js";

const START = "START /";
const ESCAPED_BRACES = /\{\{'(\{\{?)'\}\}/g;

/** A call or message that the node would have sent. */
export interface RecordedDelivery {
  readonly name: string;
  readonly resource: string;
  /** A call's method and path. */
  readonly call?: string;
  /** A message's type. */
  readonly type?: string;
  /** A call's body, or a message's data. */
  readonly data?: unknown;
}

/** A run that the node would have started. */
export interface RecordedStart {
  readonly saga: string;
  readonly version?: number;
  readonly gid: string;
  readonly input?: unknown;
  readonly labels?: Record<string, string>;
}

/** The results of {@link recording}. The lists stay after `stop`. */
export interface Recording extends Disposable {
  readonly delivered: RecordedDelivery[];
  readonly started: RecordedStart[];
  /** Gives each step or wait of this name its output. */
  respond(step: string, output: unknown): void;
  /** Lets the clients use their nodes again. */
  stop(): void;
}

/** Until it is stopped, no client in this process uses a node. */
export function recording(): Recording {
  if (testMode.recorder) {
    throw new TypeError("a recording is on already: stop it first, and run such tests one by one");
  }
  testMode.recorder = new Recorder();
  return testMode.recorder;
}

function copyOf<T>(value: T): T {
  return parseJson(stringifyJson(value)) as T;
}

/** Takes the node's place for blocks and starts. */
export class Recorder implements Recording {
  readonly delivered: RecordedDelivery[] = [];
  readonly started: RecordedStart[] = [];
  /** The JSON of each step's output. */
  readonly outputs = new Map<string, string>();
  /** The outcome of each block that has begun, by its gid. */
  readonly outcomes = new Map<string, Promise<Outcome>>();

  respond(step: string, output: unknown): void {
    this.outputs.set(step, stringifyJson(output));
  }

  stop(): void {
    if (testMode.recorder === this) testMode.recorder = undefined;
  }

  [Symbol.dispose](): void {
    this.stop();
  }

  open(transport: Transport, request: TransactionRequest): Open {
    return new RecordedBlock(this, transport, request);
  }

  start(
    saga: string,
    { gid = crypto.randomUUID(), version, input, labels }: wire.RunSaga,
  ): Outcome {
    // A gid with a template stands for another one in each transaction.
    const isRepeated = !gid.includes("{{") && this.started.some((one) => one.gid === gid);
    if (!isRepeated) this.started.push(copyOf({ saga, version, gid, input, labels }));
    const transaction: wire.Transaction = { gid, outcome: "unknown", state: "preparing" };
    return new UnknownError("its start is only recorded", { gid, transaction });
  }

  deliver(sent: wire.Branch): void {
    const branch = parseJson(stringifyJson(sent).replace(ESCAPED_BRACES, "$1")) as wire.Branch;
    const { name, resource = "" } = branch;
    const work: wire.CallObject = typeof branch.do === "object" ? branch.do : { call: branch.do };
    const { call, body, message = branch.message } = work;
    if (call?.startsWith(START)) {
      this.start(call.slice(START.length), body as wire.RunSaga);
    } else {
      const data = message ? message.data : body;
      this.delivered.push(copyOf({ name, resource, call, type: message?.type, data }));
    }
  }
}

/** A block whose sessions commit one after the other. */
class RecordedBlock extends Open {
  override readonly beginLocally = beginLocally;
  readonly #deliveries: wire.Branch[] = [];
  readonly #steps: wire.BranchView[] = [];
  #announce: ((outcome: Outcome) => void) | undefined;

  constructor(
    private readonly recorder: Recorder,
    transport: Transport,
    request: TransactionRequest,
  ) {
    super(transport, request, {});
    this.gid = request.gid ?? crypto.randomUUID();
  }

  override async begin(): Promise<Finished<never> | undefined> {
    const earlier = this.recorder.outcomes.get(this.gid);
    this.isTaken = earlier !== undefined;
    if (earlier) return this.withoutRunning(await earlier);
    this.recorder.outcomes.set(this.gid, new Promise((resolve) => (this.#announce = resolve)));
    return undefined;
  }

  override add(branch: wire.Branch): Promise<unknown> {
    const { name, kind, resource = "" } = branch;
    if (kind === "deliver") {
      this.#deliveries.push(branch);
      return Promise.resolve(null);
    }
    if (kind !== "step" && kind !== "wait")
      return Promise.reject(needsNode(`the branch \`${name}\``));
    const output = this.recorder.outputs.get(name);
    if (output === undefined) {
      const cure = `call \`recorded.respond("${name}", output)\` first`;
      return Promise.reject(needsNode(`the ${kind} \`${name}\``, cure));
    }
    this.#steps.push({ name, resource, id: name, state: "done", output_json: output });
    return Promise.resolve(parseJson(output));
  }

  override joinHeader(): never {
    throw needsNode("`tx.headers()`");
  }

  override async commit(sessions: readonly Session[]): Promise<Outcome> {
    try {
      for (const session of sessions.toReversed()) await session.commit();
    } catch (cause) {
      await Promise.all(sessions.map((session) => session.giveUp()));
      const aborted = await this.abort("a session failed to commit", isConflict(cause));
      return Object.assign(aborted, { cause });
    }
    const { gid } = this;
    const view: wire.Transaction = {
      gid,
      outcome: "committed",
      state: "committed",
      branches: this.#steps,
    };
    this.#end(new Committed(gid, view));
    // The caller adds the block's value to its own object, which a repeat must not overwrite.
    return new Committed(gid, view);
  }

  override abort(message: string, retryable = false): Promise<Outcome> {
    const reason = { code: "caller_abort", message, retryable };
    this.aborted = new AbortedError({
      gid: this.gid,
      outcome: "aborted",
      state: "aborted",
      reason,
    });
    this.#end(this.aborted);
    return Promise.resolve(this.aborted);
  }

  #end(seen: Outcome): void {
    for (const branch of this.#deliveries.splice(0)) {
      if ((branch.when ?? "committed") === seen.outcome) this.recorder.deliver(branch);
    }
    this.#announce?.(seen);
  }
}

/** Begins a savepoint if the test has a transaction on this connection, and else a transaction. */
async function beginLocally(borrowed: Borrowed, level: string | undefined): Promise<wire.Session> {
  const id = `handfast_${crypto.randomUUID().replaceAll("-", "")}`;
  const session = {
    id,
    database: borrowed.shared.driver.dialect,
    begin: [],
    prepare: [],
    close: false,
  };
  if (!(await hasTransaction(borrowed))) {
    await borrowed.begin(["BEGIN"], level);
    return { ...session, commit: ["COMMIT"], rollback: ["ROLLBACK"] };
  }
  await borrowed.send([`SAVEPOINT ${id}`]);
  // The level of the test's transaction cannot be changed, so it passes for the ORM's.
  borrowed.shared.level = level;
  const release = `RELEASE SAVEPOINT ${id}`;
  return { ...session, commit: [release], rollback: [`ROLLBACK TO SAVEPOINT ${id}`, release] };
}

async function hasTransaction({ shared }: Borrowed): Promise<boolean> {
  const unguarded = shared.driver.joined({ run: (_, send) => send(), release: undefined });
  try {
    await requireTransaction(unguarded as Connection, "a savepoint");
    return true;
  } catch (error) {
    if (error instanceof TypeError) return false;
    throw error;
  }
}
