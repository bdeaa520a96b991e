/**
 * The requests in the outbox table, and their checks. The node reads a row only after the commit,
 * when it can no longer tell the application of a mistake.
 */

import { msOf } from "../fields/durations.js";
import { misspeltField, suggestion } from "../fields/keywords.js";
import { literalLabels } from "../fields/labels.js";
import { Template } from "../fields/template.js";
import { refuseEmptying, stringifyJson } from "../json.js";
import {
  DELAY_MS_MAX,
  DEPTH_MAX,
  INPUT_BYTES_MAX,
  KEY_BYTES_MAX,
  LABELS_MAX,
  LABEL_BYTES_MAX,
  NAME_BYTES_MAX,
  REASON_BYTES_MAX,
  REQUEST_BYTES_MAX,
  SIGNAL_DATA_BYTES_MAX,
} from "../limits.js";
import { exactBranch } from "../request.js";
import type * as wire from "../wire.js";

const DELAY_DAYS_MAX = DELAY_MS_MAX / 86_400_000;
const NAME = new RegExp(String.raw`^(?!\.\.?$)[\w.:-]{1,${NAME_BYTES_MAX}}$`);
const RFC_3339 = /^(\d{4}-\d\d-\d\d)[T ]\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:\d\d)$/i;
const NOT_ASCII = /[\x80-\uffff]/g;
/** `JSON.stringify` escapes a surrogate only if it has no partner. */
const LONE_SURROGATE = /(?<!\\)(?:\\\\)*\\ud[89a-f]/;

const words = (text: string): string[] => text.split(" ");
const START_FIELDS = words("gid input version labels delay delay_ms");
const DELIVERY_FIELDS = words(
  "do message gid order_key delay delay_ms until retry responses labels",
);
const CALL_FIELDS = words("call body headers message responses sql");
const MESSAGE_FIELDS = words(
  "type data subject to key path format headers causationid correlationid",
);
const MESSAGE_KEYS = ["type", "subject", "to", "key", "causationid", "correlationid"] as const;

/** A run that starts through the outbox table. A delay counts from the row's insertion. */
export type OutboxStart = Omit<wire.RunSaga, "ack" | "wait">;

/** A call or message that is sent through the outbox table. It has `do` or `message`. */
export type OutboxDelivery = Pick<
  wire.Branch,
  "do" | "message" | "order_key" | "delay" | "delay_ms" | "until" | "retry" | "responses"
> & {
  /** The gid of the delivery's transaction. Default: `outbox-` and the row's `id`. */
  gid?: string;
  labels?: Record<string, string>;
};

/** The content of a row. Tell the kinds apart with `"start" in request` and so on. */
export type OutboxRequest =
  | ({ start: string; marked_route?: string; parent?: string } & OutboxStart)
  | { signal: string; gid: string; data?: unknown }
  | { cancel: string; reason?: string }
  | ({ deliver: string } & OutboxDelivery);

/** @throws TypeError unless the value can be a gid, or the name of a saga, signal, resource or label. */
export function checkedName(subject: string, value: unknown): string {
  const name = checkedString(subject, value);
  if (NAME.test(name)) return name;
  throw new TypeError(
    `${subject} must be 1 to ${NAME_BYTES_MAX} letters, digits and . _ - :, and not . or ..`,
  );
}

/** @throws TypeError unless the value is a plain string. */
function checkedString(subject: string, value: unknown): string {
  if (typeof value === "string") return value;
  const why = value instanceof Template ? ": the outbox table has no templates" : "";
  throw new TypeError(`${subject} must be a plain string${why}`);
}

/** As much of a cancellation's reason as the node keeps. A refusal would let the run go on. */
export function shortenedReason(given: unknown): string {
  const reason = checkedString("`reason`", given);
  // It stops before a character that does not fit.
  const { read } = new TextEncoder().encodeInto(reason, new Uint8Array(REASON_BYTES_MAX));
  return reason.slice(0, read);
}

/** A copy of a start's fields, but for its input. */
export function checkedStart(run: OutboxStart): Omit<OutboxStart, "input"> {
  refuseUnknownFields("a start", run, START_FIELDS);
  checkDelay(run);
  const { version, delay, delay_ms } = run;
  if (version != null && !(Number.isInteger(version) && version >= 1 && version < 2 ** 32)) {
    throw new TypeError("`version` must be a whole number from 1");
  }
  return { gid: checkedGid(run.gid), version, labels: checkedLabels(run.labels), delay, delay_ms };
}

/** The fields of a delivery as they are written. */
export function checkedDelivery(resource: string, given: OutboxDelivery): OutboxDelivery {
  refuseUnknownFields("a delivery", given, DELIVERY_FIELDS);
  refuseEmptying(given, "delivery");
  if ((given.do == null) === (given.message == null)) {
    throw new TypeError("a delivery needs either `do` or `message`");
  }
  if (typeof given.do === "object") refuseUnknownFields("`do`", given.do, CALL_FIELDS);
  refuseUnknownFields("`message`", given.message, MESSAGE_FIELDS);
  const mistake = misspeltField("retry", given.retry);
  if (mistake) throw new TypeError(`\`retry\` ${mistake}`);
  checkDelay(given);
  if (given.until != null && (given.delay ?? given.delay_ms) != null) {
    throw new TypeError("a delivery has both a delay and `until`: keep one");
  }
  if (given.until != null) checkUntil(given.until);
  checkKey("`order_key`", given.order_key);
  for (const field of MESSAGE_KEYS) {
    const key = given.message?.[field];
    // A plain message needs no type.
    if (field === "type" && !key && given.message?.format === "plain") continue;
    checkKey(`\`message.${field}\``, key);
  }
  const call = exactBranch({ name: "delivery", resource, do: given.do, message: given.message }).do;
  return { ...given, do: call, gid: checkedGid(given.gid), labels: checkedLabels(given.labels) };
}

/**
 * The text of a row.
 *
 * @throws TypeError or RangeError if the node could not read it.
 */
export function encodeRequest(request: OutboxRequest): string {
  const text = stringifyJson(request);
  if (LONE_SURROGATE.test(text)) {
    const why = "a string has half of a surrogate pair, which the node cannot read";
    throw new TypeError(`${why}: call its \`toWellFormed()\``);
  }
  checkDepth(text);
  if ("start" in request) checkSize("`input`", stringifyJson(request.input), INPUT_BYTES_MAX);
  if ("signal" in request) {
    checkSize("the signal's `data`", stringifyJson(request.data), SIGNAL_DATA_BYTES_MAX);
  }
  // ASCII is the same in the character sets of all connections and databases.
  const ascii = text.replace(NOT_ASCII, escapeUnit);
  checkSize("the request, with its escapes,", ascii, REQUEST_BYTES_MAX);
  return ascii;
}

function escapeUnit(unit: string): string {
  return `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`;
}

function checkSize(subject: string, json: string, bytesMax: number): void {
  const bytes = Buffer.byteLength(json);
  if (bytes <= bytesMax) return;
  const why = `${subject} has ${bytes} bytes as JSON, and the node takes at most ${bytesMax}`;
  throw new RangeError(`${why}: keep the data in a table of yours, and send its id`);
}

function checkDepth(json: string): void {
  let depth = 0;
  let isInString = false;
  for (let at = 0; at < json.length && depth <= DEPTH_MAX; at += 1) {
    const character = json[at];
    if (character === "\\") at += 1;
    else if (character === '"') isInString = !isInString;
    else if (isInString) continue;
    else if (character === "{" || character === "[") depth += 1;
    else if (character === "}" || character === "]") depth -= 1;
  }
  if (depth <= DEPTH_MAX) return;
  const why = `the request has more than ${DEPTH_MAX} nested arrays and objects`;
  throw new RangeError(`${why}, which the node cannot read: flatten the data`);
}

function checkKey(subject: string, value: unknown): void {
  if (value == null) return;
  const key = checkedString(subject, value);
  if (/^\P{Cc}+$/u.test(key) && Buffer.byteLength(key) <= KEY_BYTES_MAX) return;
  throw new TypeError(`${subject} must be 1 to ${KEY_BYTES_MAX} bytes, without controls`);
}

function checkUntil(given: unknown): void {
  const until = given instanceof Date ? given.toISOString() : checkedString("`until`", given);
  const [, day] = RFC_3339.exec(until) ?? [];
  const timeMs = Date.parse(until);
  // `Date` takes February 30 for a day in March.
  if (!day || Number.isNaN(timeMs) || !new Date(day).toISOString().startsWith(day)) {
    throw new TypeError("`until` is no time: give a text like 2030-01-31T08:00:00Z");
  }
  if (timeMs - Date.now() <= DELAY_MS_MAX) return;
  throw new RangeError(`\`until\` is more than ${DELAY_DAYS_MAX} days away: give an earlier time`);
}

function refuseUnknownFields(subject: string, given: object | undefined, known: string[]): void {
  for (const [field, value] of Object.entries(given ?? {})) {
    if (value === undefined || known.includes(field)) continue;
    throw new TypeError(`${subject} has no field \`${field}\`: ${suggestion(field, known)}`);
  }
}

function checkedGid(gid: unknown): string | undefined {
  return gid == null ? undefined : checkedName("`gid`", gid);
}

function checkDelay({ delay, delay_ms }: Pick<OutboxStart, "delay" | "delay_ms">): void {
  if (delay == null && delay_ms == null) return;
  if (delay != null && delay_ms != null) {
    throw new TypeError("`delay` is given twice, also as `delay_ms`: keep one");
  }
  const ms = delay == null ? delay_ms : msOf({ delay: checkedString("`delay`", delay) }, "delay");
  if (ms === undefined || !Number.isSafeInteger(ms) || ms < 0) {
    throw new TypeError(
      '`delay` must be a duration such as "10m", or a whole number in `delay_ms`',
    );
  }
  if (ms <= DELAY_MS_MAX) return;
  throw new RangeError(`\`delay\` is more than ${DELAY_DAYS_MAX} days: give a shorter one`);
}

function checkedLabels(given: OutboxStart["labels"]): OutboxStart["labels"] {
  // The node leaves out a label without a text, and does not count it.
  const labels = Object.entries(literalLabels(given) ?? {}).filter(
    ([, text]) => text != null && text !== "",
  );
  if (labels.length > LABELS_MAX) {
    throw new TypeError(`there are ${labels.length} labels: give at most ${LABELS_MAX}`);
  }
  for (const [name, text] of labels) {
    const subject = `the label \`${checkedName("the name of a label", name)}\``;
    if (Buffer.byteLength(checkedString(subject, text)) > LABEL_BYTES_MAX) {
      throw new TypeError(`${subject} is too long: give at most ${LABEL_BYTES_MAX} bytes`);
    }
  }
  return labels.length > 0 ? Object.fromEntries(labels) : undefined;
}
