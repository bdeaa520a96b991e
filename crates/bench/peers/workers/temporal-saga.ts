// The saga on Temporal: `temporal-saga.js regular|local ADDRESS worker|callers`.
//
// The first argument is the kind of its activities.

import { randomUUID } from "node:crypto";
import { fileURLToPath } from "node:url";

import { Client, Connection } from "@temporalio/client";
import { DefaultLogger, NativeConnection, Runtime, Worker } from "@temporalio/worker";

import { type Input, runRounds, step } from "./rounds.js";
import type { Activities, saga } from "./temporal-workflow.js";

const [kind, address, role] = process.argv.slice(2);
const taskQueue = "bench";
const client = new Client({ connection: await Connection.connect({ address }) });

function runSaga(input: Input): Promise<void> {
  return client.workflow.execute<typeof saga>("saga", {
    taskQueue,
    workflowId: randomUUID(),
    args: [input, kind === "local"],
  });
}

async function newWorker(): Promise<Worker> {
  Runtime.install({ logger: new DefaultLogger("ERROR") });
  const activities: Activities = {
    step: () => Promise.resolve(step()),
    undo: () => Promise.resolve(),
  };
  return Worker.create({
    connection: await NativeConnection.connect({ address }),
    taskQueue,
    workflowsPath: fileURLToPath(new URL("temporal-workflow.js", import.meta.url)),
    activities,
    workflowTaskPollerBehavior: { type: "autoscaling" },
    activityTaskPollerBehavior: { type: "autoscaling" },
    // The default is 40, which is less than the callers.
    maxConcurrentWorkflowTaskExecutions: 100,
  });
}

if (role === "worker") {
  await (await newWorker()).runUntil(() => runRounds(runSaga));
} else {
  await runRounds(runSaga);
}
