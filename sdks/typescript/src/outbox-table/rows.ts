/** Inserts and reads the rows of the outbox table. */

import { text } from "../database.js";
import { parseJson } from "../json.js";
import { type DatabaseHandle, type Executor, executorOf } from "./databases.js";
import { throwWithCure } from "./errors.js";
import { insertInTransaction } from "./insert.js";
import { type OutboxRequest, encodeRequest } from "./requests.js";

const SELECT = {
  postgres: "SELECT request AS value FROM handfast_outbox ORDER BY number",
  mysql: "SELECT CAST(request AS BINARY) AS value FROM handfast_outbox ORDER BY number",
};
const NO_TRANSACTION =
  "`withCommit` needs an open transaction, and its connection has none: call it after BEGIN, and " +
  "let all tasks that use the connection end before the transaction does";

/** Sends nothing unless the request is fit for the node. */
export async function insertRequest(db: Executor, request: OutboxRequest): Promise<void> {
  const json = encodeRequest(request);
  await db.refuseWrongHandle();
  const isInserted = await insertInTransaction(db, json).catch(throwWithCure);
  if (!isInserted) throw new TypeError(NO_TRANSACTION);
}

/**
 * The requests in the outbox table, in the order of their rows. Through a transaction, it also
 * returns those that the transaction has not committed yet. `db` can also be a pool or an ORM.
 */
export async function readOutbox(db: DatabaseHandle): Promise<OutboxRequest[]> {
  const executor = executorOf(db);
  const values = await executor.read(SELECT[executor.dialect], []).catch(throwWithCure);
  return values.map((value) => parseJson(text(value)) as OutboxRequest);
}
