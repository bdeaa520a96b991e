import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

import { startNode } from "../src/testing.js";

const root = fileURLToPath(new URL("../..", import.meta.url));
const run = (cwd: string, program: string, ...args: string[]) =>
  execFileSync(program, args, { cwd, encoding: "utf8", stdio: "pipe" });

test("the types agree with the node's /openapi.json", async () => {
  await using node = await startNode();
  const document = await (await fetch(`${node.url}/openapi.json`)).text();
  const check = (input: string) =>
    spawnSync("node", ["scripts/wire.js", "--check"], { cwd: root, input, encoding: "utf8" });
  assert.equal(check(document).stderr, "");
  assert.match(check(document.replaceAll('"ttl_ms"', '"ttl"')).stderr, /disagrees/);
});

test("the packed package works in an empty directory", (t) => {
  const empty = mkdtempSync(join(tmpdir(), "handfast-package-"));
  t.after(() => rmSync(empty, { recursive: true }));
  const packed = run(root, "npm", "pack", "--ignore-scripts", "--pack-destination", empty).trim();
  writeFileSync(join(empty, "package.json"), "{}");
  run(empty, "npm", "install", "--offline", "--no-audit", "--no-fund", `./${packed}`);

  copyFileSync(join(root, "examples/quickstart.mjs"), join(empty, "quickstart.mjs"));
  const printed = run(empty, "node", "quickstart.mjs");
  assert.equal(printed, "price: 90\nran again: false\naborted: service_refused\n");

  const saga = 'steps({ pool: {}, secret: false }).saga("s", { version: 1, resource: "r" })';
  const module = `import { steps } from "handfast/web"; export const s = ${saga};`;
  writeFileSync(join(empty, "saga.mjs"), module);
  const definition = run(empty, "node_modules/.bin/handfast-saga", "saga.mjs", "s");
  assert.deepEqual(JSON.parse(definition), { name: "s", version: 1, edition: 2027, branches: [] });

  const { exports } = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));
  const paths = Object.keys(exports).filter((path) => path !== "./package.json");
  const names = paths.map((path) => JSON.stringify(join("handfast", path)));
  const requires = names.map((name) => `require(${name});`).join("");
  run(empty, "node", "-e", requires);
  if (process.features.require_module) {
    run(empty, "node", "--no-experimental-require-module", "-e", requires);
  }

  // The declarations need neither a driver's nor a framework's types.
  const imports = names.map((name, at) => `export * as m${at} from ${name};`).join("");
  for (const file of ["user.mts", "user.cts"]) writeFileSync(join(empty, file), imports);
  const types = ["--typeRoots", join(root, "node_modules/@types"), "--types", "node"];
  const flags = ["--noEmit", "--strict", "--module", "node16", "--target", "es2022", ...types];
  const tsc = join(root, "node_modules/.bin/tsc");
  run(empty, tsc, ...flags, "--skipDefaultLibCheck", "user.mts", "user.cts");
});
