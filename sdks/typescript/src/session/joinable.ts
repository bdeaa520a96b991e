/** What a block can join: a pool, or an ORM that uses one. No ORM is imported. */

import type { Connection, ConnectionOf, Pool } from "../database.js";
import { Block } from "./block.js";
import { type Borrowed, driverPoolOf } from "./borrowed.js";
import type { DriverPool, Lender } from "./drivers/driver.js";
import { drizzle } from "./orms/drizzle.js";
import { introduceToPrisma, prisma8 } from "./orms/prisma-8.js";
import { prisma } from "./orms/prisma.js";
import { typeorm } from "./orms/typeorm.js";

type DataSource<Manager = unknown> = { createQueryRunner: unknown; manager: Manager };
type OrmClient =
  | { $transaction: unknown }
  | { select: unknown; transaction: unknown }
  | { contract: unknown; orm: unknown; runtime: unknown };
type CallbackPool<P = Pool> = { promise(): P; getConnection: unknown };

/** A pool of `pg`, `mysql2` or `mariadb`, or the main object of TypeORM, Prisma or Drizzle. */
export type Joinable = Pool | CallbackPool | DataSource | OrmClient;

/** What works inside the transaction: a connection, TypeORM's EntityManager, or the ORM's client. */
export type Joined<J extends Joinable> =
  J extends DataSource<infer Manager>
    ? Manager
    : J extends OrmClient
      ? J
      : J extends CallbackPool<infer P extends Pool>
        ? ConnectionOf<P>
        : J extends Pool
          ? ConnectionOf<J>
          : Connection;

/** The pool of a joinable object, and how the application works on its connection. */
export interface JoinTarget {
  pool: DriverPool;
  /** The isolation level of the ORM's own transactions, if its options have one. */
  level: string | undefined;
  /** Call it after the block has captured the pool. The result may be a promise. */
  handle(block: Block, borrowed: Borrowed): unknown;
}

const ORMS = [typeorm, prisma, prisma8, drizzle];

const joinResults = new WeakSet<object>();

/** Whether `join` has made this object of an ORM, which works only in its block's transaction. */
export function isJoinResult(db: object): boolean {
  return joinResults.has(db);
}

/** The pool, which lends no connection to an ORM that would misreport the outcome. */
function withRefusals(pool: DriverPool): DriverPool {
  const refusal = (): Promise<never> | undefined => {
    const joined = Block.joined(pool.core);
    if (!joined || joined.block.isHandler) return undefined;
    const error = ORMS.map((orm) => orm.refusal?.(pool)).find(Boolean);
    return error && Promise.reject(error);
  };
  const lend = (lender: Lender): Promise<object> | undefined => {
    const lent = refusal() ?? lender();
    return lent && introduceToPrisma(pool, lent);
  };
  return { ...pool, intercept: (lender) => pool.intercept(() => lend(lender)) };
}

/** @throws TypeError if the writes of `source` cannot be kept in a transaction. */
export function targetOf(source: object): JoinTarget | Promise<JoinTarget> {
  const orm = ORMS.find((one) => one.recognizes(source));
  const target = (pool: DriverPool): JoinTarget => {
    for (const other of ORMS) if (other !== orm) other.watchPool?.(pool);
    const level = orm?.levelOf?.(source);
    return {
      pool: withRefusals(pool),
      level,
      handle: orm
        ? async (block, { shared }) => {
            // The session may have begun with an earlier join of the same pool.
            await shared.requireLevel(level);
            const enter = block.entryTo(pool, shared);
            const joined = await enter(() => orm.handle(source, enter, block));
            if (joined !== source) joinResults.add(joined as object);
            return joined;
          }
        : (_, { client }) => client,
    };
  };
  const pool = orm ? orm.poolOf(source) : source;
  // Where possible without waiting, so that even a `join` that is not awaited takes effect at once.
  if (pool instanceof Promise) return pool.then(driverPoolOf).then(target);
  return target(driverPoolOf(pool));
}
