/**
 * Participants handle each event once, change their own database, and publish the next events.
 * The emitted events are the barrier's stored answer, so they commit with the work. They are
 * published after the commit. If an event arrives again, the work is skipped, and the stored events
 * are published again under the same ids.
 */

import { createHash } from "node:crypto";

import * as barrier from "../barrier.js";
import { checkName } from "../call.js";
import type { Handfast } from "../client.js";
import { type ConnectionOf, type Pool, text, transaction } from "../database.js";
import { parseJson, stringifyJson } from "../json.js";
import { Backoff } from "../link/backoff.js";
import { reasonOf, warn } from "../log.js";
import { verdict } from "../handlers/answers.js";
import { handlerTransaction } from "../handlers/joined-work.js";
import { template } from "../fields/template.js";
import type * as wire from "../wire.js";
import { checkEvent } from "./losses.js";
import { BadMessage, fromStored, type IncomingEvent } from "./message.js";
import { EventNotBegun, type WorkOptions } from "./worker.js";

/** The most events that a handler emits: a transaction has no more branches. */
const EVENTS_MAX = 64;
/** The most JSON of the events and the ids of their cause: it fits into a transaction's input. */
const BYTES_MAX = 60_000;

/** An event that a handler emits. At a broker, the stream is its subject and key. */
export interface Emit {
  readonly stream: string;
  readonly type: string;
  readonly data?: unknown;
}

/** Changes the database through `db`, whose transaction it must not end. Returns the next events. */
export type ParticipantHandler<P extends Pool, Data> = (
  event: IncomingEvent<Data>,
  db: ConnectionOf<P>,
) => readonly Emit[] | Promise<readonly Emit[]>;

/** The settings of a participant. */
export interface ParticipantOptions {
  /** Publishes by the node's deliveries to a destination of a broker, and not to the event store. */
  readonly publishTo?: { readonly resource: string; readonly to: string };
}

/** The reply to a command. Send it with your broker's client, then acknowledge the command. */
export interface Reply {
  readonly to: string;
  readonly headers: Record<string, string>;
  readonly body: Buffer;
}

/** A service that handles events and commands once. Under another name, it would do so again. */
export class Participant<P extends Pool> {
  /** @param pool The database that the work changes. It has the table `handfast_barrier`. */
  constructor(
    private readonly hf: Handfast,
    readonly name: string,
    private readonly pool: P,
    private readonly options: ParticipantOptions = {},
  ) {
    checkName("name", name);
  }

  /** Creates the consumer group of its name, with `stop_loops`. This is safe to repeat. */
  createGroup(settings: wire.GroupSettings = {}): Promise<wire.ConsumerGroup> {
    return this.hf.events.group(this.name).create({ stop_loops: true, ...settings });
  }

  /**
   * Handles the events of the consumer group of its name, which must exist. While the database is
   * down, it waits, and the events use up no attempts.
   */
  work<Data = unknown>(handler: ParticipantHandler<P, Data>, options?: WorkOptions): Promise<void> {
    return this.hf.events.group(this.name).work((event, lease) => {
      const stops = options?.signal ? [lease.signal, options.signal] : [lease.signal];
      return this.#handleThroughOutage(fromStored<Data>(event), handler, stops);
    }, options);
  }

  /**
   * Runs `handler` unless the event was handled before, commits, and publishes what it has
   * returned, now or then. Acknowledge the event afterwards. After any error, handle it again:
   * nothing is done twice.
   */
  async handle<Data>(
    event: IncomingEvent<Data>,
    handler: ParticipantHandler<P, Data>,
  ): Promise<void> {
    // The gid also begins the ids of the emitted events. All SDKs compute the same.
    const hash = createHash("sha256").update(`${this.name}\0${event.source}\0${event.id}`);
    const gid = `event-${hash.digest("hex").slice(0, 32)}`;
    const settled = await handlerTransaction(this.pool, (db, run) =>
      barrier.run(db, { gid, branch: this.name, kind: "do" }, async () => {
        const emitted = await run((db) => handler(event, db));
        return { result: "done", answer: this.#stored(event, emitted) };
      }),
    );
    if (settled.result !== "done") throw new Error(`the barrier's row \`${gid}\` holds no events`);
    const events = parseJson(text(settled.answer)) as Emit[];
    if (events.length > 0) await this.#publish(gid, event, events);
  }

  /**
   * Runs the work of a command as that of a step, and commits. There is no reply to a command that
   * came after its undo, or if the work returns `LATER`.
   */
  async answer<Data>(
    command: IncomingEvent<Data>,
    work: (command: IncomingEvent<Data>, db: ConnectionOf<P>) => unknown,
  ): Promise<Reply | undefined> {
    const { call, replyTo } = command;
    if (!call || replyTo === undefined) {
      throw new BadMessage("the message has no header `handfast-reply-to`, so pass it to `handle`");
    }
    const settled = await handlerTransaction(this.pool, (db, run) =>
      barrier.run(db, call, () => verdict(() => run((db) => work(command, db)))),
    );
    if (settled.result === "late" || settled.result === "accepted") return undefined;
    const isDone = settled.result === "done" || settled.result === "empty";
    const headers = {
      "handfast-transaction": call.gid,
      "handfast-branch": call.branch,
      "handfast-call": call.kind,
      ...(isDone ? {} : { "handfast-answer": "refused" }),
    };
    return { to: replyTo, headers, body: Buffer.from("answer" in settled ? settled.answer : []) };
  }

  /** Otherwise a short outage would park the key of each event, until an operator retries it. */
  async #handleThroughOutage<Data>(
    event: IncomingEvent<Data>,
    handler: ParticipantHandler<P, Data>,
    stops: AbortSignal[],
  ): Promise<void> {
    for (;;) {
      const attempt = { hasBegun: false };
      try {
        return await this.handle(event, (incoming, db) => {
          attempt.hasBegun = true;
          return handler(incoming, db);
        });
      } catch (error) {
        // A handler that has begun may be what brings the database down, so its attempt counts.
        if (attempt.hasBegun || (await this.#databaseResponds())) throw error;
        const waits = `the participant \`${this.name}\` waits for its database`;
        warn("HANDFAST_PARTICIPANT", `${waits}: ${reasonOf(error)}`);
      }
      await this.#waitForDatabase(stops);
    }
  }

  async #waitForDatabase(stops: AbortSignal[]): Promise<void> {
    const backoff = new Backoff(50, 1000);
    do {
      await backoff.wait();
      if (stops.some((signal) => signal.aborted)) throw new EventNotBegun();
    } while (!(await this.#databaseResponds()));
  }

  #databaseResponds(): Promise<boolean> {
    return transaction(this.pool, (db) => db.query("SELECT 1")).then(
      () => true,
      () => false,
    );
  }

  /** The stored form of the events. Refuses those that the node would refuse after the commit. */
  #stored(cause: IncomingEvent, emitted: readonly Emit[] = []): Uint8Array {
    const fits = (name: string): boolean =>
      name !== "" && Buffer.byteLength(name) <= 256 && !/[\p{Cc}\p{Cs}]/u.test(name);
    if (emitted.length > EVENTS_MAX) {
      throw new RangeError(`${emitted.length} events are emitted: emit at most ${EVENTS_MAX}`);
    }
    if (!emitted.every(({ stream, type }) => fits(stream) && fits(type))) {
      throw new TypeError(
        "`stream` and `type` of an event must be 1 to 256 bytes, without controls",
      );
    }
    const events = emitted.map(({ stream, type, data = null }) => ({ stream, type, data }));
    for (const event of events) checkEvent(event);
    const stored = Buffer.from(stringifyJson(events));
    const bytes = stored.length + Buffer.byteLength(stringifyJson(aboutOf(cause)));
    if (bytes > BYTES_MAX && events.length > 0) {
      const why = `the events and the ids of their cause have ${bytes} bytes`;
      throw new RangeError(`${why}: emit at most ${BYTES_MAX}`);
    }
    return stored;
  }

  async #publish(gid: string, cause: IncomingEvent, events: Emit[]): Promise<void> {
    const about = aboutOf(cause);
    if (!this.options.publishTo) {
      const metadata = { ...about, source: this.name };
      await this.hf.events.append(
        events.map((one, at) => ({ ...one, id: `${gid}/${at}`, metadata })),
      );
      return;
    }
    // All goes through the input, in which the node looks for no templates.
    const { resource, to } = this.options.publishTo;
    const branches = events.map(({ stream }, at) => ({
      name: String(at),
      resource,
      kind: "deliver" as const,
      order_key: stream,
      message: {
        to,
        type: template(`{{input.events.${at}.type}}`),
        subject: template(`{{input.events.${at}.stream}}`),
        data: template(`{{input.events.${at}.data}}`),
        causationid: template("{{input.causationid}}"),
        correlationid: template("{{input.correlationid}}"),
      },
    }));
    await this.hf.run({ gid, input: { ...about, events }, branches });
  }
}

/** What the events say about their cause. */
function aboutOf(cause: IncomingEvent): Record<string, string> {
  return { causationid: cause.id, correlationid: cause.correlationid ?? cause.id };
}
