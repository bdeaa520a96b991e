// The program that the conformance suite drives.

import {
  DeciderError,
  type Handfast,
  MissingHandlersError,
  ProblemError,
  ProjectionError,
  Refusal,
  UnreachableError,
  parseJson,
} from "handfast";

import { type Command, client, readLine, write } from "./command.js";
import * as flows from "./flows.js";
import * as history from "./history.js";
import * as services from "./services.js";
import * as transactions from "./transactions.js";

type Operations = Record<string, (hf: Handfast, command: Command) => Promise<object>>;

const operations: Operations = {
  ...transactions,
  ...services,
  ...flows,
  ...history,
};

function failure(error: unknown): object {
  if (error instanceof MissingHandlersError) return { error: error.code, missing: error.missing };
  if (error instanceof Refusal) return { error: "refused" };
  const hasCode =
    error instanceof ProblemError ||
    error instanceof DeciderError ||
    error instanceof ProjectionError;
  if (hasCode) return { error: error.code };
  return { error: "other", message: String(error), unreachable: error instanceof UnreachableError };
}

for (;;) {
  const command = parseJson(await readLine()) as Command;
  try {
    // Most programs need neither Express nor Zod, which are slow to load.
    const isForSagas = command.op.startsWith("code_");
    const known: Operations = isForSagas ? await import("./sagas.js") : operations;
    const operation = known[command.op];
    if (!operation) throw new Error(`there is no operation \`${command.op}\``);
    write(await operation(client(command), command));
  } catch (error) {
    write(failure(error));
  }
}
