/** The bearer token of a client. */

import { readFileSync, statSync } from "node:fs";

/** Returns a function for the token. A file is read each time: issuers replace their tokens. */
export function tokenOf(token: string | undefined, file: string | undefined): () => string {
  let last = checked(file === undefined ? (token ?? "") : readFileSync(file, "utf8"));
  // A pipe can be read only once.
  if (file === undefined || !statSync(file).isFile()) return () => last;
  return () => {
    try {
      last = checked(readFileSync(file, "utf8")) || last;
    } catch {
      // The last one stays while the file is being replaced.
    }
    return last;
  };
}

function checked(text: string): string {
  const token = text.trim();
  if (/[^\x20-\x7e]/.test(token)) {
    throw new TypeError("`token` holds characters that HTTP does not allow");
  }
  return token;
}
