// The age of a session lease under an application's fake timers.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import type { Transport } from "../src/link/transport.js";
import { SessionLease } from "../src/session/lease.js";

const DEADLINE_MS = 60_000;

function newLease(usableMs: number): SessionLease {
  return new SessionLease({} as Transport, {
    gid_prefix: "leased-",
    secret: "secret",
    first_number: 1,
    last_number: 99,
    usable_ms: usableMs,
    deadline_ms: DEADLINE_MS,
    sessions: {},
  });
}

/** As the fake timers of Jest and Vitest do. */
function freezeClocks(t: TestContext): void {
  t.mock.timers.enable({ apis: ["Date"], now: Date.now() });
  t.mock.method(performance, "now", () => 0);
}

test("a lease runs out although a test has frozen the clocks", (t) => {
  const giveUpAt = process.uptime() + 10;
  freezeClocks(t);
  const lease = newLease(1);
  while (lease.isUsable) assert.ok(process.uptime() < giveUpAt);
});

test("frozen clocks do not shorten the deadline of a leased block", (t) => {
  const lease = newLease(600_000);
  freezeClocks(t);
  assert.ok(lease.next().deadline >= DEADLINE_MS);
});
