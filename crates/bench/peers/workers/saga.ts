// The saga in TypeScript: `saga.js URL worker|callers`.

import { Handfast, saga } from "handfast";

import { runRounds, step } from "./rounds.js";

const [url, role] = process.argv.slice(2);
const functions = { do: step, undo: (): void => undefined };
const bench = saga("bench-typescript", { version: 1 })
  .external("first", functions)
  .external("second", functions);

const hf = new Handfast(url);
const worker = role === "worker" ? await hf.worker(bench).start() : undefined;
await runRounds((input) => hf.saga(bench, { input }));
await worker?.stop();
