/** A request as handlers and middleware see it, whichever framework has received it. */

/** A request whose body is not read yet. */
export interface Incoming<R extends object = object> {
  /** The framework's own request. */
  readonly request: R;
  readonly method: string;
  /** With the query, as it was received. */
  readonly path: string;
  readonly headers: Headers;
  /** Reads the body, and leaves it for later readers. Throws {@link BadBody}. */
  read(bytesMax: number): Promise<Uint8Array>;
  /** Whether the caller has disconnected. */
  isGone(): boolean;
}

/** The body of a request was not read. */
export class BadBody extends Error {
  override readonly name = "BadBody";

  constructor(readonly code: "body_too_long" | "body_broken") {
    super(code === "body_too_long" ? "the body is too long" : "the body is not complete");
  }
}

/** The parts of a problem document (RFC 9457). */
export interface ProblemParts {
  status: number;
  code: string;
  title: string;
  detail: string;
  cure?: string;
  type?: string;
  retryable?: boolean;
  differs?: string[];
}

/** A problem document as a response. */
export function problem(parts: ProblemParts): Response {
  const headers = new Headers({ "content-type": "application/problem+json" });
  if (parts.retryable) headers.set("retry-after", "1");
  const body = JSON.stringify({ type: "about:blank", retryable: false, ...parts });
  return new Response(body, { status: parts.status, headers });
}
