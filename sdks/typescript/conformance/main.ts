// The program that the conformance suite drives.

import { type Handfast, ProblemError, parseJson } from "handfast";

import { type Command, client, readLine, write } from "./command.js";
import * as flows from "./flows.js";
import * as services from "./services.js";
import * as transactions from "./transactions.js";

const operations: Record<string, (hf: Handfast, command: Command) => Promise<object>> = {
  ...transactions,
  ...services,
  ...flows,
};

for (;;) {
  const command = parseJson(await readLine()) as Command;
  try {
    const operation = operations[command.op];
    if (!operation) throw new Error(`there is no operation \`${command.op}\``);
    write(await operation(client(command), command));
  } catch (error) {
    const code = error instanceof ProblemError ? error.code : "other";
    write({ error: code, message: String(error) });
  }
}
