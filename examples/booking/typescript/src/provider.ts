// The client of the card provider.

import { Refusal } from "handfast";

import { setting } from "./settings.js";

const address = setting("BOOKING_PROVIDER");

function post(path: string, body: object, key: string, signal: AbortSignal): Promise<Response> {
  return fetch(address + path, {
    method: "POST",
    headers: { "Content-Type": "application/json", "Idempotency-Key": key },
    body: JSON.stringify(body),
    signal: AbortSignal.any([signal, AbortSignal.timeout(30_000)]),
  });
}

/** Returns the charge's id. */
export async function chargeCard(
  card: string,
  amount: number,
  key: string,
  signal: AbortSignal,
): Promise<string> {
  const response = await post("/charges", { card, amount }, key, signal);
  if (response.status === 402) throw new Refusal("card declined");
  if (!response.ok) throw new Error(`the provider responded ${response.status} to a charge`);
  const charge = (await response.json()) as { id: string };
  return charge.id;
}

export async function refundCharge(key: string, signal: AbortSignal): Promise<void> {
  const response = await post("/refunds", { key }, key, signal);
  if (!response.ok) throw new Error(`the provider responded ${response.status} to a refund`);
}

export async function refundTransfer(id: string, key: string, signal: AbortSignal): Promise<void> {
  const response = await post("/refunds", { charge: id }, key, signal);
  if (!response.ok) throw new Error(`the provider responded ${response.status} to a refund`);
}
