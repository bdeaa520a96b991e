/** TypeORM. Its subscribers hear of a commit only when the whole transaction has committed. */

import { Block, type Ending, type JoinedPool } from "../block.js";
import { driverPoolOf } from "../borrowed.js";
import { replaceMethod } from "../drivers/driver.js";
import { currentScope, runCall } from "../scope.js";
import { type Orm, callStack, loadedPrototypes, oncePerObject } from "./orm.js";

interface QueryRunner {
  manager: object;
  data: unknown;
  isTransactionActive: boolean;
  broadcaster: { broadcast(event: string): Promise<void> };
  connect(): Promise<unknown>;
  query(sql: string): Promise<unknown>;
  release(): Promise<void>;
}

interface DataSource {
  isInitialized: boolean;
  options: { isolationLevel?: string };
  driver: { master?: object; pool?: object };
  manager: object;
  createQueryRunner(...args: unknown[]): QueryRunner;
}

const DATA_SOURCE_FILE = /[\\/]data-source[\\/]DataSource\.js$/;
const NOT_FOUND =
  "TypeORM uses a joined pool, but its DataSource was not found, so its subscribers would hear " +
  "of a commit too early: join the DataSource instead of its pool";

/** The pools that have joined without their DataSource. */
const watchedPools = new WeakSet<object>();
const adaptedSources = new WeakSet<DataSource>();
const adaptedPools = new WeakSet<object>();

const poolOf = ({ driver }: DataSource): object | undefined => driver.master ?? driver.pool;
const isLoaded = (): boolean => "typeormMetadataArgsStorage" in globalThis;

function scopeCalls(manager: object): void {
  replaceMethod(manager, "transaction", (call, args) =>
    runCall("transaction", () => call(...args)),
  );
  for (const name of ["save", "remove", "softRemove", "recover"]) {
    replaceMethod(manager, name, (call, args) => runCall("operation", () => call(...args)));
  }
}

/** Tells the subscribers how a runner's transaction has ended. They can query, on a new connection. */
async function announce(runner: QueryRunner, data: unknown, ending: Ending): Promise<void> {
  await runner.release();
  if (ending === "unknown") return;
  const unused = { databaseConnection: undefined, databaseConnectionPromise: undefined };
  const state = { data, isReleased: false, isTransactionActive: false, transactionDepth: 0 };
  Object.assign(runner, unused, state);
  const rollback = ["BeforeTransactionRollback", "AfterTransactionRollback"];
  try {
    for (const event of ending === "committed" ? ["AfterTransactionCommit"] : rollback) {
      await runner.broadcaster.broadcast(event);
    }
  } finally {
    await runner.release();
  }
}

/** What TypeORM takes for a commit has only released a savepoint. */
function delayAfterCommit(runner: QueryRunner, joined: JoinedPool): void {
  let hasEnded = false;
  joined.block.afterEnd.push(() => Promise.resolve(void (hasEnded = true)));
  replaceMethod(runner.broadcaster, "broadcast", async (broadcast, args) => {
    const isCommit = args[0] === "AfterTransactionCommit" && !runner.isTransactionActive;
    if (!isCommit || hasEnded) return broadcast(...args);
    const { data } = runner;
    let isRolledBack = false;
    for (const savepoint of (await joined.connection()).savepointsAround(currentScope())) {
      savepoint.onRollback.push(() => (isRolledBack = true));
    }
    joined.block.afterEnd.push((end) => announce(runner, data, isRolledBack ? "aborted" : end));
  });
}

function adapt(source: DataSource): void {
  if (adaptedSources.has(source)) return;
  adaptedSources.add(source);
  scopeCalls(source.manager);
  replaceMethod(source, "createQueryRunner", (create, args) => {
    const pool = currentScope() && poolOf(source);
    const joined = pool ? Block.joined(driverPoolOf(pool).core) : undefined;
    if (!pool || !joined) return create(...args);
    adaptedPools.add(driverPoolOf(pool).core);
    // A replica would not show the block's own writes.
    const runner = create("master") as QueryRunner;
    scopeCalls(runner.manager);
    delayAfterCommit(runner, joined);
    return runner;
  });
}

/** A pool does not lead to its DataSource, so each DataSource checks its own pool. */
const adaptOnUse = oncePerObject((sourceClass: object) =>
  replaceMethod(sourceClass, "createQueryRunner", (create, args, self) => {
    const source = self as DataSource;
    const pool = poolOf(source);
    if (adaptedSources.has(source) || !pool || !watchedPools.has(pool)) return create(...args);
    adapt(source);
    return source.createQueryRunner(...args);
  }),
);

/** Bundlers keep the names of methods. */
const isCaller = (): boolean => callStack().includes("obtainMasterConnection");

/** `join` returns an EntityManager in a transaction, as `dataSource.transaction` gives one. */
export const typeorm: Orm = {
  recognizes: (source) => "createQueryRunner" in source && "driver" in source,

  poolOf(source) {
    if (!(source as DataSource).isInitialized) {
      throw new TypeError("the DataSource has no pool yet: await its `initialize()` before `join`");
    }
    // At once, because the application may use it without awaiting the `join`.
    adapt(source as DataSource);
    return poolOf(source as DataSource);
  },

  watchPool({ core }) {
    if (!isLoaded() || watchedPools.has(core)) return;
    watchedPools.add(core);
    loadedPrototypes(DATA_SOURCE_FILE, "DataSource", "createQueryRunner").forEach(adaptOnUse);
  },

  refusal: ({ core }) =>
    isLoaded() && !adaptedPools.has(core) && isCaller() ? new TypeError(NOT_FOUND) : undefined,

  levelOf: (source) => (source as DataSource).options.isolationLevel?.toLowerCase(),

  async handle(given, _, block) {
    const source = given as DataSource;
    const runner = source.createQueryRunner();
    await runner.connect();
    Object.assign(runner, { isTransactionActive: true, transactionDepth: 1 });
    block.afterEnd.push((ending) => announce(runner, runner.data, ending));
    block.beforeCommit.push(() => runner.broadcaster.broadcast("BeforeTransactionCommit"));
    await runner.broadcaster.broadcast("BeforeTransactionStart");
    await runner.broadcaster.broadcast("AfterTransactionStart");
    return runner.manager;
  },
};
