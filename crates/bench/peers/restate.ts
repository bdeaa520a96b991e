// The saga as a Restate service. Callers send `POST /saga/run` to Restate's server, which calls
// this program over HTTP/2.
//
// As in Restate's guide to sagas, it is a plain service and callers send no idempotency key. So
// Restate does not look for a repeated gid, which Handfast and DBOS do.

import "./with-resolvers.js";

import { createServer } from "node:http2";

import * as restate from "@restatedev/restate-sdk";

import { Refusal, call } from "./service.js";
import { HOST, setting } from "./settings.js";

/** Calls the service in a durable step. Restate retries every error but a `TerminalError`. */
function step(context: restate.Context, action: string, gid: string): Promise<void> {
  return context.run(action, async () => {
    try {
      await call(action, gid);
    } catch (error) {
      throw error instanceof Refusal ? new restate.TerminalError(error.message) : error;
    }
  });
}

async function run(context: restate.Context, { gid }: { gid: string }): Promise<string> {
  const compensations: string[] = [];
  try {
    for (const action of ["one", "two"]) {
      // Registered first, because a step that fails may have had its effect.
      compensations.unshift(`${action}-undo`);
      await step(context, action, gid);
    }
    return "committed";
  } catch (error) {
    if (error instanceof restate.TerminalError) {
      for (const action of compensations) {
        await step(context, action, gid);
      }
    }
    throw error;
  }
}

const services = [restate.service({ name: "saga", handlers: { run } })];
// `restate.serve` would listen on every interface.
createServer(restate.createEndpointHandler({ services })).listen(Number(setting("PORT")), HOST);
