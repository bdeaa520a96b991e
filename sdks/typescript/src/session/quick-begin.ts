/** The shorter `begin` of a lease on MariaDB, for connections that its full one has set up. */

import type * as wire from "../wire.js";
import type { Borrowed } from "./borrowed.js";

/** After these errors, nothing has begun. */
const NEEDS_FULL_BEGIN: unknown[] = [1231, 1243];

/** The statements of a session, from the node or from a lease. */
export interface Statements extends wire.Session {
  quick?: QuickBegin | undefined;
}

interface QuickBegin {
  begin: string[];
  /** By the connections of a lease. False for one that lost its set-up, as by a pool's reset. */
  isReady: WeakMap<object, boolean>;
}

/** The quick one is never tried blindly: the application's tracing would see each refusal. */
export async function sendBegin(
  borrowed: Borrowed,
  { begin, quick }: Statements,
  level: string | undefined,
): Promise<unknown> {
  const { lasting } = borrowed.shared.driver;
  if (lasting && quick?.isReady.get(lasting)) {
    try {
      return await borrowed.begin(quick.begin, level);
    } catch (error) {
      if (!NEEDS_FULL_BEGIN.includes((error as { errno?: unknown }).errno)) throw error;
      quick.isReady.set(lasting, false);
    }
  }
  if (lasting && quick && !quick.isReady.has(lasting)) quick.isReady.set(lasting, true);
  return await borrowed.begin(begin, level);
}
