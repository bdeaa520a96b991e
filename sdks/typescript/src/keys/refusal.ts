/** What callers are told instead of a response of the service. */

import { problem } from "../handlers/incoming.js";
import type { Rule } from "./rule.js";

const SAME_KEY = "Send the same request again, with the same key.";

/** The status, the title and the cure of each code. */
const REFUSALS = {
  key_missing: [
    400,
    "Idempotency-Key is missing",
    "Send the header Idempotency-Key with a new UUID for each request.",
  ],
  key_invalid: [400, "Idempotency-Key is invalid", "Use a UUID, with or without quotes."],
  keys_refused: [500, "The store refuses the request", "Tell its operator."],
  caller_missing: [400, "The caller is not known", "Say who sends it."],
  body_too_long: [413, "The body is too long", "Send less, or ask for a higher limit."],
  body_broken: [400, "The body is not complete", SAME_KEY],
  key_reused: [
    422,
    "Idempotency-Key is already used",
    "Send it with a new key, unless it repeats an earlier request.",
  ],
  key_running: [
    409,
    "A request is outstanding for this Idempotency-Key",
    "Send it again after the time in Retry-After.",
  ],
  key_unknown: [
    500,
    "It is not known whether the request was done",
    "Find out whether it was done before you send it with a new key.",
  ],
  no_such_key: [404, "There is no such request", SAME_KEY],
  answer_omitted: [410, "The answer was not stored", "Read the result in another way."],
  keys_away: [503, "Idempotency keys are not available", SAME_KEY],
} as const;

/** A refusal as a problem document. */
export function refuse(
  rule: Rule,
  code: keyof typeof REFUSALS,
  detail: string,
  differs?: string[],
): Response {
  const [status, title, cure] = REFUSALS[code];
  const named = (text: string): string => text.replaceAll("Idempotency-Key", () => rule.keyHeader);
  const response = problem({
    type: rule.docs || "about:blank",
    status,
    code,
    title: named(title),
    detail: named(detail),
    cure: named(cure),
    retryable: ["body_broken", "key_running", "keys_away"].includes(code),
    ...(differs && { differs }),
  });
  response.headers.set("content-language", "en");
  if (rule.docs)
    response.headers.set("link", `<${rule.docs}>; rel="describedby"; type="text/html"`);
  return response;
}
