import assert from "node:assert/strict";
import { suite } from "./support/harness.js";

const store = (stage, name, version, branch) =>
  stage.api(`PUT /v1/sagas/${name}`, { name, version, branches: [branch] });

const it = suite(
  async (stage) => {
    const mail = { name: "mail", resource: "mail", kind: "deliver", do: "POST /send" };
    await store(stage, "booking", 1, mail);
    await store(stage, "booking", 2, mail);
    await store(stage, "order", 1, {
      name: "next",
      resource: "sagas",
      kind: "deliver",
      do: { call: "START /booking", body: { gid: "booking-{{gid}}" } },
    });
    await stage.api("POST /v1/sagas/order:run", { gid: "o-1" });
    await stage.reaches("o-1", "committed");
    await stage.api("DELETE /v1/sagas/booking@2");
  },
  { dev: true },
);

it("a node for development says so", async ({ open, page, sees, axe }) => {
  await open("/sagas/order");
  await page.getByText("This node is for development.").waitFor();
  await sees("starts booking");
  await axe();
});

it("a start links to its run, whose version may be withdrawn", async ({ open, page, sees }) => {
  await open("/transactions/o-1");
  await sees("starts booking");
  assert.equal(await page.getByRole("link", { name: "sagas", exact: true }).count(), 0);
  await page.getByRole("link", { name: "booking-o-1" }).click();
  await page.getByRole("heading", { name: "booking-o-1" }).waitFor();
  await open("/sagas/booking?version=2");
  for (const name of [/^Version 1 \(latest/, /^Version 2 \(withdrawn/]) {
    await page.getByRole("option", { name }).waitFor({ state: "attached" });
  }
});

it(
  "a saga's page names its pending starts",
  { role: "operate" },
  async ({ stage, open, page, sees, axe }) => {
    const mail = { name: "mail", resource: "mail", kind: "deliver", do: "POST /send" };
    await store(stage, "shipping", 1, mail);
    await store(stage, "tomorrow", 1, {
      name: "next",
      resource: "sagas",
      kind: "deliver",
      delay: "1d",
      do: { call: "START /shipping", body: { gid: "shipping-{{gid}}" } },
    });
    await stage.api("POST /v1/sagas/tomorrow:run", { gid: "t-1" });
    await store(stage, "shipping", 2, mail);
    await open("/sagas/shipping");
    await sees("1 open transaction may still start version 1.");
    await axe();
    await page.getByRole("button", { name: "Delete" }).click();
    await page.getByRole("dialog").getByRole("link", { name: "t-1" }).waitFor();
  },
);
