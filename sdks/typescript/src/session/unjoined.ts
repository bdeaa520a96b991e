/**
 * Inside a block, a step or a handler, a write on any other connection would commit by itself: it
 * would outlast a rollback, and be repeated in each attempt. So it is refused. Reads go on.
 */

import { UsageError } from "../errors.js";
import { currentScope } from "./scope.js";
import { split } from "./split.js";
import { type Dialect, surelyWrites } from "./statements.js";

const UNJOINED =
  "this write uses a connection that is not part of the transaction, so it would commit by " +
  "itself: in a block, `tx.join` its pool first; in a step or handler, use `db` or the pool that " +
  "Handfast was given. If it must commit by itself, wrap it in `outsideTransaction`";

/** The real connections that are in a transaction of the SDK now. */
export const ownConnections = new WeakSet<object>();

/** The error for a statement that the running code must not send on an ordinary connection. */
export function refusalOfWrite(sql: string, dialect: Dialect): Error | undefined {
  let scope = currentScope();
  while (scope && !scope.refusesWrites) scope = scope.parent;
  if (!scope || !split(sql, dialect).some(({ code }) => surelyWrites(code, dialect))) {
    return undefined;
  }
  const refusal = new UsageError(UNJOINED);
  scope.refusedWrite ??= refusal;
  return refusal;
}
