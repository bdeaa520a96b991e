/**
 * Nested transactions can take turns only if it is known which code is inside which. A pool does not
 * lead to its client, but Prisma runs each `$transaction` through a global helper for tracing.
 */

import { Scope, currentScope } from "../scope.js";

interface TracingHelper {
  runInChildSpan(span: string | { name: string }, work: () => unknown): unknown;
}

type Instrumentation = { helper?: TracingHelper } | undefined;

/** Prisma prefers the global with its version, and looks for it at each call. */
const GLOBAL = "PRISMA_INSTRUMENTATION";
const VERSIONED_GLOBALS = [`V6_${GLOBAL}`, `V7_${GLOBAL}`];

/** What Prisma does without a helper. */
const NO_TRACING = {
  isEnabled: () => false,
  getTraceParent: () => "00-10-10-00",
  getActiveContext: () => undefined,
  dispatchEngineSpans(_spans: unknown, logs?: unknown[], emit?: (log: unknown) => void): void {
    for (const log of logs ?? []) emit?.(log);
  },
  runInChildSpan: (_span: unknown, work: () => unknown) => work(),
};

const watchedGlobals = new Set<string>();
let startingTransactions = 0;

/** Whether the request that Prisma now makes is in the list of a `$transaction`. */
export function isInBatch(): boolean {
  return startingTransactions > 0;
}

function withScopes(helper: TracingHelper): TracingHelper {
  const runInChildSpan: TracingHelper["runInChildSpan"] = (span, work) => {
    const run = () => helper.runInChildSpan(span, work);
    if (typeof span === "string" || span.name !== "transaction") return run();
    startingTransactions += 1;
    try {
      return new Scope("span").run(run);
    } finally {
      startingTransactions -= 1;
    }
  };
  return new Proxy(helper, {
    get(target, name): unknown {
      const value: unknown = name === "runInChildSpan" ? runInChildSpan : Reflect.get(target, name);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
}

/** From now on, each `$transaction` in a block has a scope. The application's helper still runs. */
export function scopeSpans(): void {
  for (const name of VERSIONED_GLOBALS) {
    const before = Object.getOwnPropertyDescriptor(globalThis, name);
    // An instrumentation deletes the global when it is disabled.
    if (before?.get && watchedGlobals.has(name)) continue;
    watchedGlobals.add(name);
    // It may be the accessor of another copy of the SDK.
    const stored = Object.defineProperty<{ value?: Instrumentation }>(
      {},
      "value",
      before ?? { writable: true },
    );
    Object.defineProperty(globalThis, name, {
      configurable: true,
      set: (value: Instrumentation) => void (stored.value = value),
      get(): Instrumentation {
        if (!currentScope()) return stored.value;
        const unversioned = Reflect.get(globalThis, GLOBAL) as Instrumentation;
        return { helper: withScopes(stored.value?.helper ?? unversioned?.helper ?? NO_TRACING) };
      },
    });
  }
}
