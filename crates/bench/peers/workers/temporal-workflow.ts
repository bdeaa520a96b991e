// The saga on Temporal. Its worker bundles this file, and runs it in a sandbox.

import { proxyActivities, proxyLocalActivities } from "@temporalio/workflow";

import type { Input } from "./rounds.js";

export interface Activities {
  step: (input: Input) => Promise<number>;
  undo: () => Promise<void>;
}

// Short, because an activity that an overloaded server loses is repeated only after this time.
const options = { startToCloseTimeout: 5000 };

export async function saga(input: Input, isLocal: boolean): Promise<void> {
  const { step, undo } = (isLocal ? proxyLocalActivities : proxyActivities)<Activities>(options);
  let begun = 0;
  try {
    while (begun < 2) {
      begun += 1;
      await step(input);
    }
  } catch (error) {
    for (; begun > 0; begun -= 1) {
      await undo();
    }
    throw error;
  }
}
