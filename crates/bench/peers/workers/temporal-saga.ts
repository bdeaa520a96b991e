// Measures Temporal's workflows of two empty activities, with callers and worker in this process.
//
// Arguments: the server's address, callers, seconds. One workflow runs before the clock starts.

import { randomUUID } from "node:crypto";
import { fileURLToPath } from "node:url";

import { Client, Connection } from "@temporalio/client";
import { DefaultLogger, NativeConnection, Runtime, Worker } from "@temporalio/worker";

import type { Activities, saga } from "./temporal-workflow.js";

const address = process.argv[2];
const [callers, seconds] = [Number(process.argv[3]), Number(process.argv[4])];
const taskQueue = "bench";

let [sagas, calls] = [0, 0];
const activities: Activities = {
  step: () => Promise.resolve(void (calls += 1)),
  undo: () => Promise.resolve(),
};

Runtime.install({ logger: new DefaultLogger("ERROR") });
const connection = await NativeConnection.connect({ address });
const workflowsPath = fileURLToPath(new URL("temporal-workflow.js", import.meta.url));
const worker = await Worker.create({ connection, taskQueue, workflowsPath, activities });
const client = new Client({ connection: await Connection.connect({ address }) });

function runSaga(): Promise<void> {
  return client.workflow.execute<typeof saga>("saga", { taskQueue, workflowId: randomUUID() });
}

await worker.runUntil(async () => {
  await runSaga();
  calls = 0;
  const began = performance.now();
  const elapsed = (): number => (performance.now() - began) / 1000;
  async function call(): Promise<void> {
    for (; elapsed() < seconds; sagas += 1) await runSaga();
  }
  await Promise.all(Array.from({ length: callers }, call));
  console.log(JSON.stringify({ sagas, seconds: elapsed(), calls }));
});
await client.connection.close();
await connection.close();
