import type { AnySaga, wire } from "../../src/index.js";
import type { TestNode } from "../../src/testing.js";

/** Stores a saga as 0.6.0 did: without an edition, `Handfast-Keys`, or outputs for its undos. */
export async function storeEarlier(node: TestNode, { declaration }: AnySaga): Promise<void> {
  const body = { ...declaration.uncheckedDefinition(), edition: undefined };
  for (const { undo } of body.branches) {
    if (undo) delete ((undo as wire.CallObject).body as { output?: unknown }).output;
  }
  const { name, headers } = declaration;
  await node.client.transport.request("PUT", `/v1/sagas/${name}`, { body, headers });
}
