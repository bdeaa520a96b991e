/**
 * Inserts a row only if the server finds a transaction open. A driver's own state is that of an
 * earlier response, and another task's ROLLBACK or a deadlock can come before the statement.
 */

import { text } from "../database.js";
import { isGuarded } from "../session/drivers/driver.js";
import type { DriverObject, Executor } from "./databases.js";
import { hasCode } from "./errors.js";

const INTO = "INSERT INTO handfast_outbox (request)";
const BEGAN = "extract(epoch FROM transaction_timestamp())::text";
const INSERTED = "inserted";

/** Its value is {@link INSERTED}, or else the time at which its transaction began. */
function insertIf(condition: string): string {
  return (
    `WITH inserted AS (${INTO} SELECT $1::text WHERE ${condition} RETURNING 1) ` +
    `SELECT CASE WHEN count(*) > 0 THEN '${INSERTED}' ELSE ${BEGAN} END AS value FROM inserted`
  );
}

/** A transaction has an id only if an earlier statement has written, so it is open. */
const IF_WRITTEN = insertIf("pg_current_xact_id_if_assigned() IS NOT NULL");
const IF_SAME_TRANSACTION = insertIf(`${BEGAN} = $2`);

// The column refuses NULL in any `sql_mode`, whereas INSERT … SELECT would lock the table's counter.
// The drivers write a parameter into the statement's text, where hexadecimal digits are safe with
// NO_BACKSLASH_ESCAPES too.
const insertOrFail = (condition: string): string =>
  `${INTO} VALUES (IF(${condition}, UNHEX(?), NULL))`;
/** Only MariaDB has `@@in_transaction`, and only it runs this kind of comment. */
const IF_OPEN_IN_MARIADB = insertOrFail("TRUE /*M! AND (@@in_transaction OR @@autocommit = 0) */");
/** `ROW_COUNT` is -1 after a statement that has failed. */
const IF_RELEASED = insertOrFail("ROW_COUNT() = 0");
const NULL_REFUSED = "1048";

/** Returns false, and inserts nothing, if no transaction is open. */
export function insertInTransaction(db: Executor, request: string): Promise<boolean> {
  return db.dialect === "postgres" ? insertInPostgres(db, request) : insertInMysql(db, request);
}

async function insertInPostgres(db: Executor, request: string): Promise<boolean> {
  const [first] = (await db.read(IF_WRITTEN, [request])).map(text);
  if (first === INSERTED) return true;
  // A transaction that has not written is open if a second statement runs in it too.
  const [second] = (await db.read(IF_SAME_TRANSACTION, [request, first ?? ""])).map(text);
  return second === INSERTED;
}

async function insertInMysql(db: Executor, request: string): Promise<boolean> {
  const hex = Buffer.from(request).toString("hex");
  const connection = await db.connection?.();
  try {
    if (connection && needsSavepoint(connection)) await insertAfterSavepoint(connection, hex);
    else await db.write(IF_OPEN_IN_MARIADB, hex);
    return true;
  } catch (error) {
    if (hasCode(error, [NULL_REFUSED])) return false;
    throw error;
  }
}

/** A guarded connection takes statements only while its block's transaction is open. */
function needsSavepoint(db: DriverObject): boolean {
  const version = db.connection?._handshakePacket?.serverVersion;
  const isMariadb = db.info?.isMariaDB() ?? version?.includes("MariaDB");
  return !isMariadb && !isGuarded(db.connection ?? db);
}

/**
 * No expression of MySQL shows a transaction, but without one it forgets a savepoint at once. The
 * statements enter the driver's queue together, so that no other can come between them.
 */
async function insertAfterSavepoint(db: DriverObject, hex: string): Promise<void> {
  for (const sql of ["SAVEPOINT handfast_open", "RELEASE SAVEPOINT handfast_open"]) {
    db.query(sql).catch(() => undefined);
  }
  await db.query(IF_RELEASED, [hex]);
}
