import assert from "node:assert/strict";
import { fill, MARKUP, suite } from "./support/harness.js";

const it = suite(fill);

const PARCEL = {
  name: "parcel",
  version: 1,
  description: MARKUP,
  input: {
    type: "object",
    required: ["id", "to", "lines", "speed"],
    properties: {
      id: { type: "integer", description: MARKUP },
      speed: { enum: ["slow", MARKUP], default: "slow" },
      to: { $ref: "#/$defs/address" },
      from: { $ref: "#/$defs/address" },
      lines: { type: "array", items: { type: "number", minimum: 1 } },
      extra: { anyOf: [{ type: "object" }, { type: "string" }] },
    },
    $defs: {
      address: {
        type: "object",
        required: ["city"],
        properties: { city: { type: "string", minLength: 2 } },
      },
    },
  },
  branches: [{ name: "send", resource: "shipping", kind: "step", do: "POST /parcel/{{input.id}}" }],
};

const callsOf = (stage, call) =>
  stage.services.shipping.calls.filter((one) => JSON.stringify(one).includes(call));

it("a saga shows where its runs are and fail", { role: "read" }, async ({ page, open, sees }) => {
  await open("/sagas");
  await sees("7 stuck");
  await page.getByRole("link", { name: "order", exact: true }).click();
  const drawing = page.getByRole("group", { name: "Branches" });
  const box = (name) => drawing.locator(".saga-box", { hasText: name });
  await box("reserve").getByText("5 stuck").waitFor();
  await box("ship").getByText("2 doing").waitFor();
  await box("charge").getByText("2 failed here").waitFor();
  await sees("the card has expired");
  assert.equal(await page.getByRole("button", { name: "Start a run" }).count(), 0);
  await box("charge").getByRole("link", { name: "2 stuck" }).click();
  await page.waitForURL(/state=stuck&resource=payments/);
  await sees("order-2101");
});

it(
  "the form sends exact numbers, and shows errors at their fields",
  { role: "write" },
  async ({ page, stage, open, sees, axe, allow }) => {
    allow(/status of 422/);
    await stage.api("PUT /v1/sagas/parcel", PARCEL);
    await open("/sagas/parcel?tab=start");
    const field = (name) => page.getByRole("textbox", { name, exact: true });
    const fault = (name) =>
      page
        .locator(".field", { has: field(name) })
        .getByRole("alert")
        .innerText();
    const press = (name) => page.getByRole("button", { name, exact: true }).click();
    await field("id").fill("123456789012345678901234567890");
    await press("Start the run");
    assert.match(await fault("id"), /would round/);
    assert.match(await fault("city"), /required/);
    await field("id").fill("9007199254740993");
    await field("city").fill("X");
    await press("Add to lines");
    await field("lines 1").fill("0.5");
    await field("extra optional").fill('{"n": 1}');
    await press("Start the run");
    assert.match(await fault("city"), /shorter than 2/);
    assert.match(await fault("lines 1"), /minimum of 1/);
    await axe();
    await field("city").fill("Oslo");
    await field("lines 1").fill("12.50");
    await press("JSON");
    const json = await field("Input").inputValue();
    await field("Input").fill(json.replace("{", '{"other": 1,'));
    await press("Form");
    await sees("The form cannot show all of this input");
    await field("Input").fill(json);
    await press("Form");
    await sees(
      `--input '{"id":9007199254740993,"to":{"city":"Oslo"},"lines":[12.50],"speed":"slow","extra":{"n":1}}'`,
    );
    await page.getByRole("button", { name: "Start the run" }).dblclick();
    await sees("Committed");
    assert.equal(callsOf(stage, "/parcel/9007199254740993").length, 1);
  },
);

it(
  "a lost answer starts nothing twice",
  { role: "write" },
  async ({ page, stage, open, sees, allow }) => {
    allow(/ERR_FAILED|status of 422/);
    await open("/sagas/refund?tab=start");
    const order = page.getByRole("textbox", { name: "order" });
    await order.fill("A-lost");
    const lose = async (route) => {
      await route.fetch();
      await route.abort();
    };
    await page.route("**/refund:run", lose, { times: 1 });
    await page.getByRole("button", { name: "Start the run" }).click();
    await sees("It is not known whether the run has started");
    assert.equal(await order.isDisabled(), true);
    await page.getByRole("button", { name: "Send again" }).click();
    await sees("Committed");
    await page.reload();
    await sees("This gid was sent before");
    await order.fill("A-other");
    await page.getByRole("button", { name: "Start the run" }).click();
    await sees("This gid is taken");
    const listed = await stage.api("GET /v1/transactions?saga=refund");
    assert.equal(listed.transactions.length, 1);
  },
);

it("a definition shows its level and what it reads", async ({ stage, open, sees }) => {
  const read = { prefix: "account-", types: ["Opened"], rows: 0 };
  const branches = [{ name: "none", resource: "events", read }];
  const definition = { name: "first", version: 1, isolation: "serializable", branches };
  await stage.api("PUT /v1/sagas/first", definition);
  await open("/sagas/first?tab=definition");
  await sees("serializable");
  await sees("read account-…, types Opened, rows 0");
});

it("an operator deletes a saga", { role: "operate" }, async ({ page, open, sees, stage }) => {
  await stage.api("PUT /v1/sagas/old", { ...PARCEL, name: "old" });
  await open("/sagas/old");
  await page.getByRole("button", { name: "Delete" }).click();
  await sees("These versions are deleted: 1.");
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await sees("The saga old is deleted.");
});
