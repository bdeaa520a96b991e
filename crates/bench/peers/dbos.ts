// The saga as a DBOS workflow. DBOS is a library, so this program takes the callers' requests
// itself, and runs each workflow at once, without a queue. The gid is the id of the workflow.
// A request to `/queue` sets up a queue instead, which the benchmark fills by SQL.

import { type IncomingMessage, createServer } from "node:http";
import { json } from "node:stream/consumers";

import { DBOS } from "@dbos-inc/dbos-sdk";

import { Refusal, call } from "./service.js";
import { HOST, setting } from "./settings.js";

interface QueueSettings {
  workerConcurrency: number;
  minPollingIntervalMs: number;
}

/** Calls the service in a durable step, with retries. */
function step(action: string, gid: string): Promise<void> {
  return DBOS.runStep(() => call(action, gid), {
    name: action,
    retriesAllowed: true,
    maxAttempts: 10,
    shouldRetry: (error) => !(error instanceof Refusal),
  });
}

async function run(gid: string): Promise<string> {
  const compensations: string[] = [];
  try {
    for (const action of ["one", "two"]) {
      // Registered first, because a step that fails may have had its effect.
      compensations.unshift(`${action}-undo`);
      await step(action, gid);
    }
    return "committed";
  } catch (error) {
    for (const action of compensations) {
      await step(action, gid);
    }
    throw error;
  }
}

const saga = DBOS.registerWorkflow(run, { name: "saga" });

async function handle(request: IncomingMessage): Promise<string> {
  if (request.url === "/queue") {
    const options = (await json(request)) as QueueSettings;
    const queue = await DBOS.registerQueue("sagas", { ...options, onConflict: "always_update" });
    return queue.name;
  }
  const { gid } = (await json(request)) as { gid: string };
  return DBOS.withNextWorkflowID(gid, () => saga(gid));
}

DBOS.setConfig({
  name: "peer",
  systemDatabaseUrl: setting("DATABASE_URL"),
  systemDatabasePoolSize: Number(setting("POOL_SIZE")),
  enableOTLP: false,
  tracingEnabled: false,
  logLevel: "error",
});
await DBOS.launch();

createServer((request, response) => {
  response.setHeader("content-type", "application/json");
  handle(request).then(
    (outcome) => response.end(JSON.stringify(outcome)),
    (error: unknown) => {
      response.statusCode = 500;
      response.end(JSON.stringify(String(error)));
    },
  );
}).listen(Number(setting("PORT")), HOST);
