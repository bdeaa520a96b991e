/** Finds misspelt options and fields, which plain JavaScript does not, and names the right ones. */

import { warn } from "../log.js";

const words = (text: string): string[] => text.split(/\s+/);

const RUN = "timeoutMs traceparent tracestate";
const BLOCK = `${RUN} deadlineMs voteMs input labels locks isolation lockWaitMs sessions ack`;

const OPTIONS = {
  Handfast: words(`edition token tokenFile timeoutMs literalStrings startWithoutNode failFast trace
    fetch`),
  run: words(RUN),
  saga: words(`${RUN} waitMs`),
  startSaga: words(RUN),
  transaction: words(BLOCK),
  retry: words(`${BLOCK} attempts`),
  outbox: words(`${RUN} ask deliver input labels deadlineMs`),
  worker: words(`concurrency graceMs healthAddress onError aroundCall describeError
    removeBarrierRowsAfterMs`),
  steps: words(`pool joinPool secret sagaPrefix toleranceMs rootPath bodyBytesMax onError
    aroundCall describeError edition`),
};

/** The fields of a saga in code: those of the API, and the SDK's own. */
const FIELDS = {
  saga: words(`version input resource workers pool onExhausted releaseLocks deadline deadline_ms
    defaults description isolation labels lock_wait lock_wait_ms locks timeout timeout_ms name
    branches queue edition`),
  branch: words(`do undo needs output retry undo_retry timeout timeout_ms undo_timeout
    undo_timeout_ms concurrency onExhausted absent_is_undone accept after at_once cancel checks
    compensation confirm delay delay_ms events expect fence for_each id if isolation keys kind
    limit lock_timeout lock_timeout_ms message name no_return on_exhausted on_refusal on_timeout
    order_key poll read reply_within reply_within_ms require resource responses signal signals sql
    statement_timeout statement_timeout_ms try until unused when within within_ms without_output`),
  queue: words("key concurrency"),
  limit: words("concurrency rate"),
  retry: words("attempts call call_ms cap cap_ms first first_ms within within_ms"),
};

const EDITS_MAX = 2;
const warned = new Set<string>();

/** An unknown option is ignored, so the program may be right all the same. */
export function warnOfUnknownOptions(call: keyof typeof OPTIONS, options: object): void {
  for (const name in options) {
    if (OPTIONS[call].includes(name) || warned.has(`${call} ${name}`)) continue;
    warned.add(`${call} ${name}`);
    warn(
      "HANDFAST_OPTION",
      `\`${call}\` has no option \`${name}\`: ${suggestion(name, OPTIONS[call])}`,
    );
  }
}

/** Describes the first misspelt field. The node judges a name that resembles no known one. */
export function misspeltField(
  kind: keyof typeof FIELDS,
  given: object | undefined,
): string | undefined {
  for (const [name, value] of Object.entries(given ?? {})) {
    if (value === undefined || typeof value === "function" || FIELDS[kind].includes(name)) continue;
    const right = nearest(name, FIELDS[kind]);
    if (right) return `has no field \`${name}\`: write \`${right}\``;
  }
  return undefined;
}

/** The cure for an unknown name. */
export function suggestion(name: string, known: readonly string[]): string {
  const right = nearest(name, known);
  return right ? `write \`${right}\`` : `it takes ${known.join(", ")}`;
}

function nearest(name: string, known: readonly string[]): string | undefined {
  const plain = (text: string) => text.toLowerCase().replaceAll("_", "");
  if (/^(max(imum)?)?(retries|attempts)$/.test(plain(name))) {
    return known.find((one) => one === "retry" || one === "attempts");
  }
  const edits = known.map((one) => editDistance(plain(name), plain(one)));
  const least = Math.min(...edits);
  return least <= EDITS_MAX && least < name.length / 2 ? known[edits.indexOf(least)] : undefined;
}

function editDistance(from: string, to: string): number {
  let row = Array.from(to, (_, column) => column + 1);
  for (let line = 0; line < from.length; line++) {
    let diagonal = line;
    let left = line + 1;
    row = row.map((above, column) => {
      left = Math.min(left + 1, above + 1, diagonal + (from[line] === to[column] ? 0 : 1));
      diagonal = above;
      return left;
    });
  }
  return row.at(-1) ?? from.length;
}
