import assert from "node:assert/strict";
import { readFileSync, readdirSync } from "node:fs";
import { test } from "node:test";

const root = new URL("../../", import.meta.url);
const read = (path: string) => readFileSync(new URL(path, root), "utf8");
const squeezed = (code: string) => code.replaceAll(/^import .*;$/gm, "").replaceAll(/[\s,]/g, "");

test("the manual's code is in the examples, which tsc checks", () => {
  const files = readdirSync(new URL("examples", root)).filter((name) => name.endsWith(".ts"));
  const paths = [...files.map((name) => `examples/${name}`), "orms/manual.ts", "orms/nestjs.ts"];
  const checked = squeezed(paths.map(read).join("\n"));
  for (const page of [
    "README.md",
    "../../docs/reference/typescript.md",
    "../../docs/how-to/nestjs.md",
  ]) {
    const blocks = [...read(page).matchAll(/^```ts\n([^]*?)^```/gm)];
    assert.notEqual(blocks.length, 0);
    for (const [, code] of blocks) assert.ok(checked.includes(squeezed(code!)), code);
  }
});
