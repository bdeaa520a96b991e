/** The builder of a saga in code. Its type grows with the output of each branch. */

import type { WithUuidKey } from "../call.js";
import type { ConnectionOf, Pool } from "../database.js";
import type { Branch, DefinitionOptions } from "../fields/strings.js";
import type * as wire from "../wire.js";
import { Declaration, type Declared } from "./declaration.js";
import type { Accepted, Parsed, Schema, StandardSchema } from "./schema.js";
import { type SagaStart, type StartFields, startBranch } from "./start-branch.js";
import type {
  Exhaustion,
  FunctionDelivery,
  FunctionStep,
  ListItem,
  OutputOf,
  SagaAttempt,
  SagaCall,
  Shape,
  Visible,
  WaitFields,
  WaitUndo,
  WorkerSagaSettings,
} from "./types.js";

type Call<S, Outputs, Needs extends keyof Outputs, Each> = SagaCall<
  Parsed<S>,
  Pick<Outputs, Needs>
> &
  SagaAttempt &
  WithUuidKey &
  ListItem<{ input: Accepted<S> } & Outputs, Each>;

type WithDb<Db> = [Db] extends [never]
  ? unknown
  : {
      /** A connection in the barrier's transaction, which the function must not end. */
      readonly db: Db;
    };

type OrNull<Outputs> = { [Name in keyof Outputs]: Outputs[Name] | null };

type Typed<Output> = {
  /** The type of the output, in a library such as zod. It is checked before a function gets it. */
  output?: StandardSchema<unknown, Output>;
};

/** Any saga in code. */
export interface AnySaga<S = unknown, Outputs = unknown> {
  /** For the SDK's own use. */
  readonly declaration: Declaration;
  /** Only carries the type of the input. */
  readonly schema?: S;
  /** Only carries the types of the outputs. */
  readonly outputTypes?: Outputs;
}

/** Begins the declaration of a saga whose steps are functions that run in workers. */
export function saga<const S extends Schema, P extends Pool = never>(
  name: string,
  settings: WorkerSagaSettings<S, P>,
): Saga<ConnectionOf<P>, S, unknown> {
  return new Saga(new Declaration(name, settings));
}

/**
 * One version of a saga whose steps are functions. `saga(…)` makes one for workers, and
 * `steps(…).saga(…)` for a route. Each method adds a branch after the earlier ones, and throws
 * `TypeError` for a mistake in it.
 */
export class Saga<Db, S, Outputs> implements AnySaga<S, Outputs> {
  declare readonly schema?: S;
  declare readonly outputTypes?: Outputs;

  constructor(readonly declaration: Declaration) {}

  /**
   * A step that changes your database and nothing else. It commits together with the barrier, so it
   * takes effect exactly once, and its undo runs only if it has.
   */
  transaction<
    Name extends string,
    Returned,
    Needs extends keyof Outputs = never,
    Each extends string = never,
    If extends string = never,
    Continue extends wire.OnRefusal = never,
  >(
    name: Name,
    step: Shape<Each, If, Continue> &
      FunctionStep<Call<S, Outputs, Needs, Each> & WithDb<Db>, Needs, Returned, never>,
  ): Saga<Db, S, Outputs & Record<Name, Visible<OutputOf<Returned>, Each, If, Continue>>> {
    this.declaration.addFunction(name, "transaction", step as Declared);
    return this.#grown();
  }

  /**
   * A step with any other effect, such as a charge. It runs at least once, always with the same
   * `key`, and outside any transaction. Its undo runs whenever it may have begun, also after a
   * refusal, with `null` as output if it never returned.
   */
  external<
    Name extends string,
    Returned,
    Needs extends keyof Outputs = never,
    Each extends string = never,
    If extends string = never,
    Continue extends wire.OnRefusal = never,
  >(
    name: Name,
    step: Shape<Each, If, Continue> &
      FunctionStep<Call<S, Outputs, Needs, Each>, Needs, Returned, null>,
  ): Saga<Db, S, Outputs & Record<Name, Visible<OutputOf<Returned>, Each, If, Continue>>> {
    this.declaration.addFunction(name, "external", step as Declared);
    return this.#grown();
  }

  /** A wait for a signal or a time, or with only `require`, a check. */
  wait<
    Name extends string,
    Output = unknown,
    If extends string = never,
    Continue extends wire.OnTimeout = never,
  >(
    name: Name,
    wait: WaitFields &
      Typed<Output> &
      WaitUndo<Call<S, Record<Name, Output>, Name, never> & WithDb<Db>> & {
        if?: If;
        on_timeout?: Continue;
      },
  ): Saga<Db, S, Outputs & Record<Name, Visible<Output, never, If, Continue>>> {
    this.declaration.addWait(name, wait);
    return this.#grown();
  }

  /**
   * Any branch of the API, such as a call to another service or an SQL step. Its plain strings are
   * text, unless `literalStrings` is false; `template(…)` refers to the input and to outputs.
   */
  branch<
    Name extends string,
    Output = unknown,
    Each extends string = never,
    If extends string = never,
    Continue extends wire.OnRefusal = never,
  >(
    name: Name,
    branch: Omit<Branch, "name" | keyof Shape<never, never, never>> &
      Shape<Each, If, Continue> &
      Exhaustion &
      Typed<Output>,
    { literalStrings }: Pick<DefinitionOptions, "literalStrings"> = {},
  ): Saga<Db, S, Outputs & Record<Name, Visible<Output, Each, If, Continue>>> {
    this.declaration.addBranch({ ...branch, name }, literalStrings);
    return this.#grown();
  }

  /** A function that runs after the commit: exactly once in `db`, and at least once elsewhere. */
  afterCommit<Needs extends keyof Outputs = never, Each extends string = never>(
    name: string,
    delivery: FunctionDelivery<Call<S, Outputs, Needs, Each> & WithDb<Db>, Needs, Each>,
  ): this {
    this.declaration.addFunction(name, "delivery", delivery as Declared);
    return this;
  }

  /** As {@link afterCommit}, but after an abort and its undos. Outputs that never came are null. */
  afterAbort<Needs extends keyof Outputs = never, Each extends string = never>(
    name: string,
    delivery: FunctionDelivery<
      Call<S, OrNull<Outputs>, Needs, Each> & WithDb<Db> & { readonly reason: Reason },
      Needs,
      Each
    >,
  ): this {
    this.declaration.addFunction(name, "delivery", { ...(delivery as Declared), when: "aborted" });
    return this;
  }

  /** Starts a run of another saga after the commit. Nothing waits for that run, or undoes it. */
  startSaga(name: string, saga: AnySaga | string, run: SagaStart, fields: StartFields = {}): this {
    this.declaration.addBranch(startBranch(saga, run, { ...fields, name }));
    return this;
  }

  /** The ordinary definition that the node stores, and that `handfast saga test` reads. */
  definition(): wire.SagaDefinition {
    return this.declaration.definition();
  }

  #grown<More>(): Saga<Db, S, More> {
    return this as unknown as Saga<Db, S, More>;
  }
}

/** Why a run has aborted. */
export interface Reason {
  readonly code: string;
  readonly message: string;
  readonly branch: string | null;
  /** The body of the refusal, if there was one. */
  readonly body: unknown;
}
