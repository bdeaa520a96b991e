/** The event or command that a participant gets, from the event store or from a broker. */

import { unescape } from "node:querystring";

import { BadCall, readCall, type ServiceCall } from "../call.js";
import { text } from "../database.js";
import { messageOf } from "../errors.js";
import { parseJson } from "../json.js";
import type * as wire from "../wire.js";

/** How the headers of a CloudEvent in binary mode begin: in Kafka, NATS and AMQP. */
const ATTRIBUTE = /^(?:ce[_-]|cloudevents[_:])(.+)$/;

/** An event or command. Two with the same `source` and `id` are the same. */
export interface IncomingEvent<Data = unknown> {
  readonly source: string;
  readonly id: string;
  readonly type: string;
  /** Its type is not checked. */
  readonly data: Data;
  /** What it is about. In the event store, the stream. */
  readonly subject?: string;
  readonly correlationid?: string;
  /** The call, if this is a command. */
  readonly call?: ServiceCall;
  readonly replyTo?: string;
  /** The whole event, if it is from the event store. */
  readonly stored?: wire.StoredEvent;
}

/** The headers of a message. A value is text, bytes or a number, or a list of these. */
export type MessageHeaders = Readonly<Record<string, unknown>> | Iterable<[string, unknown]>;

/** The message is not a CloudEvent, or not a command. It will fail again. */
export class BadMessage extends Error {
  override readonly name = "BadMessage";
}

/** An event of the event store, as a participant gets it. */
export function fromStored<Data = unknown>(stored: wire.StoredEvent): IncomingEvent<Data> {
  const { id, type, metadata } = stored;
  return {
    // After a restore, another event can have this position, but not at the same time.
    source: id ? (field(metadata, "source") ?? "") : `stored:${stored.at_ms}`,
    id: id ?? String(stored.position),
    type,
    data: stored.data as Data,
    subject: stored.stream,
    correlationid: field(metadata, "correlationid"),
    stored,
  };
}

/**
 * Reads a message that your broker's client has received: a CloudEvent with JSON data, in
 * structured or binary mode.
 *
 * @throws BadMessage if it is no such event, or has the headers of a command only in part.
 */
export function readMessage<Data = unknown>(
  body: Uint8Array | string | null,
  headers?: MessageHeaders,
): IncomingEvent<Data> {
  const given =
    headers && Symbol.iterator in headers ? [...headers] : Object.entries(headers ?? {});
  const pairs = given.flatMap(([name, value]) =>
    [value ?? []].flat().map((one): [string, string] => [name.toLowerCase(), text(one)]),
  );
  const fields = fieldsOf(body, pairs);
  if ("data_base64" in fields) {
    throw new BadMessage("the message has `data_base64`: send JSON in `data`");
  }
  const needed = (name: string): string => {
    const [value, cure] = [
      field(fields, name),
      "send a CloudEvent, or make an `IncomingEvent` yourself",
    ];
    if (value === undefined) throw new BadMessage(`the message has no \`${name}\`: ${cure}`);
    return value;
  };
  needed("specversion");
  return {
    source: needed("source"),
    id: needed("id"),
    type: needed("type"),
    data: fields.data as Data,
    subject: field(fields, "subject"),
    correlationid: field(fields, "correlationid"),
    ...commandOf(pairs),
  };
}

function fieldsOf(
  body: Uint8Array | string | null,
  pairs: [string, string][],
): Record<string, unknown> {
  const fields: Record<string, unknown> = {};
  for (const [name, value] of pairs) {
    const attribute = ATTRIBUTE.exec(name)?.[1];
    if (attribute) fields[attribute] = name.startsWith("ce-") ? unescape(value) : value;
  }
  let data: unknown;
  try {
    data = body?.length ? parseJson(text(body)) : undefined;
  } catch {
    throw new BadMessage("the body of the message is not JSON");
  }
  const isStructured = new Map(pairs).get("content-type")?.startsWith("application/cloudevents");
  if ("specversion" in fields && !isStructured) return { ...fields, data };
  return typeof data === "object" ? { ...data } : {};
}

function commandOf(pairs: [string, string][]): Pick<IncomingEvent, "call" | "replyTo"> {
  const replyTo = new Map(pairs).get("handfast-reply-to");
  if (replyTo === undefined) return {};
  // A broker allows names and values that `Headers` refuses.
  const ours = /^(?:handfast-(?:transaction|branch|call|attempt|keep-ms)|idempotency-key)$/;
  try {
    const call = readCall(new Headers(pairs.filter(([name]) => ours.test(name))));
    if (call.kind === "do" || call.kind === "undo") return { call, replyTo };
    throw new BadCall("`handfast-call` of a command must be do or undo");
  } catch (cause) {
    throw new BadMessage(messageOf(cause), { cause });
  }
}

function field(fields: unknown, name: string): string | undefined {
  const value = (fields as Record<string, unknown> | null | undefined)?.[name];
  return typeof value === "string" && value !== "" ? value : undefined;
}
