//! Declares the settings of subscriptions, each with its key, kind, default and description.
//!
//! They are a part of the table in `table.rs`, by which values are validated and docs/settings.md
//! is generated.

use super::{Setting, choice, number, text};

pub(super) const SETTINGS: &[Setting] = &[
    text(
        "subscriptions.<name>.resource",
        "a broker's name, or `events`",
        "",
        "The source of the messages. Required, as is one of `run`, `signal`, `append` and \
         `publish`.",
    ),
    text(
        "subscriptions.<name>.from",
        "a destination, or the beginning of streams' names",
        "",
        "At a broker: the topic, subject or queue; required. At `events`: selects only streams \
         whose names begin with this prefix.",
    ),
    text(
        "subscriptions.<name>.types",
        "a list of up to 32 types without commas, or types separated by commas",
        "",
        "Selects only messages of these types.",
    ),
    text(
        "subscriptions.<name>.start",
        "`start`, `end`, or at `events` a position",
        "",
        "The first message, when the subscription first starts. Without it, that is the oldest \
         one, but a subscription with `run` waits for this setting if its source has messages.",
    ),
    text(
        "subscriptions.<name>.id",
        "a template such as `{{headers.id}}`",
        "",
        "At a broker: the id of a message, by which its repeats are recognised.",
    ),
    text(
        "subscriptions.<name>.type",
        "a template such as `{{headers.eventType}}`",
        "",
        "At a broker: the type of a message.",
    ),
    text(
        "subscriptions.<name>.correlationid",
        "a template such as `{{key}}`",
        "",
        "At a broker: the correlation id of a message.",
    ),
    text(
        "subscriptions.<name>.run",
        "a saga's name",
        "",
        "Runs this saga for each message, with the data as its input.",
    ),
    text(
        "subscriptions.<name>.signal",
        "a signal's name",
        "",
        "Sends this signal, with the data, to the transaction that `gid` names.",
    ),
    text(
        "subscriptions.<name>.gid",
        "a template such as `order-{{data.order}}`",
        "",
        "The gid for `signal` or `run`. For `run`, the default is derived from the message's \
         source and id.",
    ),
    text(
        "subscriptions.<name>.append",
        "a template such as `order-{{data.order}}`",
        "",
        "Appends each message to this stream.",
    ),
    text(
        "subscriptions.<name>.publish",
        "a broker's name",
        "",
        "Relays the events of the event store to this broker.",
    ),
    text(
        "subscriptions.<name>.to",
        "a template such as `orders` or `orders.{{type}}`",
        "",
        "The topic, subject or queue for `publish`.",
    ),
    choice(
        "subscriptions.<name>.format",
        &["structured", "binary", "plain"],
        "structured",
        "For `publish`: a CloudEvent in structured or binary mode, or only the event's data.",
    ),
    text(
        "subscriptions.<name>.key",
        "a template such as `{{data.order}}`",
        "",
        "For `publish`: the key of a message. The default is the event's stream.",
    ),
    text(
        "subscriptions.<name>.headers",
        "lines such as `eventType: {{type}}`",
        "",
        "For `publish`: further headers of each message.",
    ),
    choice(
        "subscriptions.<name>.unrouted",
        &["skip", "park"],
        "park",
        "For `publish` to an exchange of RabbitMQ, with a template in `to`: what becomes of an \
         event that no queue is bound to.",
    ),
    number(
        "subscriptions.<name>.attempts",
        (1, 100, "attempts"),
        "12",
        "The number of attempts before a failing message is parked. The delay between attempts \
         doubles from 0.2 s to 51.2 s.",
    ),
];
