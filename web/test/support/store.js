// PostgreSQL databases, for a cluster's store or a resource.

import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";

import { atEnd } from "./harness.js";

const [server] = (process.env.HANDFAST_TEST_POSTGRES ?? "").split(",");

/** The option of a test that needs it. */
export const skip = !server && !process.env.HANDFAST_TEST_REQUIRED && "set HANDFAST_TEST_POSTGRES";

/** Makes a database that lasts until the file's last test, and returns its address. */
export function newDatabase() {
  const name = `console_${randomBytes(6).toString("hex")}`;
  const run = (sql) => execFileSync("psql", ["-Xq", "-c", sql, server]);
  run(`CREATE DATABASE ${name}`);
  atEnd(() => run(`DROP DATABASE ${name} WITH (FORCE)`));
  return Object.assign(new URL(server), { pathname: name }).href;
}
