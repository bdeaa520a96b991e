// Runs two-step sagas of empty functions, with the callers and a worker in this process, and prints
// one line of JSON. Run `./check build` first.
import assert from "node:assert/strict";
import { performance } from "node:perf_hooks";

import { Handfast, saga } from "handfast";

const [address, ...numbers] = process.argv.slice(2);
const [callers, seconds] = numbers.map(Number);
assert.ok(callers >= 1 && seconds > 0, "usage: bench-workers.js ADDRESS CALLERS SECONDS");

let [sagas, calls] = [0, 0];
const step = { do: () => void (calls += 1), undo: () => undefined };
const bench = saga("bench-typescript", { version: 1 })
  .external("first", step)
  .external("second", step);

const hf = new Handfast(address);
const worker = await hf.worker(bench).start();
const began = performance.now();
const elapsed = () => (performance.now() - began) / 1000;

async function call() {
  for (; elapsed() < seconds; sagas += 1) await hf.saga(bench, { input: {} });
}

await Promise.all(Array.from({ length: callers }, call));
console.log(JSON.stringify({ sagas, seconds: elapsed(), calls }));
await worker.stop();
