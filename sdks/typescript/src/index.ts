/** The client of Handfast. */

export type { AuditOptions } from "./client/audit.js";
export { Handfast, type SagaOptions } from "./client.js";
export type { Snapshot, SnapshotOptions } from "./blocks/cut.js";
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
export type { EraseRequest, Erasure } from "./client/erase.js";
export type { FlowRunOptions, Flows } from "./client/flows.js";
export { JoinRefused } from "./joining/callee.js";
export type { CallResponse } from "./joining/calls.js";
export type { AnyHeaders } from "./joining/headers.js";
export type { Prepared } from "./joining/join.js";
export { Decimal, parseJson, stringifyJson } from "./json.js";
export type { RunFilter } from "./client/list.js";
export { type Lease, LeaseLostError, type LockOptions } from "./client/lock.js";
export * as migrations from "./migrations.js";
export type { Outbox, OutboxOptions } from "./blocks/outbox.js";
export type { DatabaseHandle } from "./outbox-table/databases.js";
export * as outboxTable from "./outbox-table/index.js";
export type { OutboxDelivery, OutboxRequest, OutboxStart } from "./outbox-table/requests.js";
export type { WithCommit } from "./outbox-table/with-commit.js";
export type { Committed, Finished, Outcome } from "./client/outcome.js";
export type { RunOptions } from "./request.js";
export type { RunHandle, RunResult, StartedRun, WaitOptions } from "./sagas/handle.js";
export * from "./service.js";
export type { Joinable, Joined } from "./session/joinable.js";
export { enforceNestedLocks, outsideTransaction } from "./session/scope.js";
export type { Branch, DefinitionOptions, Templated, TransactionRequest } from "./fields/strings.js";
export { escapeTemplate, type Template, template, type TemplateValue } from "./fields/template.js";
export type {
  CalledTransaction,
  StartsSagas,
  Transaction,
  TransactionOptions,
} from "./blocks/transaction.js";
export type { CallOptions, ClientOptions, Trace, Transport } from "./link/transport.js";
export type { RetryOptions } from "./blocks/tries.js";
export type { Started } from "./client/waiting.js";
export type * as wire from "./wire.js";
export type { Worker, WorkerOptions } from "./workers/worker.js";
