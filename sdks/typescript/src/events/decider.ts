/** State from events: the rules that a user writes, and how they are applied to one stream. */

import { HandfastError, messageOf } from "../errors.js";
import { parseJson, stringifyJson } from "../json.js";
import type * as wire from "../wire.js";
import { checkEvent } from "./losses.js";

/** An event as a decider knows it. Once a subject is forgotten, its `personal` data is `null`. */
export type DecidedEvent = Omit<wire.NewEvent, "stream" | "id">;

/** The state of a stream, and the rules for changing it. */
export interface Decider<State, Command, Event extends DecidedEvent = DecidedEvent> {
  /** Makes the state of a stream without events. */
  initial(): State;
  /**
   * The events that a command leads to; throw `Refusal` to refuse it. It is called again if the
   * stream changes meanwhile, so it must have no other effect.
   */
  decide(state: State, command: Command): readonly Event[];
  /** For each type of event, the state after it. That must depend on nothing else. */
  readonly evolve: {
    readonly [One in Event as One["type"]]: (state: State, event: One) => State;
  };
  /** For types with a schema: the version that this code writes and reads. Default: the latest. */
  readonly schemas?: Readonly<Record<string, number>>;
}

/** A stream was not loaded or changed. Nothing was appended. */
export class DeciderError extends HandfastError {
  override name = "DeciderError";

  constructor(
    /** `unreadable`: this code cannot apply an event. `id_taken`: another stream has the command. */
    readonly code: "unreadable" | "id_taken",
    message: string,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }
}

/** Applies events and commands with a decider. */
export class Rules<State, Command> {
  constructor(readonly decider: Decider<State, Command>) {}

  /** The state after a stored event. */
  read(state: State, event: wire.StoredEvent): State {
    try {
      const [known, version = 0] = [this.#schemaOf(event.type), event.schema_version];
      if (known !== undefined && version > known) {
        const type = `version ${version} of \`${event.type}\``;
        throw new Error(`it has ${type}, and this program knows only version ${known}`);
      }
      return this.#evolve(state, event);
    } catch (cause) {
      const message = `the event at position ${event.position} cannot be read: ${messageOf(cause)}`;
      throw new DeciderError("unreadable", message, { cause });
    }
  }

  /** The events of a command, as they are appended. */
  decide(stream: string, state: State, command: Command): wire.NewEvent[] {
    return this.decider.decide(state, command).map((event) => {
      // Otherwise the stream could never be loaded again.
      this.#evolverOf(event.type);
      checkEvent(event);
      const schema_version = event.schema_version ?? this.#schemaOf(event.type);
      return asJson({ ...event, stream, schema_version });
    });
  }

  /** The state after new events. They are copied, because a state may keep and change their data. */
  apply(state: State, events: readonly wire.NewEvent[]): State {
    return events.reduce((before, event) => this.#evolve(before, asJson(event)), state);
  }

  #evolve(state: State, event: DecidedEvent): State {
    const next = this.#evolverOf(event.type)(state, event);
    if (next === undefined) throw new TypeError(`\`evolve.${event.type}\` must return the state`);
    return next;
  }

  #evolverOf(type: string): (state: State, event: DecidedEvent) => State {
    const { evolve } = this.decider;
    const found = Object.hasOwn(evolve, type) ? evolve[type] : undefined;
    if (!found) throw new TypeError(`the decider's \`evolve\` has no function for \`${type}\``);
    return found;
  }

  #schemaOf(type: string): number | undefined {
    const { schemas = {} } = this.decider;
    return Object.hasOwn(schemas, type) ? schemas[type] : undefined;
  }
}

/** The value as a later load would read it. */
function asJson<T>(value: T): T {
  return parseJson(stringifyJson(value)) as T;
}
