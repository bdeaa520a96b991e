/** Starts a run of a saga in code, with the version that the code has. */

import { ProblemError } from "../errors.js";
import { type Outcome, pathOf } from "../outcome.js";
import type { Transport } from "../transport.js";
import type * as wire from "../wire.js";
import type { AnySaga } from "./saga.js";
import { type Accepted, SchemaMismatch } from "./schema.js";
import { type WrittenInput, repeatedInput, writeInput } from "./values.js";

/** A run of a saga in code. */
export type SagaRun<S> = Omit<wire.RunSaga, "input" | "version"> & { input: Accepted<S> };

/** Checks the input, and gives `send` the saga's name and the request. */
export async function startInCode(
  transport: Transport,
  { declaration: { name, settings } }: AnySaga,
  run: wire.RunSaga,
  send: (name: string, run: wire.RunSaga) => Promise<Outcome>,
): Promise<Outcome> {
  let input: WrittenInput = { json: run.input, made: [] };
  try {
    input = await writeInput(settings.input, run.input ?? {}).catch(refuseInput);
    // An input that is left out stays so.
    if (run.input == null && input.made.length === 0) input = { json: run.input, made: [] };
    return await send(name, { ...run, input: input.json, version: settings.version });
  } catch (error) {
    const mayExist =
      error instanceof ProblemError && ["other_content", "bad_input"].includes(error.code);
    if (!mayExist || !run.gid) throw error;
    // A repeated request has new defaults, and may reach other code. It must still find its run.
    const first = await transport
      .request<wire.Transaction>("GET", pathOf(run.gid))
      .catch((failure: unknown) => {
        throw failure instanceof ProblemError && failure.status < 500 ? error : failure;
      });
    const [saga, version] = first.saga?.split("@") ?? [];
    const isSameRequest = Number(version) === settings.version && input.made.length === 0;
    if (saga !== name || isSameRequest) throw error;
    const repeated = repeatedInput(input, first.input);
    return send(name, { ...run, input: repeated, version: Number(version) });
  }
}

function refuseInput(error: unknown): never {
  if (!(error instanceof SchemaMismatch)) throw error;
  const [title, detail] = ["The input does not fit the saga's type", error.message];
  throw new ProblemError({ type: "about:blank", status: 400, code: "bad_input", title, detail });
}
