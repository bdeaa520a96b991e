/** The table `handfast_outbox`, into which `Handfast.withCommit` inserts its requests. */

import { type Dialect, type Pool, dialectOf, install } from "../database.js";
import { OUTBOX } from "../sql.js";

/** The statements that create the table and its owner's table. MariaDB has those of `mysql`. */
export function schema(dialect: Dialect): readonly string[] {
  return OUTBOX[dialect].schema;
}

/** Runs the statements of {@link schema}. Tables that exist stay as they are. */
export function createTable(pool: Pool): Promise<void> {
  return install(pool, schema(dialectOf(pool)));
}
