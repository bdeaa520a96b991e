/** Erases the data of finished runs. */

import { UnknownError } from "../errors.js";
import type { Transport } from "../link/transport.js";
import type * as wire from "../wire.js";

/** The node overwrites its files before it responds. */
const PAGE_MS = 30_000;

/** One run, or all that have these labels. `reason` is kept, so it should name no person. */
export type EraseRequest = (
  { gid: string; labels?: undefined } | { labels: Record<string, string>; gid?: undefined }
) & { reason?: string };

/** The result of `Handfast.erase`. */
export interface Erasure {
  /** The gids that are erased now, or were before; sorted. */
  readonly erased: string[];
  /** The gids that still have their data, each with the reason. Erase them once they have ended. */
  readonly unfinished: Record<string, string>;
}

function bodyOf({ gid, labels, reason }: EraseRequest): wire.Erase {
  if (gid && labels === undefined) return { gid, reason };
  const entries = Object.entries(labels ?? {});
  const hasTexts = entries.every(([, text]) => typeof text === "string" && text !== "");
  // An empty filter would select the runs of all customers.
  if (gid !== undefined || entries.length === 0 || !hasTexts) {
    throw new TypeError("`erase` needs either a `gid`, or `labels` with a text for each");
  }
  return { filter: { label: entries.map(([name, text]) => `${name}=${text}`) }, reason };
}

/** See `Handfast.erase`. */
export async function erase(transport: Transport, request: EraseRequest): Promise<Erasure> {
  let body = bodyOf(request);
  const erased = new Set<string>();
  const unfinished: [string, string][] = [];
  const doubts: string[] = [];
  for (;;) {
    const options = { body, ownMs: PAGE_MS };
    const page = await transport.request<wire.BulkDone>("POST", "/v1/transactions:erase", options);
    for (const gid of [...page.taken, ...(page.already ?? [])]) erased.add(gid);
    unfinished.push(...Object.entries(page.refused ?? {}));
    doubts.push(...(page.unknown ?? []), ...(page.unchecked ?? []));
    if (!page.next) break;
    body = { ...body, filter: { ...body.filter, after: page.next } };
  }
  if (doubts.length > 0) {
    throw new UnknownError(`data may be left (${doubts.join("; ")}): repeat the erasure`);
  }
  return { erased: [...erased].sort(), unfinished: Object.fromEntries(unfinished) };
}
