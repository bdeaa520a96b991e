// Data of every kind that the console shows.

import { fillTransactions } from "./orders.js";
import { until } from "./program.js";

const HOUR = 3_600_000;
const encode = encodeURIComponent;

/** Takes a lock for `owners[0]`, and keeps the others in its queue. */
export async function lock(stage, name, owners) {
  const acquire = (owner, wait_ms) =>
    stage.api(`POST /v1/locks/${encode(name)}:acquire`, { owner, wait_ms, ttl_ms: HOUR });
  await acquire(owners[0], 0);
  for (const owner of owners.slice(1)) {
    let granted;
    stage.keep(async () => (granted ??= await acquire(owner, 240_000)), 200);
    const shown = async () => JSON.stringify(await stage.api(`GET /v1/locks/${encode(name)}`));
    await until(`${owner} waits`, async () => (await shown()).includes(JSON.stringify(owner)));
  }
}

/** Begins a run of a key, and ends it as `end` (`done`, `unknown`, …) if that is given. */
export async function key(stage, scope, name, end, body = '{"payment":7}') {
  const path = `POST /v1/keys/${encode(scope)}/${encode(name)}`;
  const begin = { fingerprint: { body: "sha256:9f86d081" }, lease_ms: HOUR };
  const { owner } = await stage.api(`${path}:begin`, begin);
  await stage.api(`${path}:checkpoint`, { owner, point: { name: "charge", data: { id: 7 } } });
  const response = end === "done" ? { status: 201, headers: {}, body } : undefined;
  if (end) await stage.api(`${path}:complete`, { owner, end, response });
}

/** Makes a group that handles all events but those of `stream`, which it parks. */
export async function parkingGroup(stage, name, stream, reason) {
  const path = `/v1/groups/${encode(name)}`;
  await stage.api(`PUT ${path}`, { retry: { attempts: 1, then: "park" } });
  const { lease, events } = await stage.api(`POST ${path}:take`, { worker: "worker-1" });
  const { position } = events.find((one) => one.key === stream).event;
  await stage.api(`POST ${path}:failed`, { lease, position, reason });
  if (events.some((one) => one.key !== stream)) await stage.api(`POST ${path}:done`, { lease });
}

async function fillEvents(stage) {
  const append = (first, count) => {
    const events = Array.from({ length: count }, (_, index) => first + index).flatMap((number) =>
      ["OrderPlaced", "OrderPaid", "OrderShipped"].map((type) => ({
        stream: `order-${number}`,
        type,
        tags: [`customer:${number % 5}`],
        data: { order: `A-${number}`, cents: 1990 + (number % 17) * 1250 },
      })),
    );
    return stage.api("POST /v1/events:append", { events });
  };
  await append(1001, 8);
  await parkingGroup(stage, "billing", "order-1003", "no tax rate for the country XK");
  await stage.api("PUT /v1/groups/newsletter", { types: ["OrderShipped"] });
  await append(1009, 4);
  const report = async () => {
    await stage.api("PUT /v1/projections/revenue", { version: 1, position: 36, live: true });
    await stage.api("PUT /v1/projections/revenue", { version: 2, position: 9 });
    const error = 'column "country" does not exist';
    await stage.api("PUT /v1/projections/customers", { version: 1, position: 20, error });
  };
  await report();
  stage.keep(report, 3000);
}

export async function fill(stage) {
  await fillTransactions(stage);
  await fillEvents(stage);
  await lock(stage, "jobs/nightly-report", ["cron@web-1", "cron@web-2", "cron@web-3"]);
  await lock(stage, "migrations", ["deploy-481"]);
  await key(stage, "payments", "8e03978e-running");
  await key(stage, "payments", "51c7d2aa-unknown", "unknown");
  await key(stage, "payments", "0b9f44c1-done", "done");
}
