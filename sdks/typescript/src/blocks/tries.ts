/** Runs a block again after a retryable abort, so that one business key commits at most once. */

import { createHash } from "node:crypto";

import { Backoff } from "../link/backoff.js";
import type { Finished } from "../client/outcome.js";
import {
  Attempt,
  type StartsSagas,
  type Transaction,
  type TransactionOptions,
} from "./transaction.js";
import type { Transport } from "../link/transport.js";
import type * as wire from "../wire.js";

/** After so many tries of others, the latest one is looked up. */
const SKIP_EVERY = 8;
const GID_BYTES_MAX = 64;

/** The settings of a block that is retried. All but `attempts` apply to each try. */
export interface RetryOptions extends TransactionOptions {
  /** How often this caller runs the block at most. Default 5. */
  attempts?: number;
}

/** The gid of a try, counted from 1. Every client must derive the same one. */
function gidOfTry(gid: string, number: number): string {
  if (number === 1) return gid;
  const suffix = `:try${number}`;
  const room = GID_BYTES_MAX - suffix.length;
  if (gid.length <= room) return gid + suffix;
  const digest = createHash("sha256").update(gid).digest("hex");
  return `${gid.slice(0, 33)}-${digest.slice(0, 24)}`.slice(0, room) + suffix;
}

/** The highest try that the node lists, from `number` on. All tries before that have aborted. */
async function latestTry(transport: Transport, gid: string, number: number): Promise<number> {
  const prefix = gidOfTry(gid, number).replace(/\d+$/, "");
  const page = await transport
    .request<wire.TransactionPage>("GET", "/v1/transactions", { query: { prefix } })
    // Without the list, the caller only takes longer.
    .catch(() => undefined);
  const listed = (page?.transactions ?? []).flatMap((line) => {
    const digits = line.gid.slice(prefix.length);
    return /^\d{1,4}$/.test(digits) && gidOfTry(gid, Number(digits)) === line.gid ? [digits] : [];
  });
  return Math.max(number, ...listed.map(Number));
}

/** See `Handfast.retry`. The node makes a try wait for earlier undos, and limits the tries. */
export async function runTries<T>(
  transport: Transport,
  gid: string,
  block: (tx: Transaction & StartsSagas) => T | Promise<T>,
  { attempts = 5, ...options }: RetryOptions,
): Promise<Finished<T>> {
  if (typeof gid !== "string") throw new TypeError("`retry` needs a gid, such as an order's id");
  if (!(attempts >= 1)) throw new TypeError("`attempts` must be 1 or more");
  const backoff = new Backoff(20, 1000);
  for (let [number, runs] = [1, 0]; ;) {
    const attempt = new Attempt(transport, gidOfTry(gid, number), options);
    try {
      return await attempt.run(block);
    } catch (error) {
      // Two tries could commit if one were opened before the abort of the last is certain.
      const { aborted, isTaken } = attempt.open;
      if (!aborted) throw error;
      number += 1;
      if (isTaken) {
        if (number % SKIP_EVERY === 0) number = await latestTry(transport, gid, number);
        continue;
      }
      runs += 1;
      if (!aborted.retryable || runs >= attempts) throw error;
      await backoff.wait();
    }
  }
}
