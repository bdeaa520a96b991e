/** Fences keep the writes of earlier holders of a lock out of a database. */

import { BadCall, header, unquote } from "./call.js";
import {
  type Connection,
  dialectOf,
  execute,
  install,
  type Pool,
  requireTransaction,
} from "./database.js";
import { FENCE } from "./sql.js";

/** The name of a lock, and the fencing token of a grant. */
export interface Fence {
  readonly lock: string;
  readonly token: number;
}

/**
 * The database has seen a newer token: another holder has worked there since. Roll back, acquire
 * the lock again, read the data, and decide anew.
 */
export class FencedOff extends Error {
  override readonly name = "FencedOff";
  readonly lock: string;
  readonly token: number;

  constructor({ lock, token }: Fence, options?: ErrorOptions) {
    const why = `the fencing token ${String(token)} is older than one that was here before`;
    super(`the lock \`${lock}\` was lost: ${why}`, options);
    this.lock = lock;
    this.token = token;
  }
}

/** Creates the table `handfast_fence`, unless it exists. */
export function createFenceTable(pool: Pool): Promise<void> {
  return install(pool, FENCE[dialectOf(pool)].schema);
}

/**
 * Lets the open transaction of `db` go on, or throws {@link FencedOff}. Call it before the
 * transaction reads what it will write. Waits while another one with the same lock is open.
 */
export async function guard(db: Connection, fence: Fence): Promise<void> {
  const [{ lock, token }, dialect] = [fence, dialectOf(db)];
  await requireTransaction(db, "the fence");
  try {
    const values = dialect === "mysql" ? [lock, token, token] : [lock, token];
    await execute(db, FENCE[dialect].guard[0], values);
  } catch (cause) {
    const isOlder = cause instanceof Error && cause.message.includes("handfast_fenced_off");
    throw isOlder ? new FencedOff(fence, { cause }) : cause;
  }
}

/** Reads the header `Handfast-Fence`. Throws {@link BadCall} if it is missing or wrong. */
export function readFence(headers: Headers): Fence {
  const value = header(headers, "handfast-fence");
  const [lock, rest = ""] = (value.startsWith("%") ? displayed(value) : unquote(value)) ?? [];
  const token = Number(/^;\s*token="(\d+)"\s*(;|$)/.exec(rest)?.[1]);
  if (lock && Number.isSafeInteger(token) && token > 0) return { lock, token };
  const must = 'the name of a lock and its fencing token: "orders/42";token="8812"';
  throw new BadCall(`\`handfast-fence\` must be ${must}`);
}

/** Reads a display string of RFC 9651, and returns what follows it too. */
function displayed(value: string): [string, string] | undefined {
  const [, name = "", rest = ""] = /^%"([^"]*)"(.*)$/.exec(value) ?? [];
  try {
    return [decodeURIComponent(name), rest];
  } catch {
    return undefined;
  }
}
