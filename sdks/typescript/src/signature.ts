/** Signatures prove that a call comes from Handfast, was sent recently and was not changed. */

import { createHash, createHmac, timingSafeEqual } from "node:crypto";

const SIGNED = ["handfast-transaction", "handfast-branch", "handfast-call", "handfast-attempt"];
const SECRET_BYTES_MIN = 16;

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

/** The secrets as a list. An empty one, as from an unset variable, would let anybody sign. */
export function listSecrets(secrets: Secrets | undefined): readonly (string | Uint8Array)[] {
  const all = typeof secrets === "string" || secrets instanceof Uint8Array ? [secrets] : secrets;
  if (!all?.length || all.some((secret) => Buffer.byteLength(secret) < SECRET_BYTES_MIN)) {
    throw new TypeError("`secret` must have at least 16 bytes: use the resource's signing secret");
  }
  return all;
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
