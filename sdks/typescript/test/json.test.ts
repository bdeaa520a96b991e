import assert from "node:assert/strict";
import { test } from "node:test";

import { Decimal, parseJson, stringifyJson } from "../src/index.js";
import { refuseEmptying } from "../src/json.js";

test("a number is a number only if that is exact", () => {
  const text = '[9007199254740991,9007199254740993,1.10,0.1234567890123456789,1e400,"1e999 \\" 2"]';
  assert.deepEqual(parseJson(text), [
    9007199254740991,
    9007199254740993n,
    1.1,
    new Decimal("0.1234567890123456789"),
    new Decimal("1e400"),
    '1e999 " 2',
  ]);
  assert.deepEqual(
    parseJson("[1.10]", (digits) => new Decimal(digits)),
    [new Decimal("1.10")],
  );
});

test("what JSON cannot hold is refused", () => {
  assert.throws(() => stringifyJson({ amount: NaN }), /`amount` is NaN/);
  assert.throws(() => new Decimal('1,"admin":true'), TypeError);
  for (const text of ["[01]", '"open', "{1:2}", ""]) {
    assert.throws(() => parseJson(text), SyntaxError);
  }
});

test("a loss is found behind a cycle", () => {
  const order = { lines: [] as unknown[], tags: new Set([1]) };
  order.lines.push({ order });
  assert.throws(() => refuseEmptying(order, "input"), /`input.tags` is a Map or Set/);
});

test("a key named __proto__ stays a key", () => {
  const value = parseJson('{"__proto__":{"n":9007199254740993}}');
  assert.equal(Object.getPrototypeOf(value), Object.prototype);
  assert.equal(stringifyJson(value), '{"__proto__":{"n":9007199254740993}}');
});

test("random values come back as they were", () => {
  let seed = 7;
  const below = (n: number) => (seed = (seed * 48271) % 2147483647) % n;
  const list = <T>(one: () => T) => Array.from({ length: below(5) }, one);
  const digits = () => `${1 + below(9)}${below(1e9)}`.padEnd(20, "3") + String(1 + below(9));
  const string = () => list(() => ['"', "\\", "-1e5", "\n", "🂡", digits()][below(6)]).join("");
  const value = (depth: number): unknown =>
    [
      () => [null, true, false][below(3)],
      () => (below(1e9) - 5e8) / (1 + below(1000)),
      () => BigInt(digits()) * (below(2) ? 1n : -1n),
      () => new Decimal(`${below(100)}.${digits()}`),
      string,
      () => list(() => value(depth + 1)),
      () => Object.fromEntries(list(() => [string(), value(depth + 1)])),
    ][below(depth < 4 ? 7 : 5)]!();
  for (let round = 0; round < 2000; round += 1) {
    const original = value(0);
    assert.deepEqual(parseJson(stringifyJson(original)), original);
  }
});
