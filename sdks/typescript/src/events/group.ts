/** Consumer groups: workers that share the events of a node. */

import { escape, type Transport } from "../link/transport.js";
import type * as wire from "../wire.js";
import { type EventHandler, Worker, type WorkOptions } from "./worker.js";

/** A consumer group. */
export class Group {
  readonly #path: string;

  constructor(
    private readonly transport: Transport,
    readonly name: string,
  ) {
    this.#path = `/v1/groups/${escape(name)}`;
  }

  /** Creates the group. To create it again with the same settings does no harm. */
  create(settings: wire.GroupSettings = {}): Promise<wire.ConsumerGroup> {
    return this.transport.request("PUT", this.#path, { body: settings });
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
    return new Worker(this.transport, this.name, this.#path, handler, options).run();
  }
}
