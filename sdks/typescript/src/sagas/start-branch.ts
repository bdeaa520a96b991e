/** The start of a saga as a delivery, which happens if and only if its transaction commits. */

import { findLoss, refuseEmptying } from "../json.js";
import { suggestion } from "../fields/keywords.js";
import { labelsOrNone } from "../fields/labels.js";
import { type Branch, asText } from "../fields/strings.js";
import { Template } from "../fields/template.js";
import { type Transport, escape } from "../link/transport.js";
import type { AnySaga } from "./saga.js";
import { inputToSend } from "./start.js";

/** A value in which a template can stand for any part. */
type WithTemplates<T> =
  Template | T | (T extends object ? { [Field in keyof T]: WithTemplates<T[Field]> } : never);

/** A run that starts with a commit. */
export interface SagaStart<Input = unknown> {
  /** The run's own gid, which makes the start happen once. */
  gid: string | Template;
  input?: WithTemplates<Input>;
  /** Default: that of the saga in code, or else the newest when the start is added. */
  version?: number;
  labels?: Record<string, string | Template>;
}

/** The fields of a start's branch. */
export type StartFields = Pick<
  Branch,
  | "after"
  | "if"
  | "when"
  | "delay"
  | "delay_ms"
  | "until"
  | "order_key"
  | "for_each"
  | "at_once"
  | "retry"
>;

const RUN_FIELDS = ["gid", "input", "version", "labels"];

/** @throws TypeError for a run that no node would start. */
export function startBranch(
  saga: AnySaga | string,
  run: SagaStart,
  fields: StartFields & { name: string },
): Branch {
  for (const [field, value] of Object.entries(run ?? {})) {
    if (value === undefined || RUN_FIELDS.includes(field)) continue;
    throw new TypeError(
      `a start with the commit has no \`${field}\`: ${suggestion(field, RUN_FIELDS)}`,
    );
  }
  if (!run?.gid) {
    throw new TypeError(
      "a start needs a `gid`, so that it happens once: derive it from your row's id",
    );
  }
  const declared = typeof saga === "string" ? undefined : saga.declaration;
  const version = run.version ?? declared?.settings.version;
  if (declared && version !== declared.settings.version) {
    throw new TypeError(
      `\`version\` is not that of ${declared.label}: remove it, or give the saga's name`,
    );
  }
  const call = `START /${escape(typeof saga === "string" ? saga : saga.declaration.name)}`;
  const body = { ...run, version, labels: labelsOrNone(run.labels) };
  const headers = declared && !declared.isInWorkers ? declared.headers : undefined;
  return { ...fields, kind: "deliver", resource: "sagas", do: { call, body, headers } };
}

/** As {@link startBranch}, with the input that `Handfast.startSaga` sends. Strings are text. */
export async function startInBlock(
  transport: Transport,
  saga: AnySaga | string,
  run: SagaStart,
  fields: StartFields & { name: string },
): Promise<Branch> {
  const { input: given, ...rest } = run ?? {};
  refuseEmptying(rest, "run");
  // The copy is made before any wait, because the application may change its objects.
  const copy = asText(rest) as SagaStart;
  // Only the node can check an input whose values are not known yet.
  const isTyped = typeof saga !== "string" && !hasTemplate(given);
  const input = isTyped ? await inputToSend(transport, saga, given) : given;
  refuseEmptying(input, "input");
  return startBranch(saga, { ...copy, input: asText(input) }, fields);
}

function hasTemplate(input: unknown): boolean {
  const found = findLoss(input, [], (part) => {
    if (part instanceof Template) return "a template";
    return typeof part === "object" && part !== null ? part : undefined;
  });
  return found !== undefined;
}
