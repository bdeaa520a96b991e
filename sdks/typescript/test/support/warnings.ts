import type { TestContext } from "node:test";

/** Silences the warnings of the process, and gives the list that gains those with this code. */
export function collectWarnings(t: TestContext, code: string): string[] {
  const warnings: string[] = [];
  t.mock.method(process, "emitWarning", (message: string, options?: { code?: string }) => {
    if (options?.code === code) warnings.push(message);
  });
  return warnings;
}
