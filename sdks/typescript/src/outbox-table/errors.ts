/** The errors of the outbox table's statements, as the drivers and ORMs report them. */

import { withCauses } from "../log.js";

/** The states of PostgreSQL and MySQL, and MySQL's number, which is all that Prisma keeps. */
const MISSING_TABLE_CODES = ["42P01", "42S02", "1146"];
const MISSING_TABLE_CURE = "Create the outbox table with the SQL of `handfast outbox schema`.";

interface DatabaseError {
  code?: unknown;
  errno?: unknown;
  sqlState?: unknown;
  /** Of Prisma 6 and 7. */
  meta?: { code?: unknown; driverAdapterError?: { cause?: { originalCode?: unknown } } };
}

/** Whether the error or one of its causes has one of these SQL states or numbers of MySQL. */
export function hasCode(error: unknown, wanted: readonly string[]): boolean {
  return withCauses(error).some((one) => {
    const { code, errno, sqlState, meta } = Object(one) as DatabaseError;
    const ofPrisma = [meta?.code, meta?.driverAdapterError?.cause?.originalCode];
    return [code, errno, sqlState, ...ofPrisma].some((found) => wanted.includes(String(found)));
  });
}

/** The error keeps its class and fields, by which the application and its ORM handle it. */
export function throwWithCure(error: unknown): never {
  if (hasCode(error, MISSING_TABLE_CODES)) {
    const { message, stack } = error as Error;
    const cured = `${message.trimEnd().replace(/\.$/, "")}. ${MISSING_TABLE_CURE}`;
    Object.assign(error as Error, { message: cured, stack: stack?.replace(message, () => cured) });
  }
  throw error;
}
