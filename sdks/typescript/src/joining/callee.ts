/** The requests of a service that has been called with a ticket. */

import { ProblemError } from "../errors.js";
import { Member, statementsIn } from "../blocks/member.js";
import { type Outcome, outcomeOf } from "../client/outcome.js";
import { type RunOptions, VOTES_MS } from "../request.js";
import type { Call, Transport } from "../link/transport.js";
import type * as wire from "../wire.js";
import { type AnyHeaders, JOIN, JOIN_METHOD, OWNER, headerOf, parseJoin } from "./headers.js";

/** The call cannot take part in the caller's transaction. Respond with `status` and `problem`. */
export class JoinRefused extends ProblemError {
  override name = "JoinRefused";
}

function badHeader(
  detail: string,
  cure = "Call this route inside a transaction's block, with `tx.headers()`.",
): JoinRefused {
  const title = "The request is no valid call.";
  return new JoinRefused({
    type: "about:blank",
    status: 400,
    code: "bad_call",
    title,
    detail,
    cure,
  });
}

/** After a 301, 302 or 303, a GET takes the place of a POST, and does not do its work. */
export function checkMethod(method: string | undefined, headers: AnyHeaders): void {
  if (method === "GET" && (headerOf(headers, JOIN_METHOD) ?? "GET") !== "GET") {
    throw badHeader("a redirect has turned the call into a GET", "Correct the call's address.");
  }
}

/** The error for a call that is repeated, late or without a valid ticket. */
function refusalOf(problem: wire.Problem | undefined): JoinRefused | undefined {
  if (!problem) return undefined;
  const { code, transaction } = problem;
  if (code === "bad_ticket" || code === "repeated_call") return new JoinRefused(problem);
  if (!transaction && code !== "wrong_state") return undefined;
  return new JoinRefused({
    type: "about:blank",
    status: 409,
    code: "late_call",
    title: "The transaction is no longer open",
    detail: "it has aborted, or its owner has asked for the commit.",
    cure: "Await every call inside the block, and within its deadline.",
  });
}

/** One run of a handler. It never reads the transaction, which its token may not see. */
export class Callee extends Member {
  /** The node's refusal of the call. It is the response, whatever the handler makes of it. */
  refusal: JoinRefused | undefined;
  readonly commitsItself = false;
  readonly #call: string;
  readonly #headers: { [JOIN]: string; [OWNER]: string };

  /** @throws JoinRefused if `Handfast-Join` is missing or malformed. */
  constructor(transport: Transport, headers: AnyHeaders, options: RunOptions) {
    const [traceparent, tracestate] = ["traceparent", "tracestate"].map((name) =>
      headerOf(headers, name),
    );
    super(transport, { traceparent, tracestate, ...options });
    const value = headerOf(headers, JOIN);
    if (value === undefined) throw badHeader("the header `Handfast-Join` is missing");
    const parts = parseJoin(value);
    if (!parts) throw badHeader("the header `Handfast-Join` is not `GID/SECRET/CALL`");
    [this.gid, this.#call] = [parts.gid, parts.call];
    this.#headers = { [JOIN]: value, [OWNER]: crypto.randomUUID() };
  }

  async add(branch: wire.Branch): Promise<unknown> {
    const after = branch.after?.map((name) => `${this.#call}:${name}`);
    await this.#add({ ...branch, after });
    return null;
  }

  async addSession(name: string, resource: string): Promise<wire.Session> {
    const body: wire.SessionBranch = { name, resource, kind: "session" };
    const statements = statementsIn(await this.#add(body));
    if (!statements) throw this.unknown("the response has no statements for the session");
    return statements;
  }

  async abort(reason: string, retryable = false): Promise<Outcome> {
    // Otherwise a duplicate of a call would abort the work of its first run.
    const mayAbort = this.joinedBranches.size > 0 && this.refusal?.code !== "repeated_call";
    if (!mayAbort) return this.unknown("this call has no part in it");
    return this.abortAlways(reason, retryable);
  }

  /** Asks for the abort, also if this run has added no branch. Never throws. */
  abortAlways(reason: string, retryable = false): Promise<Outcome> {
    return this.decide("abort", { reason, retryable } satisfies wire.AbortTransaction, 0);
  }

  joinHeader(callNumber: number): string {
    return `${this.#headers[JOIN]}.${callNumber}`;
  }

  protected override post(path: string, body: unknown, ownMs: number): Promise<Call> {
    return super.post(path, body, ownMs, { headers: this.#headers });
  }

  async #add<B extends { name: string }>(branch: B): Promise<Call> {
    const name = `${this.#call}:${branch.name}`;
    const call = await this.postBranch({ ...branch, name }, VOTES_MS);
    const { status = 503, problem } = call.answer ?? {};
    if (status < 300 || call.mayHaveArrived) this.joinedBranches.add(name);
    if (status === 200) return call;
    const refusal = refusalOf(problem);
    // This throws the node's error if the request has certainly changed nothing.
    if (!refusal) outcomeOf(this.transport, this.gid, call);
    if (this.refusal?.code !== "repeated_call") this.refusal = refusal ?? this.refusal;
    throw refusal ?? this.unknown(`the branch \`${name}\` was not confirmed: ${call.why}`);
  }
}
