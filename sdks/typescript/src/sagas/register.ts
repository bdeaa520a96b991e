/** Start-up: checks a process's sagas against the node, and stores those that are missing. */

import { isDeepStrictEqual } from "node:util";

import { HandfastError, ProblemError } from "../errors.js";
import { warn } from "../log.js";
import { callAtStartUp } from "../link/background.js";
import { hasCode } from "../link/retry.js";
import { escape, type Transport } from "../link/transport.js";
import type * as wire from "../wire.js";
import type { Declaration } from "./declaration.js";
import { outdatedDefaults } from "./defaults.js";
import { isStandard } from "./schema.js";
import { forgetDefaults } from "./start.js";
import { partAt, withPart } from "./trees.js";
import { explainVersionTaken } from "./version-taken.js";
import { warnAtStart } from "./warnings.js";

const GIDS_MAX = 5;
/** Tells the node that functions take their keys from the calls, so any stored version suits. */
const KEYS_FROM_NODE = { "handfast-keys": "node" };

/** Open runs whose functions this process lacks. */
export interface UnservedRuns {
  readonly saga: string;
  readonly version: number;
  /** All function branches of that version. */
  readonly steps: string[];
  /** Up to five of the runs. */
  readonly gids: string[];
}

/** The result of start-up. */
export interface Registered {
  /** The runs of later versions, which other instances must serve. */
  readonly newer: UnservedRuns[];
}

/** Open runs need functions that this process lacks. Nothing was stored. */
export class MissingHandlersError extends HandfastError {
  override name = "MissingHandlersError";
  readonly code = "missing_handlers";

  constructor(readonly missing: UnservedRuns[]) {
    const cure = "Mount these versions too, until their runs have ended.";
    super(`${missing.map(describe).join("; ")}. ${cure}`);
  }
}

/** See `Steps.register`. */
export async function registerAtStartUp(
  transport: Transport,
  sagas: Declaration[],
): Promise<Registered> {
  if (sagas.length === 0) throw new TypeError("no saga is mounted: call `mount` first");
  const subject = `the registration of ${sagas.map(({ label }) => label).join(", ")}`;
  const result = await callAtStartUp(transport, subject, () => register(transport, sagas));
  return "value" in result ? result.value : { newer: [] };
}

/** Checks the sagas against the node, and stores those that are missing. It is safe to repeat. */
export async function register(transport: Transport, sagas: Declaration[]): Promise<Registered> {
  await checkResources(transport, sagas);
  const stored = await transport.request<wire.SagaLine[]>("GET", "/v1/sagas");
  // A node for development replaces a changed version, so there every saga is stored again.
  const replaces = stored.length > 0 && (await isForDevelopment(transport));
  const isStored = ({ name, settings }: Declaration) =>
    !replaces &&
    stored.some((line) => line.name === name && line.versions.includes(settings.version));
  const withChangedLimits: Declaration[] = [];
  for (const saga of sagas.filter(isStored)) {
    const same = await compare(transport, saga);
    warnAtStart(saga, same);
    const [own, theirs] = [limitsIn(saga.uncheckedDefinition()), limitsIn(same.definition)];
    if (!isDeepStrictEqual(own, theirs)) withChangedLimits.push(saga);
  }

  const [missing, newer]: [UnservedRuns[], UnservedRuns[]] = [[], []];
  const isWorker = sagas.every((saga) => saga.isInWorkers);
  for (const { name, versions } of stored) {
    const own = sagas.filter((saga) => saga.name === name).map((saga) => saga.settings.version);
    // Programs that know nothing of each other can share a resource of workers.
    if (isWorker && own.length === 0) continue;
    for (const version of versions.filter((one) => !own.includes(one))) {
      const runs = await unserved(transport, name, version, sagas);
      // The node gives a worker only the versions that it has, and others may have the rest.
      const isForOthers = isWorker || (own.length > 0 && version > Math.max(...own));
      if (runs) (isForOthers ? newer : missing).push(runs);
    }
  }
  if (missing.length > 0) throw new MissingHandlersError(missing);
  for (const runs of newer)
    warn("HANDFAST_SAGA", `${describe(runs)}. Another instance must serve them.`);

  const fresh = sagas.filter((saga) => !isStored(saga));
  for (const saga of fresh) await checkNewVersion(transport, saga, replaces);
  for (const saga of fresh.sort((a, b) => a.settings.version - b.settings.version)) {
    warnAtStart(saga, await store(transport, saga));
  }
  for (const saga of withChangedLimits) await storeLimits(transport, saga);
  if (replaces) forgetDefaults();
  return { newer };
}

/** A node for development is given unchanged versions too, and those need not pass the checks. */
async function checkNewVersion(
  transport: Transport,
  saga: Declaration,
  mayBeStored: boolean,
): Promise<void> {
  try {
    saga.definition();
  } catch (mistake) {
    if (!mayBeStored) throw mistake;
    await compare(transport, saga).catch((error: unknown) => {
      throw hasCode(error, "saga_version_taken", "no_such_saga") ? mistake : error;
    });
  }
}

async function isForDevelopment(transport: Transport): Promise<boolean> {
  const { answer } = await transport.call("GET", "/v1/login");
  return (answer?.json as { dev?: unknown } | null | undefined)?.dev === true;
}

/** The node stores a definition whatever resources it names, and would then refuse each run. */
async function checkResources(transport: Transport, sagas: Declaration[]): Promise<void> {
  const listed = await transport.request<wire.Resource[]>("GET", "/v1/resources");
  for (const { label, resource, functions } of sagas) {
    if (functions.size === 0 || listed.some(({ name }) => name === resource)) continue;
    const detail = `saga ${label} has its functions at \`${resource}\`, which the node`;
    // The list lacks what is outside the token's scope too.
    const { answer } = await transport.call("POST", `/v1/resources/${escape(resource)}:check`);
    if (answer?.problem?.code === "no_such_resource") {
      throw new ProblemError({ ...answer.problem, detail: `${detail} lacks` });
    }
    warn("HANDFAST_SAGA", `${detail} lacks, or hides from this token: check the name`);
  }
}

function describe({ saga, version, steps, gids }: UnservedRuns): string {
  const runs = `${saga}@${version} has open runs, such as ${gids.join(", ")}`;
  return `${runs}, and this process lacks its functions ${steps.join(", ")}`;
}

function store(transport: Transport, saga: Declaration): Promise<wire.Saga> {
  const path = `/v1/sagas/${escape(saga.name)}`;
  return sendDefinition(transport, saga, (body) =>
    transport.request("PUT", path, { body, headers: { ...saga.headers, ...KEYS_FROM_NODE } }),
  );
}

/** By the names of their steps. The node returns a branch's limit in `defaults`. */
function limitsIn({ defaults, branches }: wire.SagaDefinition): Map<string, wire.StepLimit> {
  const limits = new Map<string, wire.StepLimit>();
  const ofBranches = branches.map((branch) => [branch.name, branch] as const);
  for (const [name, { limit }] of [...Object.entries(defaults?.steps ?? {}), ...ofBranches]) {
    if (limit) limits.set(name, limit);
  }
  return limits;
}

async function storeLimits(transport: Transport, saga: Declaration): Promise<void> {
  try {
    await store(transport, saga);
  } catch (error) {
    if (!(error instanceof ProblemError && error.status === 403)) throw error;
    // Otherwise an operator who changes a limit would keep such processes from starting.
    const what = `saga ${saga.label} is stored with another \`limit\`, which stays in force`;
    const cure = "to change it, apply the saga with a token that has the role `operate`";
    warn("HANDFAST_SAGA", `${what}: ${cure}`);
  }
}

function compare(transport: Transport, saga: Declaration): Promise<wire.Saga> {
  const path = `/v1/sagas/${escape(saga.name)}:compare`;
  return sendDefinition(transport, saga, (body) =>
    transport.request("POST", path, { body, headers: KEYS_FROM_NODE }),
  );
}

/**
 * An unchanged program must start, although its definition can differ from the stored one: in a
 * default such as today's date, and in the bodies of its undos.
 */
async function sendDefinition(
  transport: Transport,
  saga: Declaration,
  send: (definition: wire.SagaDefinition) => Promise<wire.Saga>,
): Promise<wire.Saga> {
  const own = saga.uncheckedDefinition();
  try {
    return await send(own);
  } catch (error) {
    if (!hasCode(error, "saga_version_taken")) throw error;
    const stored = await read(transport, own.name, own.version).catch((failure: unknown) => {
      // The number of a deleted version stays taken.
      throw hasCode(failure, "no_such_saga") ? error : failure;
    });
    const hasOwnSchema = isStandard(saga.settings.input ?? {});
    const outdated = hasOwnSchema ? outdatedDefaults(own.input, stored.input) : undefined;
    const adapted = {
      ...withStoredUndos(saga, own, stored),
      ...(outdated && { input: stored.input }),
    };
    if (isDeepStrictEqual(adapted, own)) throw explainVersionTaken(error);
    const same = await send(adapted).catch((next: unknown) => {
      throw explainVersionTaken(next);
    });
    for (const field of new Set(outdated)) {
      warn(
        "HANDFAST_DEFAULT",
        `saga ${saga.label} is stored with another default of \`${field}\`, which runs that are ` +
          "started by its name still get: send that field, or raise the version",
      );
    }
    return same;
  }
}

/** A version without an edition sends a step's output only to an undo that seemed to read it. */
function withStoredUndos(
  saga: Declaration,
  own: wire.SagaDefinition,
  stored: wire.SagaDefinition,
): wire.SagaDefinition {
  if (stored.edition) return own;
  const output = ["undo", "body", "output"];
  const branches = own.branches.map((branch) => {
    const theirs = stored.branches.find(({ name }) => name === branch.name);
    const isExtra = partAt(branch, output) !== undefined && partAt(theirs, output) === undefined;
    if (!isExtra || !saga.functions.has(branch.name)) return branch;
    saga.undosWithoutOutput.add(branch.name);
    return withPart(branch, output, undefined) as wire.Branch;
  });
  return { ...own, branches };
}

async function read(
  transport: Transport,
  name: string,
  version: number,
): Promise<wire.SagaDefinition> {
  const path = `/v1/sagas/${escape(name)}`;
  return (await transport.request<wire.Saga>("GET", path, { query: { version } })).definition;
}

/** The open runs of a version, if it has functions where this process serves its own. */
async function unserved(
  transport: Transport,
  name: string,
  version: number,
  sagas: Declaration[],
): Promise<UnservedRuns | undefined> {
  const gids = await openRuns(transport, `${name}@${version}`);
  if (gids.length === 0) return undefined;
  const isFunction = ({ resource, name: step, kind, undo, do: own }: wire.Branch) => {
    const call = kind === "wait" ? undo : own;
    return sagas.some(
      (saga) =>
        resource === saga.resource &&
        typeof call === "object" &&
        call.call === saga.callOf(name, version, step),
    );
  };
  const { branches } = await read(transport, name, version);
  const steps = branches.filter(isFunction).map((branch) => branch.name);
  return steps.length > 0 ? { saga: name, version, steps, gids } : undefined;
}

async function openRuns(transport: Transport, saga: string): Promise<string[]> {
  for (let after: string | undefined; ;) {
    const query = { saga, state: "open", limit: GIDS_MAX, after };
    const page = await transport.request<wire.TransactionPage>("GET", "/v1/transactions", {
      query,
    });
    if (page.transactions.length > 0) return page.transactions.map(({ gid }) => gid);
    if (page.unchecked?.length) {
      warn(
        "HANDFAST_SAGA",
        `${saga} may have open runs that were not seen: ${page.unchecked.join("; ")}`,
      );
    }
    if (!page.next) return [];
    after = page.next;
  }
}
