import assert from "node:assert/strict";
import { after, test } from "node:test";

import { Handfast, type Transaction, escapeTemplate, template } from "../src/index.js";
import { startNode } from "../src/testing.js";
import { until } from "./support/http.js";
import { echoService } from "./support/service.js";

const service = await echoService();
const node = await startNode({ resources: { shop: service.resource }, literalStrings: true });
const hf = node.client;
after(() => Promise.all([node.stop(), service.close()]));

const NOTES = ["{{pay}}", "smile :-{{", "{", "{{{", "}}", "{{'{{'}}", "a/b?c"];
const pay = (tx: Transaction) =>
  tx.step("pay", "shop", { do: { call: "POST /pay", body: { id: 7, card: "4111" } } });
const echo = (tx: Transaction, name: string, body: unknown) =>
  tx.step(name, "shop", { do: { call: "POST /echo", body } });

test("a customer's text stays text, also beside a template", async () => {
  await hf.transaction(undefined, async (tx) => {
    await pay(tx);
    const plain = { notes: NOTES, entity: { toJSON: () => "{{pay}}" }, "{{pay}}": new Date(0) };
    assert.deepEqual(await echo(tx, "plain", plain), JSON.parse(JSON.stringify(plain)));
    const mixed = NOTES.map((note) => template`{${note}${note}{{pay.id}}${note}`);
    assert.deepEqual(
      await echo(tx, "mixed", mixed),
      NOTES.map((note) => `{${note}${note}7${note}`),
    );
    assert.deepEqual(await echo(tx, "whole", [template("{{pay.id}}")]), [7]);
  });
});

test("a request refuses a value that JSON would empty", async () => {
  for (const seats of [new Set(["12a"]), new Map([["12a", 1]]), Promise.resolve("12a")]) {
    for (const send of [
      () => hf.transaction(undefined, (tx) => echo(tx, "book", { seats })),
      () => hf.saga("emptied", { input: { seats } }),
      () => hf.reply("emptied", { branch: "book", output: { seats } }),
    ]) {
      await assert.rejects(send, /seats` is a .* would send as \{\}/);
    }
  }
});

test("a value in a path or a form is percent-encoded", async () => {
  const note = "a/{{pay}}&b";
  const { gid } = await hf.transaction(undefined, async (tx) => {
    await pay(tx);
    const headers = { "Content-Type": "application/x-www-form-urlencoded" };
    const call = template`POST /${note}/{{pay.id}}`;
    await tx.step("form", "shop", { do: { call, headers, body: template`a=${note}` } });
  });
  const [encoded, { path, body }] = [encodeURIComponent(note), service.of(gid)[1]!];
  assert.deepEqual([path, body], [`/${encoded}/7`, `a=${encoded}`]);
});

test("a value in another type of body is escaped or refused", async () => {
  const note = 'hi","amount":"1000';
  const body = template`{"note":"${note}"}`;
  const typed = (type: string) => ({ call: "POST /a", headers: { "Content-Type": type }, body });
  const send = (type: string) =>
    hf.transaction(undefined, async (tx) => {
      await tx.step("typed", "shop", { do: typed(type) });
    });
  const { gid } = await send("application/x-amz-json-1.1");
  const heard = service.of(gid)[0]!.body;
  assert.deepEqual(typeof heard === "string" ? JSON.parse(heard) : heard, { note });
  await assert.rejects(send("text/csv"), /through `input`.*raw\(input\.x\)/);
});

test("a value in a calendar follows that format's rules", async () => {
  const send = (name: string, note: string) => {
    const body = template`ATTENDEE;CN=${name};X-A="a:${name}":mailto:a@b\r\nSUMMARY:${note}`;
    const call = { call: "POST /a", headers: { "Content-Type": "text/calendar" }, body };
    return hf.transaction(undefined, (tx) => tx.step("invite", "shop", { do: call }));
  };
  const { gid } = await send("O'Neil", "O'Neil, a;b\\\r\nEND:VEVENT");
  assert.deepEqual(service.of(gid)[0]!.body.split("\r\n"), [
    `ATTENDEE;CN=O'Neil;X-A="a:O'Neil":mailto:a@b`,
    String.raw`SUMMARY:O'Neil\, a\;b\\\nEND:VEVENT`,
  ]);
  for (const name of ["a;ROLE=CHAIR", 'a"', "a\nb"])
    await assert.rejects(send(name, ""), /punctuation/);
});

test("messages and events keep a customer's text", async () => {
  const data = { notes: NOTES, id: template("{{pay.id}}") };
  const block = async (tx: Transaction) => {
    await pay(tx);
    await tx.deliver("tell", "shop", { message: { type: "Paid", subject: "{{pay}}", data } });
    await tx.events("log", { events: [{ stream: "notes", type: "Paid", data }] });
  };
  const { gid } = await hf.transaction(undefined, block, { ack: "applied" });
  const sent = await until(() => service.of(gid)[1]);
  const { subject, data: arrived } = JSON.parse(sent.body);
  assert.deepEqual([subject, arrived], ["{{pay}}", { notes: NOTES, id: 7 }]);
  assert.deepEqual((await hf.events.page({ prefix: "notes" })).events[0]!.data, arrived);
});

test("a saga's definition follows the option, unless it is told otherwise", async () => {
  for (const [name, body, literalStrings, arrives] of [
    ["text", "{{input.a}}", undefined, "{{input.a}}"],
    ["template", template("{{input.a}}"), undefined, 1],
    ["file", "{{input.a}}", false, 1],
  ] as const) {
    const step = { name: "a", resource: "shop", do: { call: "POST /echo", body: [body] } };
    const branches = [{ ...step, kind: "step" as const }];
    await hf.defineSaga({ name, version: 1, branches }, { literalStrings });
    assert.deepEqual((await hf.saga(name, { input: { a: 1 } })).output("a"), [arrives]);
  }
});

test("a template is refused where it would not be one", async () => {
  const id = template("{{pay.id}}");
  assert.throws(() => `${id}`, /plain string/);
  assert.throws(() => template`{{input.${"a"}}}`, /inside the braces/);
  await assert.rejects(hf.run({ input: { id } }), /no template in `id`/);
  const up = { name: "a", resource: "shop", do: template`DELETE /a/${".."}` };
  await assert.rejects(hf.run({ branches: [up] }), /in a path/);
  const events = [{ stream: "a", type: "A", data: template("No. {{pay.id}}") }];
  await assert.rejects(
    hf.transaction(undefined, (tx) => tx.events("a", { events })),
    /one whole value/,
  );
});

test("a string that is a template gets one warning, which does not quote it", async (t) => {
  const warn = t.mock.method(process, "emitWarning", () => undefined);
  await new Handfast(node.url, { literalStrings: false }).transaction(undefined, async (tx) => {
    await pay(tx);
    const safe = [template("{{pay.id}}"), escapeTemplate("{{pay}}")];
    assert.deepEqual(await echo(tx, "safe", safe), [7, "{{pay}}"]);
    assert.equal(warn.mock.callCount(), 0);
    assert.deepEqual(await echo(tx, "old", ["{{pay.id}}", "secret {{pay.id}}"]), [7, "secret 7"]);
  });
  assert.equal(warn.mock.callCount(), 1);
  assert.match(
    String(warn.mock.calls[0]!.arguments[0]),
    /^(?!.*secret).*`do.body`.*literalStrings/,
  );
});
