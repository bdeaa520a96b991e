// A call as a command, for a person who makes it by hand.

import { shellCommand } from "../../actions/shell";
import type { BranchView, CallView, SentCall } from "../../api";

const quoted = (word: string): string => shellCommand([word]).slice("handfast ".length);

/** A value that the console does not know. The shell refuses to run the command without it. */
const variable = (name: string): string => `"\${${name.toUpperCase().replace(/\W/g, "_")}:?}"`;

/** It has the headers by which a service recognises the call, if Handfast makes it again. */
export function curlOf(gid: string, branch: BranchView, call: CallView, sent: SentCall): string {
  const [method = "", ...path] = sent.call.split(" ");
  const own = call.headers ?? [];
  const isJson = sent.body !== undefined && !own.some((name) => /^content-type$/i.test(name));
  const headers = [
    `Handfast-Transaction: ${gid}`,
    `Handfast-Branch: ${branch.id}`,
    `Handfast-Call: ${call.verb === "deliver" ? "do" : call.verb}`,
    `Idempotency-Key: ${sent.idempotency_key}`,
    ...(isJson ? ["Content-Type: application/json"] : []),
  ];
  return [
    `curl --globoff -X ${quoted(method)} ${variable("service_url")}${quoted(path.join(" "))}`,
    ...headers.map((header) => `-H ${quoted(header)}`),
    ...own.map((name) => `-H ${quoted(`${name}: `)}${variable(`header_${name}`)}`),
    ...(sent.body === undefined ? [] : [`--data-raw ${quoted(sent.body)}`]),
  ].join(" \\\n  ");
}
