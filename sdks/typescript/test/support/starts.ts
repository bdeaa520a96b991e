import { AbortedError } from "../../src/index.js";

/** The gid of a new run. On a busy node, a quick worker can abort it before the response. */
export async function gidOf(start: Promise<{ gid: string }>): Promise<string> {
  try {
    return (await start).gid;
  } catch (error) {
    if (error instanceof AbortedError) return error.gid;
    throw error;
  }
}
