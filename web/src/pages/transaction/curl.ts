// A call as a command, for a person who makes it by hand.

import { shellCommand } from "../../actions/shell";
import type { BranchView, CallView, SentCall } from "../../api";
import { messageIdOf, shownIndex } from "./facts";

const quoted = (word: string): string => shellCommand([word]).slice("handfast ".length);

/** A value that the console does not know. The shell refuses to run the command without it. */
const variable = (name: string): string => `"\${${name.toUpperCase().replace(/\W/g, "_")}:?}"`;

/** Whether the body is a message that Handfast has made. */
function isMessage(gid: string, branch: BranchView, call: CallView): boolean {
  const body = call.body as { specversion?: unknown; id?: unknown } | null | undefined;
  return body?.specversion !== undefined && body.id === messageIdOf(gid, branch);
}

/** It has the headers by which a service recognises the call, if Handfast makes it again. */
export function curlOf(gid: string, branch: BranchView, call: CallView, sent: SentCall): string {
  const [method = "", ...path] = sent.call.split(" ");
  const isType = (name: string): boolean => /^content-type$/i.test(name);
  const message = isMessage(gid, branch, call);
  const own = (call.headers ?? []).filter((name) => !(message && isType(name)));
  const type = message ? "application/cloudevents+json" : "application/json";
  const isTypeKnown = sent.body !== undefined && !own.some(isType);
  const index = shownIndex(branch);
  const headers = [
    `Handfast-Transaction: ${gid}`,
    `Handfast-Branch: ${branch.id}${index === undefined ? "" : `.${index}`}`,
    `Handfast-Call: ${call.verb === "deliver" ? "do" : call.verb}`,
    `Idempotency-Key: ${sent.idempotency_key}`,
    ...(isTypeKnown ? [`Content-Type: ${type}`] : []),
  ];
  return [
    `curl --globoff -X ${quoted(method)} ${variable("service_url")}${quoted(path.join(" "))}`,
    ...headers.map((header) => `-H ${quoted(header)}`),
    ...own.map((name) => `-H ${quoted(`${name}: `)}${variable(`header_${name}`)}`),
    ...(sent.body === undefined ? [] : [`--data-raw ${quoted(sent.body)}`]),
  ].join(" \\\n  ");
}
