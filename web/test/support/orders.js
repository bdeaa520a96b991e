// The transactions and sagas of a shop on a bad day.

const QUICKLY = { attempts: 2, first_ms: 20, cap_ms: 300_000 };
const ITEMS = ["desk-oak", "lamp-brass", "chair-ash", "shelf-pine"];
const CUSTOMERS = ["Ann Okafor", "Bo Lindqvist", "Chen Wei", "Dara Novak", "Eli Haddad"];

export const TRACE_ID = "4bf92f3577b34da6a3ce929d0e0e4736";

const step = (name, resource, call, body, rest) => ({
  name,
  resource,
  kind: "step",
  do: { call, body },
  ...rest,
});

export const ORDER = {
  name: "order",
  version: 1,
  description: "Reserves the goods, charges the card and books a courier.",
  labels: { number: "{{input.order}}" },
  input: {
    type: "object",
    required: ["order", "customer", "item", "cents", "card", "courier"],
    additionalProperties: false,
    properties: {
      order: { type: "string", minLength: 1, description: "The shop's order number" },
      customer: { type: "string", minLength: 1 },
      item: { type: "string", minLength: 1 },
      cents: { type: "integer", minimum: 1 },
      card: { type: "string", default: "visa" },
      courier: { type: "string", enum: ["post", "express", "freight"] },
      gift: { type: "boolean" },
    },
  },
  timeout_ms: 30_000,
  deadline_ms: 86_400_000,
  branches: [
    step(
      "reserve",
      "stock",
      "POST /reserve/{{input.item}}",
      { order: "{{input.order}}" },
      {
        undo: { call: "POST /release/{{input.item}}", body: { order: "{{input.order}}" } },
        undo_retry: QUICKLY,
      },
    ),
    step(
      "charge",
      "payments",
      "POST /charges/{{input.card}}",
      { cents: "{{input.cents}}" },
      {
        after: [],
        undo: { call: "POST /refunds/{{input.card}}", body: { order: "{{input.order}}" } },
        undo_retry: QUICKLY,
      },
    ),
    step(
      "ship",
      "shipping",
      "POST /parcels/{{input.courier}}",
      { to: "{{input.customer}}" },
      {
        after: ["reserve", "charge"],
        undo: "DELETE /parcels/{{input.order}}",
        retry: { attempts: 1000, within_ms: 86_400_000, first_ms: 200, cap_ms: 60_000 },
      },
    ),
    { name: "books", resource: "bank-a", keys: [{ op: "add", key: "orders", by: 1 }] },
    {
      name: "confirm",
      resource: "mail",
      kind: "deliver",
      message: { type: "order.placed", subject: "{{input.customer}}", data: "{{ship.id}}" },
    },
  ],
};

const REFUND = {
  name: "refund",
  version: 1,
  description: "Pays an order back.",
  input: { type: "object", required: ["order"], properties: { order: { type: "string" } } },
  deadline_ms: 60_000,
  branches: [step("pay-back", "payments", "POST /refunds/visa", { order: "{{input.order}}" })],
};

/** Stores the sagas `order` and `refund`, and tells the services which inputs they dislike. */
export async function openShop(stage) {
  const { stock, payments, shipping } = stage.services;
  shipping.answer("POST /parcels/freight", 409, { error: "no freight to this address" });
  shipping.answer("POST /parcels/express", 503, { error: "the courier's system is busy" });
  payments.answer("POST /charges/expired", 422, { error: "the card has expired" });
  payments.answer("POST /refunds/amex", 403, { error: "this key may not refund" });
  stock.answer("POST /release/sofa", 500, { error: "warehouse 7 is locked for stocktaking" });
  await stage.api("PUT /v1/sagas/order", ORDER);
  await stage.api("PUT /v1/sagas/refund", REFUND);
}

/** Starts `order-<number>`, and waits until it is in `state`. */
export async function order(stage, number, state = "committed", input = {}) {
  const gid = `order-${number}`;
  const usual = {
    order: `A-${number}`,
    customer: CUSTOMERS[number % CUSTOMERS.length],
    item: ITEMS[number % ITEMS.length],
    cents: 1990 + (number % 17) * 1250,
    card: "visa",
    courier: "post",
  };
  const request = { gid, input: { ...usual, ...input }, wait: "none" };
  await stage.api("POST /v1/sagas/order:run", request, number === 2001 ? TRACE_ID : undefined);
  await stage.reaches(gid, state);
  return gid;
}

/** An order whose undo fails until `stage.services.stock.mend("POST /release/sofa")`. */
export function stuckOrder(stage, number) {
  return order(stage, number, "stuck", { item: "sofa-green", courier: "freight" });
}

/** Moves `cents` from an account of one shard to the other. More than 5000 is refused. */
export function transfer(stage, gid, cents, rest = {}) {
  const from = { op: "add", key: `from/${gid}`, by: -cents, min: -5000 };
  const branches = [
    { name: "debit", resource: "bank-a", keys: [from] },
    { name: "credit", resource: "bank-b", keys: [{ op: "add", key: `to/${gid}`, by: cents }] },
  ];
  return stage.api("POST /v1/transactions", { gid, branches, timeout_ms: 30_000, ...rest });
}

export async function fillTransactions(stage) {
  const many = (first, count, make) =>
    Promise.all(Array.from({ length: count }, (_, index) => make(first + index)));
  await openShop(stage);
  await many(1001, 8, (number) => order(stage, number));
  await many(1, 12, (number) => transfer(stage, `transfer-${number}`, number * 100));
  await transfer(stage, "transfer-too-much", 9000);
  await transfer(stage, "transfer-held", 700, { hold: true, timeout_ms: 300_000 });
  await stage.api("POST /v1/transactions", { gid: "cart-77", open: true, deadline_ms: 86_400_000 });
  await Promise.all([
    many(1101, 2, (number) => order(stage, number, "aborted", { card: "expired" })),
    many(2001, 5, (number) => stuckOrder(stage, number)),
    many(2101, 2, (number) => order(stage, number, "stuck", { card: "amex", courier: "freight" })),
    many(3001, 2, (number) => order(stage, number, "running", { courier: "express" })),
  ]);
  stage.services.mail.answer("POST /invoices", 400, "<h1>Bad Request</h1> unknown template");
  const send = { name: "send", resource: "mail", kind: "deliver", do: "POST /invoices" };
  for (const gid of ["invoice-1", "invoice-2"]) {
    await stage.api("POST /v1/transactions", { gid, branches: [{ ...send, retry: QUICKLY }] });
    await stage.reaches(gid, "stuck");
  }
  const dropped = { branch: "send", outcome: "aborted", reason: "sent by post; ticket 91" };
  await stage.api("POST /v1/transactions/invoice-2:resolve", dropped);
}
