import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import ts from "typescript";

/** Loads a source file that imports only types. */
function load(file) {
  const source = readFileSync(new URL(`../src/${file}`, import.meta.url), "utf8");
  const compiled = ts.transpile(source, { module: "esnext", target: "es2022" });
  return import(`data:text/javascript,${encodeURIComponent(compiled)}`);
}

test("bash reads every quoted word back as it was", async () => {
  const { shellCommand } = await load("actions/shell.ts");
  const alphabet = [..."a7 '\"\\$`!*?~#&;|<>(){}[]=,-%\n\t\r\x03\x1b\u202eé😀"];
  let seed = 1;
  const below = (limit) => (seed = (seed * 48_271) % 2_147_483_647) % limit;
  const word = () => Array.from({ length: below(7) }, () => alphabet[below(alphabet.length)]);
  const words = Array.from({ length: 2000 }, () => word().join(""));
  const command = shellCommand(words);
  assert.doesNotMatch(command, /[\p{Cc}\p{Cf}]/u);
  // Without a PATH, a word that is quoted wrongly can start no program.
  const script = `PATH=/nowhere; set -r; handfast() { printf '%s\\0' "$@"; }\n${command}`;
  const read = execFileSync("bash", ["-c", script], { encoding: "utf8" });
  assert.deepEqual(read.split("\0").slice(0, -1), words);
});

test("only the waits of a cycle are marked", async () => {
  const { waitsInCycles } = await load("pages/locks/cycles.ts");
  const wait = (owner, holder) => ({ waiter: { owner }, holders: [{ owner: holder }] });
  const cycle = [wait("a", "b"), wait("b", "c"), wait("c", "a")];
  assert.deepEqual([...waitsInCycles([wait("d", "a"), ...cycle, wait("a", "e")])], cycle);
  assert.equal(waitsInCycles(cycle.slice(1)).size, 0);
});
