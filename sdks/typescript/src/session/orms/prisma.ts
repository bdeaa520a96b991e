/** Prisma, with a driver adapter and without its native engine. */

import { Block } from "../block.js";
import { driverPoolOf } from "../borrowed.js";
import { type Method, replaceMethod } from "../drivers/driver.js";
import { Scope, currentScope, outsideTransaction, runCall, withoutScope } from "../scope.js";
import { type Orm, oncePerObject } from "./orm.js";
import { separateTicks } from "./prisma-ticks.js";

interface Pool {
  ending?: boolean;
  closed?: boolean;
}

interface Adapter {
  underlyingDriver?(): Pool;
  dispose(): Promise<void>;
}

interface AdapterFactory {
  externalPool?: Pool | null;
  connect(): Promise<Adapter>;
}

interface Request {
  /** The kind is `batch` for a list that is given to `$transaction`. */
  transaction?: { kind: string };
}

/** Collects the requests of one tick into batches. */
interface Loader {
  constructor: new (options: object) => Loader;
  options: { singleLoader: Method; batchLoader: Method };
  request: Method;
}

interface Client {
  _engine?: { name?: string };
  _engineConfig?: { adapter?: AdapterFactory; transactionOptions?: { isolationLevel?: string } };
  _requestHandler: { dataloader: Loader };
  $connect?(): Promise<void>;
  $transaction: Method;
  $extends(extension: object): Client;
  $parent: Client;
  /** Of the extension for read replicas. */
  $replica?: unknown;
}

/** The extension for replicas keeps reads at the primary only in Prisma's own transactions. */
function withoutReplicas(client: Client): Client {
  if (typeof client.$replica !== "function") return client;
  if (typeof client.$parent.$replica === "function") {
    throw new TypeError("this Prisma client would read from a replica: apply `readReplicas` last");
  }
  function $primary(this: unknown): unknown {
    return this;
  }
  return client.$parent.$extends({ client: { $primary } });
}

/** The scope of a transaction that is started only to see which adapter gets it. */
class Probe extends Scope {
  adapter: Adapter | undefined;
}

const pools = new WeakMap<AdapterFactory, Pool>();
const liftedEngines = new WeakSet<object>();

const knownPool = (factory: AdapterFactory) => factory.externalPool ?? pools.get(factory);

const reportToProbes = oncePerObject((adapterClass: object) =>
  replaceMethod(adapterClass, "startTransaction", (start, args, self) => {
    let scope = currentScope();
    while (scope?.parent) scope = scope.parent;
    if (!(scope instanceof Probe)) return start(...args);
    scope.adapter = self as Adapter;
    return Promise.reject(new Error("Handfast has found the pool, and needs no transaction"));
  }),
);

/** An adapter that is given an address makes its own pool, which the client keeps private. */
async function findPool(client: Client, factory: AdapterFactory): Promise<Pool | undefined> {
  const known = knownPool(factory);
  if (known && !known.ending && !known.closed) return known;
  await client.$connect?.();
  const sample = await factory.connect();
  reportToProbes(Object.getPrototypeOf(sample) as object);
  await sample.dispose();
  const probe = withoutScope(() => new Probe("operation"));
  const started = probe.run(() => client.$transaction(() => Promise.resolve()));
  await (started as Promise<void>).catch(() => undefined);
  const pool = probe.adapter?.underlyingDriver?.();
  if (pool) pools.set(factory, pool);
  return pool;
}

/** A batch runs in the scope of the tick's first request, so each scope needs its own loader. */
const separateBatches = oncePerObject((shared: Loader) => {
  const { singleLoader, batchLoader } = shared.options;
  const options = {
    ...shared.options,
    singleLoader: (request: unknown) => runCall("operation", () => singleLoader(request)),
    batchLoader: (requests: Request[]) => {
      const kind = requests[0]?.transaction?.kind === "batch" ? "transaction" : "operation";
      return runCall(kind, () => batchLoader(requests));
    },
  };
  const loaders = new WeakMap<Scope, Loader>();
  replaceMethod(shared, "request", (request, args) => {
    const scope = currentScope();
    if (!scope) return request(...args);
    const loader = loaders.get(scope) ?? new shared.constructor(options);
    loaders.set(scope, loader);
    return Block.afterJoins(() => loader.request(...args));
  });
});

const scopeTransactions = oncePerObject((clientClass: object) =>
  replaceMethod(clientClass, "_transactionWithCallback", (run, args) =>
    Block.afterJoins(() => runCall("transaction", () => run(...args))),
  ),
);

/** The longest time that a timer takes. */
const NO_LIMIT_MS = 2 ** 31 - 1;

/** `maxWait` is for a free connection. In a block, the wait is for a turn, up to the deadline. */
function liftMaxWait({ _engine: engine, _engineConfig: config }: Client): void {
  const factory = config?.adapter;
  if (!engine || !factory || liftedEngines.has(engine)) return;
  liftedEngines.add(engine);
  replaceMethod(engine, "transaction", (transaction, args) => {
    const [action, headers, options] = args;
    const pool = action === "start" && currentScope() && knownPool(factory);
    if (!pool || !Block.joined(driverPoolOf(pool).core)) return transaction(...args);
    return transaction(action, headers, { ...(options as object), maxWait: NO_LIMIT_MS });
  });
}

/** `join` returns a client with the same extensions. */
export const prisma: Orm = {
  recognizes: (source) => typeof (source as Partial<Client>).$transaction === "function",

  poolOf(source) {
    const client = source as Client;
    const factory = client._engineConfig?.adapter;
    // The native engine calls the adapter from its own threads, where no block is known.
    if (!factory || client._engine?.name !== "ClientEngine" || !client.$connect) {
      throw new TypeError(
        "this Prisma client cannot join: give the PrismaClient itself, with a driver adapter " +
          'and, in Prisma 6, with `engineType = "client"`',
      );
    }
    separateBatches(client._requestHandler.dataloader);
    // The client is a proxy, which may hide its prototype.
    scopeTransactions(client.constructor.prototype as object);
    return outsideTransaction(() => findPool(client, factory));
  },

  watchPool: separateTicks,

  levelOf: (source) =>
    (source as Client)._engineConfig?.transactionOptions?.isolationLevel
      ?.replace(/\B[A-Z]/, " $&")
      .toLowerCase(),

  handle(source, enter) {
    liftMaxWait(source as Client);
    const client = withoutReplicas(source as Client);
    const $allOperations = ({ args, query }: { args: unknown; query: Method }) =>
      enter(async () => await query(args));
    const joined = client.$extends({ name: "handfast", query: { $allOperations } });
    const transaction: Method = (...args) => enter(() => joined.$transaction(...args));
    return new Proxy(joined, {
      get: (target, name): unknown =>
        name === "$transaction" ? transaction : Reflect.get(target, name),
    });
  },
};
