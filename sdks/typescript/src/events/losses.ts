/** Refuses events and handlers of which a part would be lost without an error. */

import { refuseGenerator } from "../handlers/answers.js";
import { writeData } from "../sagas/values.js";

const VALUES = ["data", "metadata", "personal"] as const;

/** Throws if JSON would lose a part of an event, as it turns a `Set` into `{}`. */
export function checkEvent(event: Partial<Record<(typeof VALUES)[number], unknown>>): void {
  for (const name of VALUES) writeData(event[name], name);
}

/** Waits for the work of a handler, also if it returns a list of promises, as `map` makes it. */
export async function handled(returned: unknown): Promise<void> {
  const value: unknown = await returned;
  refuseGenerator(value);
  if (Array.isArray(value)) await Promise.all(value);
}
