// Runs what the console offers for the command line.

import { execFile } from "node:child_process";
import { promisify } from "node:util";

import { BINARY } from "./program.js";
import { TOKENS } from "./stage.js";

/** Runs the command of the open dialog in bash. `more` is put before its first flag. */
export async function runShown(page, more = "") {
  const shown = await page.getByRole("dialog").locator(".action-command pre").textContent();
  const script = `handfast() { command "$BINARY" "$@"; }\n${shown.replace(" --", ` ${more} --`)}`;
  const env = { PATH: process.env.PATH, BINARY, HANDFAST_TOKEN: TOKENS.operate };
  return (await promisify(execFile)("bash", ["-c", script], { env })).stdout;
}
