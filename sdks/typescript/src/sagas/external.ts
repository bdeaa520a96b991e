/**
 * One call of an external step. Its functions run outside any transaction of the SDK, under a lease.
 * No rollback takes their effects back, so the undo follows every do that may have begun.
 */

import { sleep } from "../link/backoff.js";
import { NOTHING, type Row, checkAnswer } from "../handlers/barrier-row.js";
import type { Settled, Verdict } from "../barrier.js";
import type { ServiceCall } from "../call.js";
import type { Pool } from "../database.js";
import { UsageError } from "../errors.js";
import { logFailure, subjectOf, warn } from "../log.js";
import { StepLease, leaseIn } from "./lease.js";

/** In `begun_answer` from the first attempt until a result is recorded. */
const TRIED = Buffer.from("tried");
/** The node has finished with a late attempt's step, so nobody else would repeat its undo. */
const LATE_UNDO_PAUSES_MS = [100, 1000, 5000];

/** The functions of the step, for the body of this call. */
export interface ExternalFunctions {
  /** `hasRun` is false if the body was refused before the function began. */
  do(): Promise<Verdict & { hasRun: boolean }>;
  undo: ((output: Uint8Array | null) => Promise<Verdict>) | undefined;
}

/** The result of a call; `busy` while another attempt is running. */
export type ExternalResult = Settled | "busy";

type DoVerdict = Awaited<ReturnType<ExternalFunctions["do"]>>;

const owesUndo = ({ begun, ended }: Row): boolean => begun === "refused" && ended === null;
const outputIn = ({ begun, begunAnswer }: Row): Uint8Array | null =>
  begun === "done" ? (begunAnswer ?? NOTHING) : null;

/** The answer to a do whose result is in the row. */
function recordedDo({ begun, begunAnswer, ended }: Row): Settled {
  if (begun === "done" && ended === "undone") return { result: "late" };
  if (begun !== "done" && begun !== "refused") return { result: "late" };
  return { result: begun, answer: begunAnswer ?? NOTHING, repeated: true };
}

/** Use each object for one call. */
export class ExternalCall {
  readonly #lease: StepLease;

  constructor(
    pool: Pool,
    private readonly call: ServiceCall,
    private readonly functions: ExternalFunctions,
  ) {
    this.#lease = new StepLease(pool, call);
  }

  async do(): Promise<ExternalResult> {
    const { state, row } = await this.#lease.take((row) => {
      if (row.begun === null) return { ...row, begunAnswer: TRIED };
      return owesUndo(row) && this.functions.undo ? row : undefined;
    });
    if (state === "busy") return state;
    if (state === "taken" && row.begun === null) return this.#attempt(row.begunAnswer !== null);
    if (state === "taken") await this.#requireUndo(null);
    return recordedDo(row);
  }

  async undo(): Promise<ExternalResult> {
    const { state, row } = await this.#lease.take((row) =>
      row.ended ? undefined : { ...row, begun: row.begun ?? "barred" },
    );
    if (state === "busy") return state;
    if (state === "taken") return { ...(await this.#runUndo(outputIn(row))), repeated: false };
    if (row.ended !== "undone") return { result: row.ended === "empty" ? "empty" : "contradicted" };
    return { result: "done", answer: row.endedAnswer ?? NOTHING, repeated: true };
  }

  /** Runs the do under the lease, and whatever undo its end calls for. */
  async #attempt(wasTried: boolean): Promise<ExternalResult> {
    const run = async () => {
      const verdict = checkAnswer(await this.functions.do());
      // An earlier attempt may have had other types, and so its effect.
      return { ...verdict, hasRun: verdict.hasRun || wasTried };
    };
    const [end] = await Promise.allSettled([this.#lease.renewDuring(run)]);
    const verdict = end.status === "fulfilled" ? end.value : undefined;
    const output = verdict?.result === "done" ? verdict.answer : null;
    const found = await this.#lease.record((row) => this.#withResult(row, verdict));
    const row = this.#withResult(found, verdict);
    if (this.#lease.isHeldIn(row)) {
      await this.#requireUndo(output);
    } else if (!this.#lease.isHeldIn(found)) {
      if (verdict?.hasRun !== false && (await this.#repair(found, output))) {
        return { result: "late" };
      }
      // This refusal came first, but the undo must wait for the attempt that has the lease.
      if (owesUndo(row)) return this.do();
    }
    if (end.status === "rejected") throw end.reason;
    return recordedDo(row);
  }

  /** The first result stands. The lease stays if the step is refused, and not yet undone. */
  #withResult(found: Row, verdict: DoVerdict | undefined): Row {
    const isFirst = verdict !== undefined && found.begun === null;
    const row = isFirst ? { ...found, begun: verdict.result, begunAnswer: verdict.answer } : found;
    if (!owesUndo(row)) return this.#lease.removedFrom(row);
    const isUntouched = isFirst && !verdict.hasRun && this.#lease.isHeldIn(found);
    if (isUntouched) return { ...row, ended: "empty", endedAnswer: null };
    return this.functions.undo ? row : { ...row, ended: "undone", endedAnswer: null };
  }

  /** After a lost lease, the undo may have come before this attempt's effect. If so, repeats it. */
  async #repair(found: Row, output: Uint8Array | null): Promise<boolean> {
    const isCancelled = ({ begun, ended }: Row) => ended !== null || begun !== "done";
    // After another attempt's success, a lease may be that of the undo.
    const mayBeLate = found.begun !== null && (isCancelled(found) || !!leaseIn(found));
    if (!mayBeLate || !this.functions.undo) return false;
    const { state, row } = await this.#lease.take(
      (row) => (isCancelled(row) ? { ...row, ended: null } : undefined),
      { waits: true },
    );
    if (state !== "taken") return false;
    const why = "ended after its step was given up, so the undo runs again";
    warn("HANDFAST_SAGA", `${subjectOf(this.call)} ${why}`);
    await this.#insistOnUndo(output ?? outputIn(row));
    return true;
  }

  async #insistOnUndo(output: Uint8Array | null): Promise<void> {
    for (const pauseMs of LATE_UNDO_PAUSES_MS) {
      try {
        return await this.#requireUndo(output);
      } catch (error) {
        logFailure(error, this.call);
      }
      await sleep(pauseMs);
      await this.#lease.take((row) => ({ ...row, ended: null }), { waits: true });
    }
    await this.#requireUndo(output);
  }

  /** The undo within a call of the do, where its refusal would pass for that of the do. */
  async #requireUndo(output: Uint8Array | null): Promise<void> {
    if ((await this.#runUndo(output)).result === "done") return;
    throw new UsageError("the undo has refused, or its input does not fit: it must succeed");
  }

  /** Runs the undo under the lease, which ends with it. */
  async #runUndo(output: Uint8Array | null): Promise<Verdict> {
    const { undo } = this.functions;
    if (!undo) throw new UsageError("the step has no undo");
    let verdict: Verdict | undefined;
    try {
      verdict = checkAnswer(await this.#lease.renewDuring(() => undo(output)));
      return verdict;
    } finally {
      const answer = verdict?.result === "done" ? verdict.answer : undefined;
      await this.#lease.record((row) =>
        answer && !row.ended
          ? { ...row, ended: "undone", endedAnswer: answer }
          : this.#lease.removedFrom(row),
      );
    }
  }
}
