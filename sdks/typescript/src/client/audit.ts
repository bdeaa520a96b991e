/** The audit trail: the commands that operators have given. */
import type { Transport } from "../link/transport.js";
import type * as wire from "../wire.js";

/** Selects entries of the audit trail. All given conditions must hold. */
export interface AuditOptions {
  /** The name of a token. */
  by?: string;
  /** A part of the method or the route. */
  command?: string;
  /** A gid or another name that the command concerns. */
  target?: string;
  /** What came of it. */
  result?: wire.AuditResult;
  /** From this time on, in milliseconds since 1970. */
  since_ms?: number;
  /** Before this time. */
  until_ms?: number;
  /** The size of a page. */
  limit?: number;
}

/** The entries, a page at a time. */
export async function* entries(
  transport: Transport,
  options: AuditOptions,
): AsyncGenerator<wire.AuditEntry, void> {
  for (let after: string | undefined; ;) {
    const query = { ...options, after };
    const page: wire.AuditPage = await transport.request("GET", "/v1/audit", { query });
    yield* page.entries;
    if (page.next === undefined) return;
    after = page.next;
  }
}
