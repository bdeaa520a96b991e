// Copies the build to dist/commonjs as CommonJS, for Jest.
import { mkdirSync, readFileSync, readdirSync, statSync, writeFileSync } from "node:fs";

const [from, to] = ["src", "commonjs"].map((name) => new URL(`../dist/${name}/`, import.meta.url));
const changedAt = (file) => statSync(file, { throwIfNoEntry: false })?.mtimeMs ?? 0;

// The compiler is slow to load, and most builds change nothing.
async function toCommonJs(code) {
  const { default: ts } = await import("typescript");
  const compilerOptions = { module: "CommonJS", target: "ES2022" };
  return ts.transpileModule(code, { compilerOptions }).outputText;
}

for (const name of readdirSync(from, { recursive: true })) {
  const [source, target] = [new URL(name, from), new URL(name, to)];
  if (!/\.(js|d\.ts)$/.test(name) || changedAt(target) > changedAt(source)) continue;
  const code = readFileSync(source, "utf8");
  mkdirSync(new URL(".", target), { recursive: true });
  writeFileSync(target, name.endsWith(".js") ? await toCommonJs(code) : code);
}
const manifest = new URL("package.json", to);
if (changedAt(manifest) === 0) writeFileSync(manifest, '{ "type": "commonjs" }\n');
