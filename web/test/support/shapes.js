// Transactions of unusual shapes.

import { transfer } from "./orders.js";
import { MARKUP } from "./stage.js";

const QUICKLY = { attempts: 2, first_ms: 20 };

export const LONG_ANSWER = `${MARKUP} ${"at com.shop.Ledger.post(Ledger.java:71) ".repeat(40)}`;

const step = (name, rest) => ({
  name,
  resource: "stock",
  kind: "step",
  do: `PUT /items/${name}`,
  undo: `DELETE /items/${name}`,
  ...rest,
});
const steps = (count, rest) => Array.from({ length: count }, (_, at) => step(`item-${at}`, rest));
const refused = (rest) => step("ship", { resource: "shipping", do: "POST /sold-out", ...rest });

async function begin(stage, gid, state, request) {
  await stage.api("POST /v1/transactions", { gid, wait: "none", ...request });
  await stage.reaches(gid, state);
}

/** `wide` and `chain` have 64 branches, and are stuck at the undo of `item-40`. */
export async function fillShapes(stage) {
  const { stock, shipping, payments } = stage.services;
  shipping.answer("POST /sold-out", 409, { error: "sold out" });
  stock.answer("DELETE /items/item-40", 500, LONG_ANSWER);
  payments.answer("POST /confirm", 500, { error: "try later" });
  const seat = { name: "seat", resource: "payments", try: "PUT /seat", cancel: "DELETE /seat" };
  const tell = { name: "tell", resource: "mail", kind: "deliver", do: "POST /tell" };
  const wide = steps(63, { after: [], undo_retry: QUICKLY });
  const undo = { call: "POST /confirm/{{input.id}}", body: { note: "{{input.note}}" } };
  await Promise.all([
    begin(stage, "wide", "stuck", {
      branches: [...wide, refused({ after: wide.map(({ name }) => name) })],
    }),
    begin(stage, "chain", "stuck", {
      branches: [...steps(63, { undo_retry: QUICKLY }), refused()],
    }),
    begin(stage, "no-undo", "aborted", {
      branches: [step("mail", { undo: undefined }), refused()],
    }),
    begin(stage, "confirming", "committing", {
      branches: [{ ...seat, confirm: "POST /confirm", undo_retry: { first_ms: 200_000 } }, tell],
    }),
    begin(stage, "by-hand", "stuck", {
      input: { id: "a b", note: MARKUP },
      branches: [step("pay", { resource: "payments", undo, undo_retry: QUICKLY }), refused()],
    }),
    transfer(stage, "voted", 100, { hold: true, timeout_ms: 300_000 }),
    transfer(stage, "applied", 100, { ack: "applied" }),
  ]);
}
