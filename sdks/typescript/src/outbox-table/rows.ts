/** Inserts and reads the rows of the outbox table. */

import { text } from "../database.js";
import { parseJson } from "../json.js";
import { withCauses } from "../log.js";
import { type DatabaseHandle, type Executor, executorOf } from "./databases.js";
import { type OutboxRequest, encodeRequest } from "./requests.js";

// The drivers for MySQL write a parameter into the statement's text. Hexadecimal digits are safe
// there with any character set, and with NO_BACKSLASH_ESCAPES.
const INSERT = {
  postgres: "INSERT INTO handfast_outbox (request) VALUES ($1)",
  mysql: "INSERT INTO handfast_outbox (request) VALUES (UNHEX(?))",
};
const SELECT = {
  postgres: "SELECT request FROM handfast_outbox ORDER BY number",
  mysql: "SELECT CAST(request AS BINARY) AS request FROM handfast_outbox ORDER BY number",
};
/** The states of PostgreSQL and MySQL, and MySQL's number, which is all that Prisma keeps. */
const MISSING_TABLE_CODES: unknown[] = ["42P01", "42S02", "1146"];
const MISSING_TABLE_CURE = "Create the outbox table with the SQL of `handfast outbox schema`.";

interface DatabaseError {
  code?: unknown;
  sqlState?: unknown;
  /** Of Prisma 6 and 7. */
  meta?: { code?: unknown; driverAdapterError?: { cause?: { originalCode?: unknown } } };
}

/** Sends nothing unless the request is fit for the node. */
export async function insertRequest(db: Executor, request: OutboxRequest): Promise<void> {
  const json = encodeRequest(request);
  const value = db.dialect === "mysql" ? Buffer.from(json).toString("hex") : json;
  await db.refuseAutocommit();
  await db.write(INSERT[db.dialect], value).then(undefined, throwWithCure);
}

/**
 * The requests in the outbox table, in the order of their rows. Through a transaction, it also
 * returns those that the transaction has not committed yet. `db` can also be a pool or an ORM.
 */
export async function readOutbox(db: DatabaseHandle): Promise<OutboxRequest[]> {
  const executor = executorOf(db);
  const values = await executor.read(SELECT[executor.dialect]).catch(throwWithCure);
  return values.map((value) => parseJson(text(value)) as OutboxRequest);
}

function isMissingTable(error: unknown): boolean {
  const { code, sqlState, meta } = Object(error) as DatabaseError;
  const codes = [code, sqlState, meta?.code, meta?.driverAdapterError?.cause?.originalCode];
  return codes.some((one) => MISSING_TABLE_CODES.includes(one));
}

/** The error keeps its class and fields, by which the application and its ORM handle it. */
function throwWithCure(error: unknown): never {
  if (withCauses(error).some(isMissingTable)) {
    const { message, stack } = error as Error;
    const cured = `${message.trimEnd().replace(/\.$/, "")}. ${MISSING_TABLE_CURE}`;
    Object.assign(error as Error, { message: cured, stack: stack?.replace(message, () => cured) });
  }
  throw error;
}
