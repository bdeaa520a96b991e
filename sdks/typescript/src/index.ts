/** The client of Handfast. */

export type { AuditOptions } from "./audit.js";
export { Handfast, type SagaOptions } from "./client.js";
export type { Snapshot, SnapshotOptions } from "./cut.js";
export {
  AbortedError,
  CancelledError,
  HandfastError,
  PausedError,
  ProblemError,
  TooLateError,
  UnknownError,
  UnreachableError,
} from "./errors.js";
export type { FlowRunOptions, Flows } from "./flows.js";
export { JoinRefused } from "./joining/callee.js";
export type { CallResponse } from "./joining/calls.js";
export type { AnyHeaders } from "./joining/headers.js";
export type { Prepared } from "./joining/join.js";
export { Decimal, parseJson, stringifyJson } from "./json.js";
export type { RunFilter } from "./list.js";
export { type Lease, LeaseLostError, type LockOptions } from "./lock.js";
export * as migrations from "./migrations.js";
export type { Outbox, OutboxOptions } from "./outbox.js";
export type { Committed, Finished, Outcome } from "./outcome.js";
export type { RunOptions } from "./request.js";
export type { RunHandle, RunResult, StartedRun, WaitOptions } from "./sagas/handle.js";
export * from "./service.js";
export type { Joinable, Joined } from "./session/joinable.js";
export { enforceNestedLocks, outsideTransaction } from "./session/scope.js";
export type { Branch, DefinitionOptions, Templated, TransactionRequest } from "./strings.js";
export { escapeTemplate, type Template, template, type TemplateValue } from "./template.js";
export type { CalledTransaction, Transaction, TransactionOptions } from "./transaction.js";
export type { CallOptions, ClientOptions, Trace, Transport } from "./transport.js";
export type { RetryOptions } from "./tries.js";
export type { Started } from "./waiting.js";
export type * as wire from "./wire.js";
export type { Worker, WorkerOptions } from "./workers/worker.js";
