/** The list of runs and other transactions. */

import { HandfastError } from "../errors.js";
import { labelsOrNone } from "../fields/labels.js";
import type { Transport } from "../link/transport.js";
import type * as wire from "../wire.js";

/** Selects transactions. All given conditions must hold. */
export interface RunFilter {
  /** A saga's name, or one version of it, such as `order@2`. */
  saga?: string;
  /** A state such as `aborted`, or a group of states such as `open`, `queued` or `stuck`. */
  state?: string;
  /** The start of the gid. */
  prefix?: string;
  /** A resource at which the transaction has a branch. */
  resource?: string;
  /** Labels with exactly these texts. */
  labels?: Record<string, string>;
  /** The last change was at this time or later. */
  since?: Date;
  /** The last change was before this time. */
  until?: Date;
}

function queryOf({ labels, since, until, ...texts }: RunFilter): URLSearchParams {
  const query = new URLSearchParams();
  const fields = { ...texts, since_ms: since?.getTime(), until_ms: until?.getTime() };
  for (const [name, value] of Object.entries(fields)) {
    if (value !== undefined) query.set(name, String(value));
  }
  for (const [name, text] of Object.entries(labelsOrNone(labels) ?? {})) {
    // Leaving it out would list the runs of all customers.
    if (typeof text !== "string") throw new TypeError(`the label \`${name}\` must be a string`);
    query.append("label", `${name}=${text}`);
  }
  return query;
}

/** See `Handfast.listRuns`. */
export async function* listRuns(
  transport: Transport,
  filter: RunFilter,
): AsyncGenerator<wire.TransactionLine, void> {
  const query = queryOf(filter);
  const unchecked = new Set<string>();
  const listed = new Set<string>();
  // A run that changes meanwhile moves to the first page, so the list ends with those that have.
  const rechecks: string[] = [];
  for (;;) {
    const path = `/v1/transactions?${query.toString()}`;
    const page = await transport.request<wire.TransactionPage>("GET", path);
    yield* page.transactions.filter(({ gid }) => !listed.has(gid) && listed.add(gid));
    if (page.recheck) rechecks.push(page.recheck);
    for (const part of page.unchecked ?? []) unchecked.add(part);
    const after = page.next ?? rechecks.pop();
    if (!after) break;
    query.set("after", after);
  }
  if (unchecked.size === 0) return;
  const cure = "List again when all nodes answer.";
  throw new HandfastError(`the list may lack runs: ${[...unchecked].join("; ")}. ${cure}`);
}
