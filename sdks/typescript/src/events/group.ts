/** Consumer groups: workers that share the events of a node. */

import { callAtStartUp, warnIfNodeIsDown } from "../link/background.js";
import { persist } from "../link/retry.js";
import { escape, type Transport } from "../link/transport.js";
import type * as wire from "../wire.js";
import { type EventHandler, Worker, type WorkOptions } from "./worker.js";

/** The settings of each client's groups that are being created in the background, by name. */
const pendingGroups = new WeakMap<Transport, Map<string, wire.GroupSettings>>();

/** A consumer group. */
export class Group {
  readonly #path: string;

  constructor(
    private readonly transport: Transport,
    readonly name: string,
  ) {
    this.#path = `/v1/groups/${escape(name)}`;
  }

  /**
   * Creates the group. To create it again with the same settings does no harm.
   *
   * With the client's `startWithoutNode`, it returns if the node is down, and goes on in the
   * background. The result then has only the name and the settings, and its numbers are 0. A later
   * refusal is an unhandled rejection, which ends the process.
   */
  async create(settings: wire.GroupSettings = {}): Promise<wire.ConsumerGroup> {
    const { transport, name } = this;
    const subject = `the creation of the group ${name}`;
    const result = await callAtStartUp(transport, subject, () => this.#put(settings));
    if ("value" in result) return result.value;
    const pending = pendingGroups.get(transport) ?? new Map<string, wire.GroupSettings>();
    pendingGroups.set(transport, pending.set(name, settings));
    void result.pending.then(() => pending.delete(name));
    return { name, settings, created_at_ms: 0, position: 0, lag: 0 };
  }

  /** The state of the group, with the first page of the keys whose events fail. */
  get(): Promise<wire.ConsumerGroup> {
    return this.transport.request("GET", this.#path);
  }

  /**
   * Handles events until `signal` aborts; then finishes those that it has begun, and gives the
   * others back. Events with the same key are handled in order. If `handler` throws, the event is
   * tried again as the group's settings say. After a crash, an event may come again.
   *
   * @throws ProblemError if the node refuses the worker. While the node is away, it waits.
   */
  work(handler: EventHandler, options: WorkOptions = {}): Promise<void> {
    const worker = new Worker(this.transport, this.name, this.#path, handler, options);
    if (!this.transport.startsWithoutNode) return worker.run();
    return this.#awaitCreation(options.signal).then(() => worker.run());
  }

  #put(settings: wire.GroupSettings, signal?: AbortSignal): Promise<wire.ConsumerGroup> {
    return this.transport.request("PUT", this.#path, { body: settings, signal });
  }

  /** The node would refuse a worker that reaches it before the group's creation does. */
  async #awaitCreation(signal: AbortSignal | undefined): Promise<void> {
    const settings = pendingGroups.get(this.transport)?.get(this.name);
    try {
      if (settings) await persist(() => this.#put(settings, signal), signal);
      else await warnIfNodeIsDown(this.transport, `the group ${this.name}`, signal);
    } catch (error) {
      if (!signal?.aborted) throw error;
    }
  }
}
