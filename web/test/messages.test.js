// Messages to a broker that is down, subscriptions, and loops in groups.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";

import { chain } from "./support/flows.js";
import { atEnd, MARKUP, suite, until } from "./support/harness.js";

const down = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
await once(down, "listening");
atEnd(() => down.close());

const settings = {
  "resources.bus.url": `nats://127.0.0.1:${down.address().port}`,
  "subscriptions.relay.resource": "events",
  "subscriptions.relay.publish": "bus",
  "subscriptions.relay.to": "orders",
};
const it = suite(undefined, { settings });

const shows = (locator, text) => locator.filter({ hasText: text }).waitFor();

it("a message to a broker is edited, and keeps its other fields", async (tab) => {
  const { page, open, stage, axe } = tab;
  const message = { type: "Placed", correlationid: "A-1", causationid: "e-1", data: MARKUP };
  Object.assign(message, { format: "binary", key: "k-1", headers: { tenant: "é" } });
  const branches = [
    { name: "tell", resource: "bus", kind: "deliver", message: { ...message, to: "odrers" } },
  ];
  await stage.api("POST /v1/transactions", { gid: "placed", branches });
  const read = async () => (await stage.api("GET /v1/transactions/placed")).branches[0];
  await until("the delivery has failed", async () => (await read()).last_answer);
  await open("/transactions/placed");
  const line = page.getByRole("listitem", { name: "tell", exact: true });
  await shows(line, "bus → odrers");
  assert.equal(await page.getByText("by hand").count(), 0);
  await line.getByRole("button", { name: "Edit" }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Destination").fill("orders");
  await dialog.getByLabel("Reason").fill("a typing error");
  await axe();
  await dialog.getByRole("button", { name: "Edit", exact: true }).click();
  await shows(line, "bus → orders");
  const [{ body }] = (await read()).calls;
  assert.deepEqual(body, { ...body, ...message });

  // The node counts only at resources that have answered.
  const json = await stage.api("GET /v1/overview");
  for (const { resource } of json.resources) resource.prepared = 0;
  await page.route(/v1\/overview/, (route) => route.fulfill({ json }));
  await open("/");
  const prepared = page.getByRole("row", { name: /^bus/ }).locator("[data-label=Prepared]");
  assert.equal(await prepared.innerText(), "–");
});

it("groups show a subscription's trouble, and a loop", async ({ page, open, sees, stage }) => {
  await stage.api("PUT /v1/groups/prices", { stop_loops: true });
  await chain(stage, "A-1", ["OrderChanged"]);
  await open("/groups");
  await shows(page.getByRole("row", { name: /relay/ }), /Subscription.*Blocked/);
  await page.getByRole("link", { name: "relay" }).click();
  await sees("The subscription cannot go on");

  await chain(stage, "A-2", Array(12).fill(["PriceChanged", "OrderChanged"]).flat());
  await until("the loop is parked", async () => {
    const { lease } = await stage.api("POST /v1/groups/prices:take", { wait_ms: 0 });
    if (lease) await stage.api("POST /v1/groups/prices:done", { lease });
    const { failing = [] } = await stage.api("GET /v1/groups/prices");
    return failing.some(({ key }) => key === "stock-1");
  });
  await open("/groups/prices");
  await sees("It stops loops");
  await shows(page.getByRole("row", { name: /^stock-1/ }), /Parked.*a loop: .*PriceChanged/);
  await open("/");
  await sees("prices has stopped a loop");
  const lags = page.getByRole("table", { name: "Subscriptions" });
  await shows(lags.getByRole("row"), /^relay\s*[1-9]/);
});
