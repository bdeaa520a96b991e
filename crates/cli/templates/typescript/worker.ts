// The order as a saga of functions, and the worker that runs them. It needs the SDK and a node.

import { setTimeout } from "node:timers/promises";

import { Handfast, Refusal, saga } from "handfast";
import { z } from "zod";

const Order = z.object({
  card: z.string(),
  amount: z.int(),
  item: z.string(),
  address: z.string(),
});

const purchase = saga("purchase", {
  version: 1,
  input: Order,
  deadline: "1d",
})
  .external("charge", {
    do({ input, gid, key }) {
      if (input.card === "declined") throw new Refusal("the card is declined");
      perform(key, `${gid} charged`);
    },
    undo: ({ gid, key }) => revert(key, `${gid} refunded`),
  })
  .external("reserve", {
    do({ input, gid, key }) {
      if (input.item === "piano") throw new Error("the warehouse does not respond");
      perform(key, `${gid} reserved`);
    },
    undo: ({ gid, key }) => revert(key, `${gid} released`),
  })
  .external("book", {
    async do({ input, gid, key, signal }) {
      if (input.address === "Atlantis") throw new Refusal("no courier goes there");
      if (input.address === "Slowtown") await setTimeout(3000, null, { signal });
      perform(key, `${gid} booked`);
    },
    undo: ({ gid, key }) => revert(key, `${gid} cancelled`),
  });

// These stand in for providers that take an idempotency key. Real ones keep the keys on disk.
const inEffect = new Map<string, boolean>();

function perform(key: string, line: string): void {
  if (inEffect.has(key)) return; // A repeated or late action changes nothing.
  inEffect.set(key, true);
  console.log(line);
}

function revert(key: string, line: string): void {
  if (inEffect.get(key)) console.log(line);
  inEffect.set(key, false);
}

await new Handfast().worker(purchase).run();
