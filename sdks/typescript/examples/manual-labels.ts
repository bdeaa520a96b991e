import { Handfast, saga, template } from "handfast";
import { z } from "zod";

const hf = new Handfast();

const booking = saga("booking", {
  version: 1,
  input: z.object({ customer: z.string() }),
  labels: { customer: template("{{input.customer}}") },
}).external("book", { do: ({ gid }) => console.log(gid) });
await hf.worker(booking).start();

const customer = "ann@example.test";
await hf.startSaga(booking, { input: { customer }, labels: { channel: "phone" } });

const since = new Date(Date.now() - 2 * 86_400_000);
for await (const run of hf.listRuns({ labels: { customer }, since })) {
  console.log(run.gid, run.state, run.steps);
}
