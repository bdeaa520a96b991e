import { Handfast, saga } from "handfast";
import { z } from "zod";

import { provider } from "./billing.js"; // your provider's library

const Order = z.object({ card: z.string(), amount: z.string() });

const order = saga("order", { version: 1, input: Order }).external("charge", {
  timeout: "10m",
  do: ({ input, key, signal }) => provider.charge(input.card, input.amount, { key, signal }),
  undo: ({ key }) => provider.refund(key),
});

const hf = new Handfast();
await using worker = await hf.worker(order).start();
const run = await hf.saga(order, { gid: "order-1", input: { card: "visa", amount: "19.90" } });
console.log(worker.name, run.output("charge")); // A string; a pause names the exception.
