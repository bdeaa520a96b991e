// Runs the rounds that run.py asks for, in the TypeScript programs.

import { createInterface } from "node:readline";

export interface Input {
  caller: number;
}

let calls = 0;

export function step(): number {
  calls += 1;
  return 1;
}

export async function runRounds(runSaga: (input: Input) => Promise<unknown>): Promise<void> {
  for await (const line of createInterface({ input: process.stdin })) {
    const [callers = 0, seconds = 0] = line.split(" ").map(Number);
    const began = performance.now();
    const elapsed = (): number => (performance.now() - began) / 1000;
    let sagas = 0;
    const call = async (caller: number): Promise<void> => {
      for (; elapsed() < seconds; sagas += 1) await runSaga({ caller });
    };
    await Promise.all(Array.from({ length: callers }, (_, caller) => call(caller)));
    console.log(JSON.stringify({ sagas, seconds: elapsed(), calls }));
  }
}
