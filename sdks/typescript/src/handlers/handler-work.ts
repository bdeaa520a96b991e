/** Runs a plain handler behind the barrier. */

import { checkReturned, verdict } from "./answers.js";
import * as barrier from "../barrier.js";
import { withHook } from "./call-hook.js";
import { type ServiceCall, readTrace } from "../call.js";
import { type ConnectionOf, type Pool, withOpening } from "../database.js";
import { type Fence, guard } from "../fence.js";
import { asParent } from "../parent.js";
import type { InvokeOptions } from "../sagas/invoke.js";
import { handlerTransaction } from "./joined-work.js";

/** Commits the work, unless the barrier has its result already. */
export function runHandler<P extends Pool>(
  { pool, aroundCall }: InvokeOptions & { pool: P },
  call: barrier.BarrierCall & Partial<ServiceCall>,
  work: (db: ConnectionOf<P>) => unknown,
  fence?: Fence,
): Promise<barrier.Settled> {
  const { gid, branch, kind, attempt } = call;
  const info = { gid, step: branch, verb: kind, attempt, ...readTrace((field) => call[field]) };
  const parent = kind === "do" || kind === "try" ? gid : undefined;
  return handlerTransaction(pool, (db, run) => {
    const checked = async () => checkReturned(await asParent(parent, () => run(work)), kind);
    const hooked = () => withHook(aroundCall, info, checked);
    const perform = async (): Promise<unknown> => {
      if (!fence) return hooked();
      await guard(db, fence);
      return withOpening(db, () => guard(db, fence), hooked);
    };
    return barrier.run(db, call, () => verdict(perform));
  });
}
