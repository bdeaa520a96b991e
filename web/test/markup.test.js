// Text from users and services stays text.

import assert from "node:assert/strict";

import { MARKUP, key, lock, openShop, order, parkingGroup, suite } from "./support/harness.js";
import { ORDER } from "./support/orders.js";

/** Each place has its own text, so that the test knows that it was shown. */
const marked = (place) => `${place}${MARKUP}`;
const encoded = (place) => encodeURIComponent(marked(place));

async function fillWithMarkup(stage) {
  await openShop(stage);
  stage.services.stock.answer("POST /release/lamp", 500, marked("answer"));
  stage.services.payments.answer("POST /charges/odd", 200, { id: "output<b data-injected>" });
  const input = {
    customer: "input<b data-injected>",
    item: "lamp",
    card: "odd",
    courier: "freight",
  };
  await order(stage, 1, "stuck", input);
  await stage.api("POST /v1/transactions", { gid: "cart", open: true });
  await stage.api("POST /v1/transactions/cart:abort", { reason: marked("reason") });

  const note = { type: "string", description: marked("field") };
  const schema = { ...ORDER.input, properties: { ...ORDER.input.properties, note } };
  const saga = { ...ORDER, name: "odd", description: marked("description"), input: schema };
  await stage.api("PUT /v1/sagas/odd", saga);

  await lock(stage, "jobs/report", [marked("holder"), marked("waiter")]);
  await key(stage, "scope<b/data-injected>", marked("key"), "done", marked("response"));
  await key(stage, "scope<b/data-injected>", marked("lost"), "unknown");
  const stream = marked("stream");
  const event = {
    stream,
    type: marked("type"),
    tags: [marked("tag")],
    data: "data<b data-injected>",
  };
  await stage.api("POST /v1/events:append", { events: [event] });
  await parkingGroup(stage, "billing", stream, marked("parked"));
  await stage.api("PUT /v1/projections/odd", { version: 1, position: 0, error: marked("error") });
}

const PLACES = {
  "/": ["answer<img src=x"],
  "/transactions?state=stuck": ["answer<img src=x"],
  [`/transactions?error=${encoded("filter")}&state=stuck`]: [],
  "/transactions/order-1": [marked("answer"), "input<b data-injected>", "output<b data-injected>"],
  "/transactions/cart": [marked("reason")],
  "/sagas": [marked("description")],
  "/sagas/odd?tab=start": [marked("field")],
  "/locks": [marked("holder")],
  "/locks?name=jobs%2Freport": [marked("holder"), marked("waiter")],
  "/keys": [marked("lost"), "scope<b/data-injected>"],
  [`/keys?scope=scope%3Cb%2Fdata-injected%3E&key=${encoded("key")}`]: [marked("response")],
  "/streams": [marked("stream")],
  [`/streams/${encoded("stream")}`]: [marked("type"), "data<b data-injected>"],
  "/streams?view=events&event=1": [marked("stream"), marked("tag")],
  "/groups/billing": [marked("stream"), marked("parked")],
  "/projections": [marked("error")],
  [`/search?q=${encoded("question")}`]: [marked("question")],
};

suite(fillWithMarkup)("markup is shown as text, wherever it comes from", async (tab) => {
  const { page } = tab;
  const missing = [];
  for (const [route, texts] of Object.entries(PLACES)) {
    await tab.open(route);
    const shown = await page.getByRole("main").textContent();
    missing.push(...texts.filter((text) => !shown.includes(text)).map((text) => [route, text]));
    assert.equal(await page.locator("[data-injected]").count(), 0, route);
  }
  assert.deepEqual(missing, []);
  assert.equal(await page.evaluate(() => window.injected), undefined);
});
