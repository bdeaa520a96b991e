// The saga on Temporal. Its worker bundles this file, and runs it in a sandbox.

import { proxyActivities } from "@temporalio/workflow";

export interface Activities {
  step: (name: string) => Promise<void>;
  undo: (name: string) => Promise<void>;
}

// Short, because an activity that an overloaded server loses is repeated only after this time.
const { step, undo } = proxyActivities<Activities>({ startToCloseTimeout: "5 seconds" });

export async function saga(): Promise<void> {
  const begun: string[] = [];
  try {
    for (const name of ["first", "second"]) {
      begun.push(name);
      await step(name);
    }
  } catch (error) {
    for (const name of begun.reverse()) {
      await undo(name);
    }
    throw error;
  }
}
