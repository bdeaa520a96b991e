import assert from "node:assert/strict";
import { createHash, createHmac } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { readKey } from "../../src/call.js";
import { BadCall, BadSignature, readFence, verifySignature } from "../../src/index.js";
import { canonical } from "../../src/keys/canonical.js";
import { type KeyRule, compile } from "../../src/keys/rule.js";
import { seeded } from "./support.js";

test("the manual's signature fits, and no changed request does", () => {
  const [secret, nowMs] = ["0123456789abcdef", 1_700_000_000_000];
  const fields = {
    "handfast-signature":
      "t=1700000000,v1=9b96c3d51610c3be150990058d3b2001c4d8f81d33acab1d48b51fb7550bb927",
    "handfast-transaction": "order-42",
    "handfast-branch": "hf1_bank_1_2s_0",
    "handfast-call": "do",
    "handfast-attempt": "3",
  };
  const [headers, body] = [new Headers(fields), Buffer.from('{"room":7}')];
  const request = { method: "POST", path: "/shop/bookings?room=7", headers, body };
  verifySignature(["an older secret, too", secret], request, { nowMs: nowMs + 300_000 });
  for (const change of [
    { method: "PUT" },
    { path: "/shop/bookings" },
    { body: Buffer.from('{"room":8}') },
    ...Object.entries(fields).map(([name, value]) => ({
      headers: new Headers({ ...fields, [name]: `${value}0` }),
    })),
  ]) {
    assert.throws(
      () => verifySignature(secret, { ...request, ...change }, { nowMs }),
      BadSignature,
    );
  }
  assert.throws(() => verifySignature(secret, request, { nowMs: nowMs - 301_000 }), /301 s/);
  assert.throws(() => verifySignature("", request), /at least 16 bytes/);
});

test("a blank secret or a placeholder is never a key", async () => {
  const file = new URL("../../../../conformance/secrets.json", import.meta.url);
  type Table = Record<"short" | "unset" | "valid", string[]>;
  const { short, unset, valid } = JSON.parse(readFileSync(file, "utf8")) as Table;
  const verify = (secrets: unknown, signedWith: string): void => {
    const text = `0\nPOST\n/\n1\n1\n1\n1\n${createHash("sha256").digest("hex")}`;
    const code = createHmac("sha256", signedWith).update(text).digest("hex");
    const headers = new Headers({ "handfast-signature": `t=0,v1=${code}` });
    for (const name of ["transaction", "branch", "call", "attempt"]) {
      headers.set(`handfast-${name}`, "1");
    }
    const request = { method: "POST", path: "/", headers, body: new Uint8Array() };
    verifySignature(secrets as string, request, { nowMs: 0 });
  };
  const [good, warned] = ["0123456789abcdef", once(process, "warning")];
  for (const missing of [undefined, null, [], [good, undefined], [good, null]]) {
    assert.throws(() => verify(missing, good), /its variable/);
  }
  for (const text of [...short, ...unset]) {
    for (const alone of [text, Buffer.from(text), [text, text]]) {
      assert.throws(() => verify(alone, text), /its variable/);
    }
  }
  for (const text of unset) {
    verify([text, good], good);
    assert.throws(() => verify([text, good], text), BadSignature);
  }
  for (const text of valid) verify(text, text);
  assert.match(String(await warned), /is left out/);
});

test("any key and any lock come back from their headers", () => {
  const below = seeded(1);
  for (let round = 0; round < 500; round++) {
    const codes = Array.from({ length: below(20) }, () => 32 + below(95));
    const key = `k${String.fromCharCode(...codes)}`;
    const quoted = `"${key.replace(/["\\]/g, "\\$&")}"`;
    assert.equal(readKey(new Headers({ "idempotency-key": quoted })), key);
    const fence = (name: string) =>
      readFence(new Headers({ "handfast-fence": `${name};token="${round + 1}"` }));
    assert.deepEqual(fence(quoted), { lock: key, token: round + 1 });
    assert.equal(fence(`%"${encodeURIComponent(`é${key}`)}"`).lock, `é${key}`);
  }
  for (const key of ["", "..", "a b", '"a', '"a", "b"', "k".repeat(256)]) {
    assert.throws(() => readKey(new Headers({ "idempotency-key": key })), BadCall);
  }
  for (const fence of ['"l"', '"l";token="0"', '"l";token="9007199254740992"', '%"%f";token="1"']) {
    assert.throws(() => readFence(new Headers({ "handfast-fence": fence })), BadCall);
  }
});

test("JSON is compared by its exact value", () => {
  const [below, read] = [seeded(2), (text: string) => canonical(Buffer.from(text))];
  /** Two spellings of one value. */
  const spell = (depth: number): [string, string] => {
    const [n, kind] = [1 + below(999), below(depth > 0 ? 4 : 2)];
    if (kind === 0) return [`${n}`, `${n}0.0E-1`];
    if (kind === 1) return [`"é\\"]${n}"`, `"\\u00e9\\u0022]${n}"`];
    const [a, b] = [spell(depth - 1), spell(depth - 1)];
    if (kind === 2) return [`[${a[0]},${b[0]}]`, `[ ${a[1]} ,\n${b[1]} ]`];
    return [`{"a":${a[0]},"b":${b[0]}}`, `{ "b" : ${b[1]}, "a":${a[1]}}`];
  };
  for (let round = 0; round < 300; round++) {
    const [one, other] = spell(4);
    assert.ok(read(one), one);
    assert.deepEqual(read(one), read(other));
    assert.notDeepEqual(read(one), read(one.replace(/\d/, "$&1")));
  }
  assert.notDeepEqual(read("9007199254740993"), read("9007199254740992"));
  for (const text of [
    "",
    "[1,]",
    '"\\ud83d"',
    "1e99999999999999999999",
    "[".repeat(200) + "]".repeat(200),
  ]) {
    assert.equal(read(text), undefined);
  }
});

test("a rule applies to every spelling of its route, and a wrong one is refused", () => {
  const compileRules = (rules: KeyRule[]) => compile(rules, { caller: [], hasUser: false });
  const ruleOf = compileRules([{ route: "POST /pay/{id}" }, { route: "/files/{*path}" }]);
  for (const path of ["/pay/1", "//Pay/1/", "/p%61y/1"]) {
    assert.equal(ruleOf("POST", path).route, "POST /pay/{id}");
  }
  assert.equal(ruleOf("PUT", "/files/a/b").route, "/files/{*path}");
  assert.equal(ruleOf("PUT", "/pay/1").route + ruleOf("POST", "/pay").route, "");
  assert.throws(() => compileRules([{ route: "POST /pay/:id" }]), /no pattern here/);
  assert.throws(() => compileRules([{ route: "PSOT" }]), /not a method/);
  assert.throws(() => compileRules([{}, { route: "POST" }]), /never applies/);
  assert.throws(() => compileRules([{ caller: ["cookie:a b"] }]), /one cookie/);
});
