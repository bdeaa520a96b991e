// The commands for flows.

import type { Handfast } from "handfast";

import type { Command } from "./command.js";

export async function apply_flow(hf: Handfast, { definition, start }: Command): Promise<object> {
  return hf.flows.apply(definition, { start });
}

export async function flows(hf: Handfast): Promise<object> {
  return { flows: await hf.flows.list() };
}

export async function flow(hf: Handfast, { name }: Command): Promise<object> {
  return hf.flows.get(name);
}

export async function flow_runs(hf: Handfast, { name, state, count }: Command): Promise<object> {
  const runs = [];
  for await (const run of hf.flows.runs(name, { state, limit: count })) runs.push(run);
  return { runs };
}

export async function flow_run(hf: Handfast, { name, correlationid }: Command): Promise<object> {
  return hf.flows.getRun(name, correlationid);
}

export async function delete_flow(hf: Handfast, { name }: Command): Promise<object> {
  await hf.flows.delete(name);
  return { deleted: true };
}
