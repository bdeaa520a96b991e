/** The option `edition`, which is accepted and has no effect. */

import { inspect } from "node:util";

/** The only edition. */
export type Edition = 2027;

/** Each saga in code is stored with it, so that its runs get UUIDs as keys. */
export const EDITION: Edition = 2027;

/** @throws TypeError for any other edition. `owner` names the object that has the option. */
export function checkEdition(edition: unknown, owner: string): void {
  if (edition === undefined || edition === EDITION) return;
  throw new TypeError(`${owner} has the unknown edition ${inspect(edition)}: remove \`edition\``);
}
