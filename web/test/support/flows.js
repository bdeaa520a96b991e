// A flow with runs in every state.

import { until } from "./program.js";

const HOUR = 3_600_000;

const ORDER_FLOW = {
  flow: "order",
  description: "From the order to the parcel",
  start: "OrderCreated",
  expect: {
    OrderCreated: { one_of: ["PaymentCompleted", "PaymentFailed"], within_ms: HOUR },
    PaymentCompleted: { one_of: ["InventoryReserved", "OutOfStock"], within_ms: HOUR },
    InventoryReserved: { one_of: ["ShipmentCreated"], within_ms: HOUR },
    OutOfStock: { all_of: ["PaymentRefunded", "OrderCancelled"], within_ms: HOUR },
    PaymentFailed: { one_of: ["OrderCancelled"], within_ms: 1 },
  },
  completed: ["ShipmentCreated"],
  compensated: ["OrderCancelled"],
  on_overdue: { run: "apologise" },
};

const APOLOGISE = {
  name: "apologise",
  version: 1,
  branches: [{ name: "mail", resource: "mail", kind: "deliver", do: "POST /sorry" }],
};

const SOURCES = { Order: "/orders", Payment: "/payments", Shipment: "/shipping" };

/**
 * Appends the events of a run, beginning at the index `from`. Each step is a type, whose cause is
 * the step before, or `[type, index of its cause]`.
 */
export function chain(stage, correlationid, steps, from = 0) {
  const idOf = (index) => `${Buffer.from(correlationid).toString("hex").slice(0, 40)}-${index}`;
  const events = steps.map((step, index) => {
    const [type, cause = index - 1] = [step].flat();
    const source = SOURCES[/^[A-Z][a-z]*/.exec(type)] ?? "/stock";
    const metadata = { correlationid, source, ...(cause >= 0 && { causationid: idOf(cause) }) };
    return {
      stream: `${source.slice(1)}-1`,
      type,
      id: idOf(index),
      metadata,
      data: { cents: 1990 },
    };
  });
  return stage.api("POST /v1/events:append", { events: events.slice(from) });
}

/** Waits until the run is in this state, and its action has begun. */
export async function runReaches(stage, id, state) {
  await until(`${id} is ${state}`, async () => {
    const { body } = await stage.send(`GET /v1/flows/order/runs/${encodeURIComponent(id)}`);
    return body.state === state && (state !== "overdue" || body.action?.state === "done");
  });
}

/** Stores the flow, and makes the runs that `runs` has as `[id, state, steps]`. */
export async function fillFlow(stage, runs) {
  await stage.api("PUT /v1/sagas/apologise", APOLOGISE);
  await stage.api("PUT /v1/flows/order", ORDER_FLOW);
  for (const [id, , steps] of runs) await chain(stage, id, steps);
  for (const [id, state] of runs) await runReaches(stage, id, state);
}
