/** The defaults of each edition. No other module compares an edition. */

import { inspect } from "node:util";

/** Chooses all recommended defaults at once. An explicit option still wins. */
export type Edition = 2027;

/** What applies where an option is not given. */
export interface Defaults {
  // Of a client, and of `steps`:
  readonly literalStrings: boolean;
  readonly startWithoutNode: boolean;
  readonly removeBarrierRowsAfterMs: number;
  readonly enforceNestedLocks: boolean;
  readonly errorHandler: boolean;
  readonly joinPool: boolean;

  // Of a saga:
  /** The node applies this default, so it is not written into the definition. */
  readonly onExhausted: "abort" | "pause";
  readonly hasUuidKeys: boolean;
  /** Whether a function's source text decides what its undo gets, and what `undefined` means. */
  readonly guessesFromSource: boolean;
}

const NO_EDITION: Defaults = {
  literalStrings: false,
  startWithoutNode: false,
  removeBarrierRowsAfterMs: Infinity,
  enforceNestedLocks: false,
  errorHandler: false,
  joinPool: false,
  onExhausted: "abort",
  hasUuidKeys: false,
  guessesFromSource: true,
};

const EDITION_2027: Defaults = {
  literalStrings: true,
  startWithoutNode: true,
  removeBarrierRowsAfterMs: 3 * 86_400_000,
  enforceNestedLocks: true,
  errorHandler: true,
  joinPool: true,
  onExhausted: "pause",
  hasUuidKeys: true,
  guessesFromSource: false,
};

/** @throws TypeError for an unknown edition. `owner` names the object that has the option. */
export function defaultsOf(edition: Edition | undefined, owner: string): Defaults {
  if (edition === undefined) return NO_EDITION;
  if (edition === 2027) return EDITION_2027;
  const cure = "write `edition: 2027`, or upgrade the SDK for a later one";
  throw new TypeError(`${owner} has the unknown edition ${inspect(edition)}: ${cure}`);
}

const printedNotices = new Set<string>();

/** Prints one line that names the owners without an edition, unless the process has done so. */
export function mentionMissingEditions(
  editionsByOwner: readonly (readonly [string, Edition | undefined])[],
): void {
  const names = editionsByOwner.filter(([, edition]) => !edition).map(([name]) => name);
  const last = names.pop();
  if (last === undefined) return;
  const cause =
    names.length > 0
      ? `${names.join(", ")} and ${last} have no edition, so they keep`
      : `${last} has no edition, so it keeps`;
  const notice = `Handfast: ${cause} the older defaults: see "Editions" in the manual`;
  if (printedNotices.has(notice)) return;
  printedNotices.add(notice);
  // It is no warning of the process, because some programs treat each of those as an error.
  console.warn(notice);
}
