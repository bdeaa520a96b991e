/** The messages between a worker and the node. */

/** The most leases or results in one request. */
export const LEASES_MAX = 4096;

/** What a function has thrown. */
export interface Exception {
  type: string;
  message: string;
  stack: string;
}

/** How an attempt has ended. */
export interface CallResult {
  lease: string;
  outcome: "done" | "refused" | "failed" | "not_started";
  /** The output or the refusal, as JSON. */
  body?: string;
  needs_undo?: boolean;
  exception?: Exception;
}

/** One attempt of a function. */
export interface LeasedCall {
  lease: string;
  gid: string;
  branch: string;
  saga: string;
  version: number;
  step: string;
  verb: "do" | "undo";
  attempt: number;
  timeout_ms: number;
  headers?: Record<string, string>;
  /** JSON. */
  body: string;
}

/** A running function should stop. */
export interface StopNotice {
  lease: string;
  reason: "aborted" | "timeout" | "lost";
}

/** The fields that differ between the requests of one worker. */
export interface PollRequest {
  take: number;
  wait_ms: number;
  running?: string[];
  results?: CallResult[];
}

/** The response to either request of a worker. */
export interface PollResponse {
  lease_ms: number;
  calls?: LeasedCall[];
  stop?: StopNotice[];
  send_again?: string[];
}
