/** The requests of one run of an open transaction. */

import { AbortedError, ProblemError } from "../errors.js";
import { Member, type Verb, statementsIn } from "./member.js";
import {
  Committed,
  type Finished,
  type Outcome,
  orThrow,
  outcomeOf,
  outputOf,
  pathOf,
  pollBegun,
} from "../client/outcome.js";
import {
  type RunOptions,
  decisionMs,
  exactRequest,
  sendNamed,
  stepMs,
  votesMs,
} from "../request.js";
import { hasCode } from "../link/retry.js";
import type { SessionLease } from "../session/lease.js";
import type { Session } from "../session/session.js";
import type { TransactionRequest } from "../fields/strings.js";
import type { Call, Transport } from "../link/transport.js";
import type * as wire from "../wire.js";

/** How long the node holds back its response to a commit with `ack: applied`. */
const APPLY_MS = 5000;
/** The states of a branch for which a committed transaction does not wait. */
const ENDED: wire.BranchState[] = ["finished", "done", "skipped", "read-only", "refused"];

/** Whether the branch is as far as its caller waits for: a step is done, another one is added. */
function reached(seen: Outcome, { name, kind }: wire.Branch): wire.BranchView | undefined {
  const named = (wanted: string) => seen.transaction?.branches?.find((one) => one.name === wanted);
  const view = named(name);
  // The turn of a step behind a branch that prepares comes after the commit request.
  const isLater = view?.after?.some((other) => (named(other)?.kind ?? "prepare") === "prepare");
  const isPassed = !!view?.skipped || !!view?.refusal;
  const isDone = view?.state === "done" || view?.state === "resolved" || isPassed;
  return (kind !== "step" && kind !== "wait") || isLater || isDone ? view : undefined;
}

/** The node's view from before the commits of these sessions, as it is after them. */
function withFinished(decided: wire.Transaction, names: string[]): wire.Transaction {
  const branches = decided.branches?.map((branch) =>
    names.includes(branch.name) ? { ...branch, state: "finished" as const } : branch,
  );
  const isOver = branches?.every(({ state }) => ENDED.includes(state));
  return { ...decided, branches, state: isOver ? "committed" : decided.state };
}

/** An open transaction that only this run works on. */
export class Open extends Member {
  /** Whether another run had opened the gid before. */
  isTaken = false;
  /** The abort, once the node has confirmed it. */
  aborted: AbortedError | undefined;
  commitsItself = true;
  #owner: string | undefined;
  readonly #given: TransactionRequest;
  /** What {@link begin} has sent; under a lease, only what matters later. */
  #request: wire.BeginTransaction;
  #ticket: string | undefined;
  #sessions = new Map<string, wire.Session>();
  /** Whether the caller may want to read this run's writes in a database. */
  protected hasWrites = false;
  /** The result of {@link offerToLease}, with which {@link begin} goes on. */
  #offer: Call | undefined;

  /** @param lease The client's lease when the block started, even if the block cannot use it. */
  constructor(
    transport: Transport,
    request: TransactionRequest,
    options: RunOptions,
    private readonly lease?: SessionLease,
  ) {
    super(transport, options);
    this.#given = request;
    this.#request = { ack: request.ack, deadline_ms: request.deadline_ms };
  }

  protected get owner(): string {
    return (this.#owner ??= crypto.randomUUID());
  }

  /** Sends the request of {@link begin}. If true, the node has opened nothing: take a lease. */
  async offerToLease(): Promise<boolean> {
    this.#offer = await this.#sendBegin({ "handfast-lease": "accept" });
    return this.#offer.answer?.problem?.code === "take_lease";
  }

  /** Opens the transaction. If another run has, waits for that run, and returns its commit. */
  async begin(): Promise<Finished<never> | undefined> {
    const call = this.#offer ?? (await this.#sendBegin());
    const problem = call.answer?.problem;
    // With `differs`, the gid is not that of another run of this block, and `outcomeOf` throws.
    this.isTaken = problem?.code === "other_content" && !problem.differs?.length;
    const seen = this.isTaken ? await this.poll() : outcomeOf(this.transport, this.gid, call);
    this.#ticket = seen.transaction?.join ?? undefined;
    // The application may print the outcome.
    delete seen.transaction?.join;
    this.#sessions = new Map(Object.entries(seen.transaction?.sessions ?? {}));
    if (!this.isTaken && seen.outcome === "unknown" && seen.transaction) return undefined;
    return this.withoutRunning(seen);
  }

  /** The result of a block whose transaction has ended before it could run. */
  protected withoutRunning(seen: Outcome): Finished<never> {
    const isEarlier = this.isTaken || seen.transaction?.decided_at_ms !== undefined;
    if (isEarlier && seen.outcome === "aborted") {
      const cure = this.#given.ask ? "use a new gid" : "use `hf.retry` or a new gid";
      const note = `This is the gid's earlier answer, and the block has not run again: ${cure}.`;
      const { transaction } = seen;
      const reason = transaction.reason && {
        ...transaction.reason,
        cure: `${transaction.reason.cure ?? ""} ${note}`.trim(),
      };
      seen = new AbortedError({ ...transaction, reason });
    }
    return Object.assign(orThrow(this.#note(seen)), { ran: false as const, value: undefined });
  }

  async add(branch: wire.Branch): Promise<unknown> {
    const ownMs = stepMs(branch);
    this.hasWrites ||= branch.sql !== undefined;
    // A service that is called before the decision may be this process, and need the connections.
    const isCalledLater = branch.try !== undefined || (branch.kind === "step" && !!branch.after);
    if (isCalledLater) this.commitsItself = false;
    const call = await this.post(`${pathOf(this.gid)}/branches`, branch, ownMs);
    let seen = outcomeOf(this.transport, this.gid, call);
    const isEnough = (one: Outcome) => one.outcome !== "unknown" || !!reached(one, branch);
    if (!isEnough(seen) && seen.transaction) seen = await this.poll(ownMs, isEnough);
    // The transaction's deadline ends a wait, so only a silent node ends this one.
    while (!isEnough(seen) && seen.transaction?.waiting?.length) {
      seen = await this.poll(ownMs, isEnough);
    }
    const view = seen.outcome === "unknown" && reached(seen, branch);
    if (view) return outputOf(view);
    throw this.notOpen(seen);
  }

  async addSession(name: string, resource: string): Promise<wire.Session> {
    let statements = this.#sessions.get(name);
    if (!statements) {
      const body: wire.SessionBranch = { name, resource, kind: "session" };
      const call = await this.postBranch(body, votesMs(this.#request));
      statements = statementsIn(call);
      if (!statements) throw this.notOpen(outcomeOf(this.transport, this.gid, call));
    }
    this.hasWrites = true;
    return statements;
  }

  override noteAddedSessionBegun({ resource }: Session): void {
    if (this.lease?.unavailable.includes(resource)) this.lease.drop();
  }

  /** Asks for the commit, commits or gives up these sessions, and waits. Never throws. */
  async commit(sessions: readonly Session[]): Promise<Outcome> {
    const kept = sessions.filter(({ isKept }) => isKept);
    if (kept.length === 0) return this.commitAtNode({});
    const names = kept.map(({ name }) => name);
    const { seen, isGranted, mayHaveCommitted } = await this.#askToCommit(names);
    if (!isGranted || !seen?.transaction) {
      await Promise.all(kept.map((session) => session.giveUp()));
      return seen?.outcome === "aborted"
        ? this.#note(seen)
        : this.commitAtNode({ mayHaveCommitted });
    }
    const commits = await Promise.allSettled(kept.map((session) => session.commit()));
    const finished = names.filter((_, at) => commits[at]?.status === "fulfilled");
    const committed = new Committed(this.gid, withFinished(seen.transaction, finished));
    const isApplied = committed.transaction?.branches?.every(
      ({ kind = "prepare", state }) => kind !== "prepare" || ENDED.includes(state),
    );
    const isAlone = this.joinedBranches.size === 0;
    if ((isApplied && isAlone) || this.#request.ack === "decided") return committed;
    const body = { ...this.#commitBody(), leased: undefined, ack: "applied" };
    const applied = await super.decide("commit", body, APPLY_MS);
    return applied.outcome === "committed" ? applied : committed;
  }

  async abort(reason: string, retryable = false): Promise<Outcome> {
    const body: wire.AbortTransaction = { reason, retryable, leased: this.leasedWork() };
    return this.decide("abort", body, 0);
  }

  /** If a service has added a branch without a report, the code is that of a commit. */
  override async abortForCall(sent: string, retryable: boolean): Promise<Outcome> {
    const seen = await this.abort(sent, retryable);
    const message = seen.transaction?.reason?.message ?? "";
    // The node adds who has asked. With another reason, a service or the node was first.
    if (seen.outcome !== "aborted" || !message.startsWith(sent)) return seen;
    const branch = seen.transaction.branches?.find(
      (one) => one.joined_by && !this.joinedBranches.has(one.name),
    )?.name;
    if (branch === undefined) return seen;
    const reason = { code: "unreported_branch", message, branch, retryable: true };
    return this.#note(new AbortedError({ ...seen.transaction, reason }));
  }

  joinHeader(callNumber: number): string {
    if (!this.#ticket) throw new Error("the node has given no ticket for this transaction");
    return `${this.#ticket}/call${callNumber}`;
  }

  /** Waits for the outcome, or for `isEnough`. Never throws. */
  poll(ownMs = 0, isEnough?: (outcome: Outcome) => boolean): Promise<Outcome> {
    const timeoutMs = ownMs + (this.options.timeoutMs ?? this.transport.timeoutMs);
    return pollBegun(this.transport, this.gid, { timeoutMs }, isEnough);
  }

  protected override async decide(verb: Verb, body: object, ownMs: number): Promise<Outcome> {
    const seen = await super.decide(verb, body, ownMs);
    const isDecided = seen.outcome === "unknown" && hasCode(seen.cause, "wrong_state");
    const read = isDecided ? await pollBegun(this.transport, this.gid, { timeoutMs: 0 }) : seen;
    return this.#note(read.outcome === "unknown" ? seen : read);
  }

  /** What the node does not know yet. */
  protected leasedWork(): wire.LeasedWork | undefined {
    return undefined;
  }

  /** Has the node commit all branches, and waits for the outcome. Never throws. */
  protected async commitAtNode(given: {
    ack?: wire.AckWhen;
    mayHaveCommitted?: boolean;
  }): Promise<Outcome> {
    const hasWrites = this.hasWrites || this.joinedBranches.size > 0;
    const { ack = this.#request.ack ?? (hasWrites ? "applied" : undefined) } = given;
    const ownMs = votesMs(this.#request) + (ack === "applied" ? APPLY_MS : 0);
    const seen = await this.decide("commit", { ...this.#commitBody(), ack }, ownMs);
    if (seen.outcome !== "unknown") return seen;
    // It is decided, and only a database is slow to apply it.
    if (seen.transaction?.state === "committing") return new Committed(this.gid, seen.transaction);
    if (seen.transaction) return this.#note(await this.poll());
    if (!(seen.cause instanceof ProblemError) || given.mayHaveCommitted) return seen;
    // The node refused the request. Without an abort, rows would stay locked until the deadline.
    const aborted = await this.abort(`the commit was refused: ${seen.cause.code}`);
    return aborted.outcome === "committed"
      ? aborted
      : Object.assign(aborted, { cause: seen.cause });
  }

  async #sendBegin(headers?: Record<string, string>): Promise<Call> {
    // With its own owner, a retry of this run is the same request, and another run is refused.
    const owned = { ...this.#given, open: true, owner: this.owner };
    this.#request = exactRequest(owned, this.transport.strings);
    const ownMs = decisionMs(this.#request);
    const { gid, call } = await sendNamed(this.transport, this.#request.gid, (named) =>
      this.post("/v1/transactions", { ...this.#request, gid: named }, ownMs, { headers }),
    );
    this.gid = gid;
    return call;
  }

  /** Only one attempt: while these sessions keep their connections, the node may not finish them. */
  async #askToCommit(
    names: string[],
  ): Promise<{ seen?: Outcome; isGranted?: boolean; mayHaveCommitted?: boolean }> {
    const [path, once] = [`${pathOf(this.gid)}:commit`, { once: true, timeoutMs: 0 }];
    const body: wire.CommitTransaction = { ...this.#commitBody(), own_commits: names };
    try {
      const call = await this.post(path, body, votesMs(this.#request), once);
      const seen = outcomeOf(this.transport, this.gid, call);
      const isGranted = call.answer?.status === 200 && seen.outcome === "committed";
      return { seen, isGranted, mayHaveCommitted: true };
    } catch {
      // The request had no effect.
      return {};
    }
  }

  #commitBody(): wire.CommitTransaction {
    const leased = this.leasedWork();
    return leased ? { leased } : { owner: this.owner, joined: [...this.joinedBranches] };
  }

  #note(seen: Outcome): Outcome {
    if (seen.outcome === "aborted") this.aborted = seen;
    return seen;
  }

  protected notOpen(seen: Outcome): Error {
    if (seen.outcome !== "committed") return seen;
    return this.unknown("somebody else committed it before all its branches were added");
  }
}
