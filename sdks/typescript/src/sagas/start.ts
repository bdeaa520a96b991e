/** Starts a run of a saga in code, with the version that the code has. */

import { ProblemError, UsageError } from "../errors.js";
import { stringifyJson } from "../json.js";
import { type Outcome, pathOf } from "../client/outcome.js";
import { Block } from "../session/block.js";
import { testMode } from "../blocks/test-mode.js";
import { type CallOptions, type Transport, escape } from "../link/transport.js";
import type * as wire from "../wire.js";
import { defaultsIn, isTime } from "./defaults.js";
import type { AnySaga } from "./saga.js";
import { type Accepted, SchemaMismatch } from "./schema.js";
import { type Path, differences, partAt, withPart } from "./trees.js";
import { type WrittenInput, writeInput } from "./values.js";

/** A run of a saga in code. */
export type SagaRun<S> = Omit<wire.RunSaga, "input" | "version"> & { input: Accepted<S> };

type Defaults = ReturnType<typeof defaultsIn>;

/** By a saga's label. Only a node for development changes a stored version. */
let knownDefaults = new WeakMap<Transport, Map<string, Defaults>>();

/** Call it when a stored version has been replaced. */
export function forgetDefaults(): void {
  knownDefaults = new WeakMap();
}

/** @throws TypeError inside a block, whose abort the run would survive. */
export function refuseInsideBlock(name: string): void {
  if (!Block.isAnyOpen()) return;
  throw new UsageError(
    `saga ${name} is started inside a block, and would run even if the block aborts: start it ` +
      "with the commit by `tx.startSaga` or `hf.withCommit`, or at once in `outsideTransaction`",
  );
}

/** The checked input, as a first call of {@link startInCode} sends it. */
export async function inputToSend(
  transport: Transport,
  { declaration: { name, settings } }: AnySaga,
  given: unknown,
): Promise<unknown> {
  const input = await writeInput(settings.input, given ?? {}).catch(refuseInput);
  return withoutStored(given, input, () => storedDefaults(transport, name, settings.version, {}));
}

/** The checked input with all its defaults, since only the node knows which of them it has. */
export async function inputWithDefaults(
  { declaration: { settings } }: AnySaga,
  given: unknown,
): Promise<unknown> {
  const input = await writeInput(settings.input, given ?? {}).catch(refuseInput);
  return withoutStored(given, input, () => Promise.resolve([]));
}

async function withoutStored(
  given: unknown,
  { json, steady }: WrittenInput,
  readStored: () => Promise<Defaults>,
): Promise<unknown> {
  const stored = steady.length > 0 && !testMode.recorder ? await readStored() : [];
  const own = without(
    json,
    steady.filter((path) => isStored(stored, json, path)),
  );
  // An input that is left out stays so.
  return given == null && stringifyJson(own) === "{}" ? given : own;
}

/** Checks the input, and gives `send` the saga's name and the request. */
export async function startInCode(
  transport: Transport,
  { declaration: { name, settings } }: AnySaga,
  run: wire.RunSaga,
  send: (name: string, run: wire.RunSaga) => Promise<Outcome>,
  limits: CallOptions,
): Promise<Outcome> {
  let input: WrittenInput = { json: run.input, made: [], steady: [] };
  const requestFor = async (json: unknown, version: number): Promise<wire.RunSaga> => {
    const readStored = () => storedDefaults(transport, name, version, limits);
    return {
      ...run,
      input: await withoutStored(run.input, { ...input, json }, readStored),
      version,
    };
  };
  try {
    input = await writeInput(settings.input, run.input ?? {}).catch(refuseInput);
    return await send(name, await requestFor(input.json, settings.version));
  } catch (error) {
    if (!mayHaveRun(error) || !run.gid || testMode.recorder) throw error;
    // A repeated request has new defaults, and may reach other code. It must still find its run.
    const first = await transport
      .request<wire.Transaction>("GET", pathOf(run.gid))
      .catch((failure: unknown) => {
        throw failure instanceof ProblemError && failure.status < 500 ? error : failure;
      });
    const [saga, version] = first.saga?.split("@") ?? [];
    const isSameRequest = Number(version) === settings.version && !hasDefaults(input);
    if (saga !== name || isSameRequest) throw error;
    let refusal = error;
    const inputs = [...repeatedInputs(input, first.input)];
    const requests: wire.RunSaga[] = [];
    for (const json of inputs) requests.push(await requestFor(json, Number(version)));
    // A start through the outbox table has also sent the defaults that the node has.
    if (input.steady.length > 0) {
      requests.push({ ...run, input: inputs[0], version: Number(version) });
    }
    for (const request of requests) {
      try {
        return await send(name, request);
      } catch (next) {
        if (!mayHaveRun(next)) throw next;
        if (refusal.code !== "other_content") refusal = next;
      }
    }
    throw refusal;
  }
}

function mayHaveRun(error: unknown): error is ProblemError {
  return error instanceof ProblemError && ["other_content", "bad_input"].includes(error.code);
}

/**
 * The defaults that the node fills in. They are not sent, because the node compares requests as
 * they were sent, and a start by name must find the same run.
 */
async function storedDefaults(
  transport: Transport,
  name: string,
  version: number,
  limits: CallOptions,
): Promise<Defaults> {
  const known = knownDefaults.get(transport) ?? new Map<string, Defaults>();
  knownDefaults.set(transport, known);
  const label = `${name}@${version}`;
  if (!known.has(label)) {
    const path = `/v1/sagas/${escape(name)}`;
    try {
      const { definition } = await transport.request<wire.Saga>("GET", path, {
        ...limits,
        query: { version },
      });
      known.set(label, defaultsIn(definition.input));
    } catch (error) {
      // The start itself reports a missing saga or right.
      if (!(error instanceof ProblemError && [403, 404].includes(error.status))) throw error;
    }
  }
  return known.get(label) ?? [];
}

function isStored(stored: Defaults, json: unknown, path: Path): boolean {
  const named = stored.filter(({ field }) => field === path.at(-1));
  return named.some(({ value }) => differences(value, partAt(json, path)).length === 0);
}

function without(json: unknown, paths: Path[]): unknown {
  return paths.reduce((whole, path) => withPart(whole, path, undefined), json);
}

/**
 * The inputs that the first start of the run with the input `stored` may have sent. Version 0.4.0
 * filled in only the steady defaults that came from the clock, and a start by name fills in none.
 */
function repeatedInputs({ json, made, steady }: WrittenInput, stored: unknown): Set<unknown> {
  // A day may have passed. Any other difference shows that the first start had another value.
  const isChanged = (path: Path) =>
    differences(partAt(json, path), partAt(stored, path), path).some(
      (inner) => !isTime(partAt(json, inner)),
    );
  const first = [...made, ...steady].reduce(
    (whole, path) => withPart(whole, path, partAt(stored, path)),
    json,
  );
  const constants = steady.filter((path) => !isTime(partAt(json, path)));
  return new Set(
    [steady.filter(isChanged), constants, steady].map((paths) => without(first, paths)),
  );
}

function hasDefaults({ made, steady }: WrittenInput): boolean {
  return made.length + steady.length > 0;
}

function refuseInput(error: unknown): never {
  if (!(error instanceof SchemaMismatch)) throw error;
  const [title, detail] = ["The input does not fit the saga's type", error.message];
  throw new ProblemError({ type: "about:blank", status: 400, code: "bad_input", title, detail });
}
