/** Signatures prove that a call comes from Handfast, was sent recently and was not changed. */

import { createHash, createHmac, timingSafeEqual } from "node:crypto";

import { warn } from "../log.js";

const SIGNED = ["handfast-transaction", "handfast-branch", "handfast-call", "handfast-attempt"];
const SECRET_BYTES_MIN = 16;
// What a variable without a value leaves behind. HMAC takes a key of zeros for the empty key.
const UNSET =
  /^(\0*|\$\{.*\}|\$\(.*\)|\{\{.*\}\}|\$[A-Z][A-Z\d_]*|%[A-Z][A-Z\d_]*%)$|\$\{[A-Z][A-Z\d_]*\}/s;

let hasWarned = false;

/** The resource's signing secret, or several while a new one replaces an old one. */
export type Secrets = string | Uint8Array | readonly (string | Uint8Array)[];

/** The parts of a request that are signed. */
export interface SignedRequest {
  readonly method: string;
  /** With the query, as it was received. */
  readonly path: string;
  readonly headers: Headers;
  readonly body: Uint8Array;
}

/** The request is not from Handfast, is too old, or was changed. Answer 401, and do nothing. */
export class BadSignature extends Error {
  override readonly name = "BadSignature";
}

function isShort(secret: string | Uint8Array | undefined): boolean {
  return Buffer.byteLength(secret ?? "") < SECRET_BYTES_MIN;
}

function isUnset(secret: string | Uint8Array): boolean {
  return UNSET.test((typeof secret === "string" ? secret : Buffer.from(secret).toString()).trim());
}

/** The usable secrets as a list. A blank one or a placeholder would let anybody sign. */
export function listSecrets(secrets: Secrets | undefined): readonly (string | Uint8Array)[] {
  const all = typeof secrets === "string" || secrets instanceof Uint8Array ? [secrets] : secrets;
  if (!all?.length || all.some(isShort)) {
    throw new TypeError(
      "each `secret` must have at least 16 bytes: use the resource's signing secret, and check " +
        "that its variable is set",
    );
  }
  if (!all.some(isUnset)) return all;
  const usable = all.filter((secret) => !isUnset(secret));
  if (!usable.length) throw new TypeError("`secret` is blank or a placeholder: set its variable");
  if (!hasWarned) {
    warn(
      "HANDFAST_SECRET",
      "a `secret` is blank or a placeholder, and is left out: set its variable",
    );
  }
  hasWarned = true;
  return usable;
}

/**
 * Verifies the signature of a request in constant time, or throws {@link BadSignature}.
 * The time of signing may differ from now by `toleranceMs`, by default 5 minutes.
 */
export function verifySignature(
  secrets: Secrets,
  request: SignedRequest,
  { toleranceMs = 300_000, nowMs = Date.now() }: { toleranceMs?: number; nowMs?: number } = {},
): void {
  const all = listSecrets(secrets);
  const header = (name: string): string => {
    const value = request.headers.get(name);
    if (value === null) throw new BadSignature(`the header \`${name}\` is missing`);
    return value;
  };
  const [, time, code] =
    /^t=(\d{1,15}),v1=([\da-fA-F]{64})$/.exec(header("handfast-signature")) ?? [];
  if (time === undefined || code === undefined) {
    throw new BadSignature("`handfast-signature` must be `t=` seconds `,v1=` 64 digits");
  }
  const apart = Math.abs(Math.floor(nowMs / 1000) - Number(time));
  if (!(apart * 1000 <= toleranceMs)) {
    throw new BadSignature(`it was signed ${String(apart)} s from now`);
  }
  const digest = createHash("sha256").update(request.body).digest("hex");
  const lines = [Number(time), request.method, request.path, ...SIGNED.map(header), digest];
  const fits = (secret: string | Uint8Array): boolean =>
    timingSafeEqual(
      createHmac("sha256", secret).update(lines.join("\n")).digest(),
      Buffer.from(code, "hex"),
    );
  if (!all.some(fits)) throw new BadSignature("the signature does not fit the request");
}
