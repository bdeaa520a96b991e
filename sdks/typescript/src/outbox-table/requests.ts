/**
 * The requests in the outbox table, and their checks. The node reads a row only after the commit,
 * when it can no longer tell the application of a mistake.
 */

import { msOf } from "../fields/durations.js";
import { misspeltField, suggestion } from "../fields/keywords.js";
import { literalLabels } from "../fields/labels.js";
import { Template } from "../fields/template.js";
import { refuseEmptying, stringifyJson } from "../json.js";
import { exactBranch } from "../request.js";
import type * as wire from "../wire.js";

const REQUEST_BYTES_MAX = 1024 * 1024;
const TEXT_BYTES_MAX = 256;
const LABELS_MAX = 8;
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

/** @throws TypeError unless the value can be a gid, or the name of a saga, resource or label. */
export function checkedName(subject: string, value: unknown): string {
  const name = checkedString(subject, value);
  if (/^(?!\.\.?$)[\w.:-]{1,64}$/.test(name)) return name;
  throw new TypeError(`${subject} must be 1 to 64 letters, digits and . _ - :, and not . or ..`);
}

/** @throws TypeError unless the value is a plain string. */
export function checkedString(subject: string, value: unknown): string {
  if (typeof value === "string") return value;
  const why = value instanceof Template ? ": the outbox table has no templates" : "";
  throw new TypeError(`${subject} must be a plain string${why}`);
}

/** @throws TypeError unless the value can be a signal's name or an `order_key`. */
export function checkedWord(subject: string, value: unknown): string {
  const word = checkedString(subject, value);
  if (/^\P{Cc}+$/u.test(word) && Buffer.byteLength(word) <= TEXT_BYTES_MAX) return word;
  throw new TypeError(`${subject} must be 1 to ${TEXT_BYTES_MAX} bytes, without controls`);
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
  if (given.order_key != null) checkedWord("`order_key`", given.order_key);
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
  const bytes = Buffer.byteLength(text);
  if (bytes > REQUEST_BYTES_MAX) {
    const why = `the request has ${bytes} bytes, and the node reads at most ${REQUEST_BYTES_MAX}`;
    throw new RangeError(`${why}: keep the data in a table of yours, and send its id`);
  }
  if (LONE_SURROGATE.test(text)) {
    const why = "a string has half of a surrogate pair, which the node cannot read";
    throw new TypeError(`${why}: call its \`toWellFormed()\``);
  }
  return text;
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
  if (ms !== undefined && Number.isSafeInteger(ms) && ms >= 0) return;
  throw new TypeError('`delay` must be a duration such as "10m", or a whole number in `delay_ms`');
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
    if (Buffer.byteLength(checkedString(subject, text)) > TEXT_BYTES_MAX) {
      throw new TypeError(`${subject} is too long: give at most ${TEXT_BYTES_MAX} bytes`);
    }
  }
  return labels.length > 0 ? Object.fromEntries(labels) : undefined;
}
