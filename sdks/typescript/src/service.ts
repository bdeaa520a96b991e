/** What a service needs in any framework. */

export { LATER, Refusal } from "./handlers/answers.js";
export { RetryLater } from "./handlers/retry-later.js";
export * as barrier from "./barrier.js";
export { BarrierError } from "./barrier.js";
export { BadCall, type CallKind, readCall, type ServiceCall, type WithUuidKey } from "./call.js";
export type { CallHook, CallInfo } from "./handlers/call-hook.js";
export type { DescribeError } from "./handlers/describe-error.js";
export { localTransaction } from "./database.js";
export type { Connection, ConnectionOf, IsolationLevel, Pool } from "./database.js";
export type { Edition } from "./edition.js";
export * from "./events/index.js";
export { createFenceTable, type Fence, FencedOff, guard, readFence } from "./fence.js";
export type { KeyOptions } from "./keys/keys.js";
export type { KeyRule } from "./keys/rule.js";
export type { KeyRun } from "./keys/run.js";
export { MissingHandlersError, type Registered, type UnservedRuns } from "./sagas/register.js";
export { type AnySaga, type Reason, type Saga, saga } from "./sagas/saga.js";
export type { Schema, StandardSchema } from "./sagas/schema.js";
export type { SagaStart, StartFields } from "./sagas/start-branch.js";
export type { SagaRun } from "./sagas/start.js";
export type { SagaAttempt, SagaCall, SagaSettings, WorkerSagaSettings } from "./sagas/types.js";
export {
  BadSignature,
  type Secrets,
  type SignedRequest,
  verifySignature,
} from "./handlers/signature.js";
export { type Step, type StepOptions, type Steps } from "./handlers/steps.js";
