/** The declarations of a saga in code, and the types that flow from one branch to the next. */

import type { IsolationLevel, Pool } from "../database.js";
import type { Edition } from "../edition.js";
import type { Branch, Templated } from "../fields/strings.js";
import type { RetryLater } from "../handlers/retry-later.js";
import type { Trace } from "../link/transport.js";
import type * as wire from "../wire.js";
import type { AsJson, Schema } from "./schema.js";

/** The fields of a saga's definition, but for its name and branches. */
export interface DefinitionSettings<S extends Schema = Schema> extends Templated<
  Omit<wire.SagaDefinition, "name" | "branches" | "input" | "edition">
> {
  /** Has no effect. */
  edition?: Edition;
  /** The type of the input: a JSON Schema, or a schema of a library such as zod. */
  input?: S;
  /** By default, a step that has used up its retries waits for an operator: `pause`. */
  onExhausted?: wire.OnExhausted;
  /** When a committed run releases its `locks`. Default `at_end`. */
  releaseLocks?: wire.ReleaseLocks;
}

/** The settings of a saga whose functions the node calls on a route. */
export interface SagaSettings<S extends Schema = Schema> extends DefinitionSettings<S> {
  /** The name by which the node knows this service. */
  resource: string;
}

/** The settings of a saga whose functions run in workers. */
export interface WorkerSagaSettings<
  S extends Schema = Schema,
  P extends Pool = Pool,
> extends DefinitionSettings<S> {
  /** The node's resource of workers. Default `workers`. */
  workers?: string;
  /** The database that transaction steps and deliveries get as `db`. Only a worker connects. */
  pool?: P;
}

/** What every function of a saga gets. */
export interface SagaCall<Input = unknown, Outputs = Record<string, unknown>> {
  readonly input: Input;
  /** The outputs of the branches in `needs`. */
  readonly outputs: Outputs;
  readonly gid: string;
  /**
   * The same in all attempts and in the undo. Give it to a provider as an idempotency key. It is a
   * UUID, unless the version was stored with plain keys, which can exceed 64 characters.
   */
  readonly key: string;
}

/** What a function gets about the attempt that is running. */
export interface SagaAttempt extends Readonly<Trace> {
  /** From 1. For display only: attempts may overtake each other. */
  readonly attempt: number;
  /** Aborts with a `CancelledError` if the function should stop. On a route it never does. */
  readonly signal: AbortSignal;
}

/** The value at a path such as `input.lines`; `unknown` for any other expression. */
type At<T, Path> = Path extends keyof T
  ? T[Path]
  : Path extends `${infer First extends keyof T & string}.${infer Rest}`
    ? At<NonNullable<T[First]>, Rest>
    : unknown;

/** What a function with `for_each` gets in addition. */
export type ListItem<Values, Each> = [Each] extends [never]
  ? unknown
  : {
      readonly item: NonNullable<At<Values, Each>> extends readonly (infer Item)[] ? Item : unknown;
      readonly index: number;
    };

/** The output of a function that returns `T`. Nothing becomes null. */
export type OutputOf<T> =
  Awaited<T> extends infer Value
    ? // eslint-disable-next-line @typescript-eslint/no-invalid-void-type -- the result of a function
      Value extends void
      ? null
      : AsJson<Value>
    : never;

/** The output as later branches see it: a list with `for_each`, and null if it may not come. */
export type Visible<Output, Each, If, Continue> =
  | ([Each] extends [never] ? Output : Output[])
  | ([If | Extract<Continue, "continue">] extends [never] ? never : null);

/** The options that change the type of an output. Each parameter is `never` without its option. */
export interface Shape<Each, If, Continue> {
  /** An expression that gives a list. The branch runs once for each item. */
  for_each?: Each;
  /** An expression. If it is false, the branch is skipped, and its output is null. */
  if?: If;
  /** With `continue`, a refusal does not abort the run, and the output is null. */
  on_refusal?: Continue;
}

type Common = "after" | "at_once" | "retry";

/** The time limit of a function. Only a worker can stop a function, so a route refuses it. */
export interface Timeout {
  /** The time limit of one attempt of `do`, such as `2h`: 10 minutes by default, a day at most. */
  timeout?: string;
  /** `timeout` in milliseconds. */
  timeout_ms?: number;
}

/** The same for the undo. */
export interface UndoTimeout {
  /** As `timeout`, for `undo`. Default: `timeout`. */
  undo_timeout?: string;
  /** `undo_timeout` in milliseconds. */
  undo_timeout_ms?: number;
}

/** What follows when a step has used up its retries. */
export interface Exhaustion {
  /** Overrides the saga's `onExhausted`. */
  onExhausted?: wire.OnExhausted;
}

/** A limit over all workers, instances and versions. It can change without a new version. */
export interface Limit {
  /** How many calls of `do` may run at once, and how often, as in `{ rate: "5/s" }`. */
  limit?: wire.StepLimit;
}

/** A limit within each worker. It is no part of the definition, and a route refuses it. */
export interface Concurrency {
  /**
   * How many calls of `do` run at once in one worker, from 1 to 4096. Undos are not limited.
   * For a limit over all workers, use `limit`.
   */
  concurrency?: number;
}

/** The level of the function's database transaction. It is no part of the definition. */
export interface Isolation {
  /**
   * After a serialization failure or deadlock, the attempt fails and is retried.
   * Default: the level of the pool's connections.
   */
  isolation?: IsolationLevel;
}

/** A step that is a function. `Call` is what it gets, and `Lost` its output if none is known. */
export interface FunctionStep<Call, Needs, Returned, Lost>
  extends
    Timeout,
    UndoTimeout,
    Exhaustion,
    Limit,
    Concurrency,
    Pick<Branch, Common | "undo_retry" | "require" | "no_return" | "compensation"> {
  /** The earlier branches whose outputs the functions get. */
  needs?: readonly Needs[];
  /** Returns the output, or throws `Refusal`. After any other error, it is called again. */
  do: (call: Call) => Returned;
  /** The level of `do` and `undo`. Only a transaction step has one, whose output is never lost. */
  isolation?: [Lost] extends [never] ? Isolation["isolation"] : never;
  undo?: (call: Call & { readonly output: OutputOf<Returned> | Lost }) => unknown;
}

/** A delivery that is a function. */
export interface FunctionDelivery<Call, Needs, Each>
  extends
    Timeout,
    Isolation,
    Limit,
    Concurrency,
    Pick<Branch, Common | "if" | "delay" | "delay_ms" | "until" | "order_key"> {
  /** The earlier branches whose outputs the function gets. */
  needs?: readonly Needs[];
  /** An expression that gives a list. The function runs once for each item. */
  for_each?: Each;
  /** It is called until it returns. */
  do: (call: Call) => unknown;
}

type WaitTime = "delay" | "delay_ms" | "within" | "within_ms" | "until";

/** The fields of a wait that leave the type of its output alone. */
export type WaitFields = Pick<
  Branch,
  WaitTime | "signal" | "signals" | "accept" | "unused" | "require" | "after" | "id"
>;

/** The undo of a wait. `Call` is what a function gets. */
export interface WaitUndo<Call> extends Isolation, Pick<Branch, "resource" | "undo_retry"> {
  /**
   * Gets each signal that the run will not use, once for each `id`: a late one, a second one, and
   * one of a run that aborts. A function has the signal's data in `outputs`, under the wait's name,
   * and is called until it returns. Any other call needs `resource`.
   */
  undo?: ((call: Call) => unknown) | Branch["undo"];
  /** The time limit of one attempt in a worker: 10 minutes by default, a day at most. */
  undo_timeout?: string;
  /** `undo_timeout` in milliseconds. */
  undo_timeout_ms?: number;
}

/** A way in which a test makes a function fail. */
export interface Fault {
  /** Refuses with this body, instead of running. Without it, the function runs and then throws. */
  readonly refuse?: unknown;
  /** Throws this, instead of running. */
  readonly retryLater?: RetryLater | undefined;
  /** How many calls are still to fail. */
  times: number;
}

/** A function branch, as it is served. */
export interface Served extends Concurrency, Isolation {
  readonly kind: "transaction" | "external" | "delivery";
  /** Whether `do` is the undo of a wait, which the node calls as a delivery. */
  readonly isUndoOfWait?: true;
  readonly needs: readonly string[];
  readonly do: (call: never) => unknown;
  readonly undo?: ((call: never) => unknown) | undefined;
  /** The `this` of both functions. */
  readonly declared?: object;
  /** Whether it may be the run's first function, which refuses an input that lacks a default. */
  readonly checksDefaults: boolean;
  readonly faults: { do?: Fault; undo?: Fault };
}
