/** Flows: the node follows the events of a choreography, and shows each run as a whole. */

import { type DefinitionOptions, DefinitionStrings, type Templated } from "../fields/strings.js";
import { escape, type Transport } from "../link/transport.js";
import type * as wire from "../wire.js";

/** Which runs of a flow to list. */
export interface FlowRunOptions {
  /** Only runs in this state. */
  readonly state?: wire.FlowState;
  /** Most runs in one request: up to 1000, default 100. */
  readonly limit?: number;
  readonly signal?: AbortSignal;
}

const pathOf = (name: string): string => `/v1/flows/${escape(name)}`;

/** The flows that a node follows. It is `hf.flows`. */
export class Flows {
  constructor(private readonly transport: Transport) {}

  /**
   * Stores a definition. It is safe to repeat, and runs that have begun keep their definition. A
   * new flow reads the events that are appended from now on, or those from `start` on.
   */
  async apply(
    given: Templated<wire.FlowDefinition>,
    {
      start,
      reason,
      literalStrings,
    }: DefinitionOptions & { start?: "start" | "end" | number } = {},
  ): Promise<wire.Flow> {
    const isLiteral = literalStrings ?? this.transport.hasLiteralDefinitions;
    const definition = new DefinitionStrings(isLiteral).flow(given);
    const options = { body: definition, query: { start }, reason };
    return this.transport.request("PUT", pathOf(definition.flow), options);
  }

  /** All flows, sorted by name. */
  async list(): Promise<wire.Flow[]> {
    return (await this.transport.request<wire.FlowList>("GET", "/v1/flows")).flows;
  }

  /** One flow: its definition, how far it is behind, and the counts of its open runs. */
  async get(name: string): Promise<wire.Flow> {
    return this.transport.request("GET", pathOf(name));
  }

  /**
   * Deletes a flow, with its runs. The events stay in the store.
   *
   * @throws UnknownError if it may be deleted.
   */
  async delete(name: string, { reason }: { reason?: string } = {}): Promise<void> {
    // A second attempt could delete a flow that somebody has applied in between.
    await this.transport.request("DELETE", pathOf(name), { once: true, reason });
  }

  /** The runs of a flow. It reads a page at a time. */
  async *runs(
    name: string,
    { state, limit, signal }: FlowRunOptions = {},
  ): AsyncGenerator<wire.FlowRunSummary, void> {
    const path = `${pathOf(name)}/runs`;
    for (let after: string | undefined; ;) {
      const query = { state, limit, after };
      const page: wire.FlowRunList = await this.transport.request("GET", path, { query, signal });
      yield* page.runs;
      if (page.next === undefined) return;
      after = page.next;
    }
  }

  /** One run: its events with their causes, and what it waits for. */
  async getRun(name: string, correlationid: string): Promise<wire.FlowRun> {
    return this.transport.request("GET", `${pathOf(name)}/runs/${escape(correlationid)}`);
  }
}
