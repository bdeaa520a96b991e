//! Reads and validates the settings of subscriptions.
//!
//! A subscription makes the node read messages from a broker or the event store, and for each run a
//! saga, send a signal, append an event or publish a message. No caller is there to receive its
//! errors later, so its resources and templates are checked when the configuration is loaded.

mod formats;
mod loops;

use handfast_core::id::check_name;
use handfast_events::limits;
use handfast_wire::{
    GroupStart,
    template::{Piece, constant, pieces},
};

use self::formats::{Attributes, Relayed};
use super::{Resource, layers::Layers};
use crate::config::{spelling::nearest, subscription_store::SubscriptionStore};

/// The resource that is the event store.
pub(super) const EVENTS: &str = "events";
/// Leaves room in a gid for a hash and the number of a try.
const NAME_BYTES_MAX: usize = 32;
const SUBSCRIPTIONS_MAX: usize = 100;
const ACTIONS: [&str; 4] = ["run", "signal", "append", "publish"];
/// What templates can name.
const ROOTS: [&str; 6] = ["id", "type", "source", "subject", "correlationid", "data"];
/// What they can also name of a broker's message.
const BROKER_ROOTS: [&str; 3] = ["key", "headers", "properties"];

/// A subscription: which messages the node reads, and what it does with each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscription {
    /// The configured name, which is also that of its consumer group.
    pub name: String,
    /// The broker that it reads; `None` for the event store.
    pub broker: Option<String>,
    /// The destination at the broker, or the beginning of the streams' names.
    pub from: String,
    /// Only messages of these types; empty for all.
    pub types: Vec<String>,
    /// The first message, if the settings name it.
    pub start: Option<GroupStart>,
    /// How often a message that fails is tried before it is parked.
    pub attempts: u32,
    /// What is done with each message.
    pub action: Action,
    /// Where a broker's messages have their attributes.
    pub attributes: Attributes,
    /// How a relay writes its messages.
    pub relayed: Relayed,
}

/// What a subscription does with each message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Runs a saga.
    Run {
        /// Its name.
        saga: String,
        /// The template of the gid.
        gid: Option<String>,
    },
    /// Sends a signal.
    Signal {
        /// Its name.
        name: String,
        /// The template of the gid.
        gid: String,
    },
    /// Appends an event.
    Append {
        /// The template of the stream.
        stream: String,
    },
    /// Publishes it.
    Publish {
        /// The resource.
        broker: String,
        /// The template of the destination.
        to: String,
    },
}

/// Reads all subscriptions. Those with a fault may be left out.
pub(super) fn read(from: &mut Layers, resources: &[Resource]) -> Vec<Subscription> {
    let names = from.names("subscriptions.");
    if let Some(name) = names.get(SUBSCRIPTIONS_MAX) {
        let why = format!("a node has at most {SUBSCRIPTIONS_MAX} subscriptions");
        from.fault(&format!("subscriptions.{name}.resource"), why);
    }
    let one = |name: &String| Reader { from, name, resources }.subscription();
    let all: Vec<_> = names.iter().take(SUBSCRIPTIONS_MAX).filter_map(one).collect();
    for (key, why) in loops::find(&all) {
        from.fault(&key, why);
    }
    all
}

/// Reads the settings of one subscription.
struct Reader<'a> {
    from: &'a mut Layers,
    name: &'a str,
    resources: &'a [Resource],
}

impl Reader<'_> {
    fn subscription(&mut self) -> Option<Subscription> {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
        if self.name.len() > NAME_BYTES_MAX || !self.name.chars().all(is_plain) {
            let why = format!("rename the subscription: up to {NAME_BYTES_MAX} of A-Z a-z 0-9 - _");
            self.fault("resource", why);
        }
        let resource = self.required("resource", "required");
        let is_store = |name: &str| name == EVENTS && self.resource(name).is_none();
        let broker = resource.clone().filter(|name| !is_store(name));
        if let Some(broker) = &broker {
            self.check_broker("resource", broker);
            self.required("from", "required at a broker: name its topic, subject or queue");
        }
        let from = self.text("from").unwrap_or_default();
        if from.len() > limits::NAME_BYTES_MAX {
            self.fault("from", format!("longer than {} bytes", limits::NAME_BYTES_MAX));
        }
        if let Some(owner) = broker.as_ref().and_then(|at| self.has_replies_at(at, &from)) {
            let why = format!(
                "the subscription would read `resources.{owner}.replies`, and could take replies \
                 away from their steps: use another destination for one of them"
            );
            self.fault("from", why);
        }
        let types = self.from.parsed(&self.key("types"), types);
        let start =
            self.from.parsed(&self.key("start"), |it| start(it, broker.is_none()).map(Some));
        let attempts = u32::try_from(self.from.number(&self.key("attempts"))).unwrap_or(u32::MAX);
        let action = self.action(broker.is_none())?;
        let (attributes, relayed) = (self.attributes(broker.is_none()), self.relayed(&action));
        let name = self.name.into();
        resource?;
        Some(Subscription {
            name,
            broker,
            from,
            types,
            start,
            attempts,
            action,
            attributes,
            relayed,
        })
    }

    fn action(&mut self, reads_store: bool) -> Option<Action> {
        let mut given = ACTIONS.map(|field| Some((field, self.text(field)?))).into_iter().flatten();
        let Some((field, value)) = given.next() else {
            self.fault("run", "one of `run`, `signal`, `append` and `publish` is required");
            return None;
        };
        for (other, _) in given {
            self.fault(other, format!("given with `{field}`: make a subscription for each action"));
        }
        for (part, of) in [("gid", &["run", "signal"][..]), ("to", &["publish"])] {
            if self.text(part).is_some() && of.iter().all(|action| self.text(action).is_none()) {
                self.fault(part, format!("only for `{}`: remove it", of.join("` or `")));
            }
        }
        if let ("run" | "signal", Err(why)) = (field, check_name(&value)) {
            self.fault(field, why.to_string());
        }
        for field in ["gid", "append", "to"] {
            self.text(field).inspect(|text| self.check_template(field, text, reads_store));
        }
        Some(match field {
            "run" => Action::Run { saga: value, gid: self.text("gid") },
            "signal" => {
                Action::Signal { name: value, gid: self.required("gid", "required with `signal`")? }
            }
            "append" => Action::Append { stream: value },
            _ => {
                self.check_broker("publish", &value);
                if !reads_store {
                    let why = "only events are relayed: `append` the messages, and publish them \
                               with a second subscription";
                    self.fault("publish", why);
                }
                let to = self.required("to", "required with `publish`")?;
                Action::Publish { broker: value, to }
            }
        })
    }

    fn check_broker(&mut self, field: &str, name: &str) {
        let brokers = self.resources.iter().filter(|one| one.is_broker());
        let known = brokers.map(|one| one.name.as_str());
        let near = nearest(name, known.chain((field == "resource").then_some(EVENTS)));
        let why = match (self.resource(name), near) {
            (Some(resource), _) if resource.is_broker() => return,
            (Some(_), _) => "this resource is not a broker".into(),
            (None, Some(near)) => format!("no such broker; did you mean `{near}`?"),
            (None, None) => format!("no such broker: add `resources.{name}.url`"),
        };
        self.fault(field, why);
    }

    /// The resource whose replies arrive at this destination of a broker.
    fn has_replies_at(&self, broker: &str, from: &str) -> Option<String> {
        let url = &self.resource(broker)?.url;
        let is_read = |replies: &String| match url.expose().starts_with("nats://") {
            true => covers(from, replies),
            false => from == replies,
        };
        let mut there = self.resources.iter().filter(|one| one.url == *url);
        there.find(|one| one.replies.as_ref().is_some_and(is_read)).map(|one| one.name.clone())
    }

    fn check_template(&mut self, field: &str, text: &str, reads_store: bool) {
        let pieces = match pieces(text) {
            Ok(pieces) => pieces,
            Err(why) => return self.fault(field, why),
        };
        if field == "gid" && constant(text).is_some() {
            self.fault(field, "all messages would get this gid: use a value of the message");
        }
        if field == "append"
            && let Err(why) = SubscriptionStore::check_user_stream(&fixed_prefix(text).0)
        {
            self.fault(field, why);
        }
        for piece in pieces {
            match piece {
                Piece::Name(name) if name.root == "data" => {}
                Piece::Name(name) if name.path.is_empty() && ROOTS.contains(&name.root) => {}
                Piece::Name(name) if !reads_store && name.root == "key" => {}
                Piece::Name(name)
                    if !reads_store
                        && BROKER_ROOTS.contains(&name.root)
                        && !name.path.is_empty() => {}
                Piece::Name(name) => {
                    let known = ROOTS.join("`, `");
                    let more =
                        if reads_store { "" } else { ", `key`, `headers.NAME`, `properties.NAME`" };
                    let why = format!("a message has no `{name}`: use `{known}.FIELD`{more}");
                    self.fault(field, why);
                }
                Piece::Text(text) if field == "append" && !text.is_empty() => {
                    if let Err(invalid) = limits::name("", text) {
                        self.fault(field, format!("a stream's name {}", invalid.why));
                    }
                }
                Piece::Text(text) => match check_name(text) {
                    Err(why) if field == "gid" => self.fault(field, why.to_string()),
                    _ => {}
                },
            }
        }
    }

    fn resource(&self, name: &str) -> Option<&Resource> {
        self.resources.iter().find(|one| one.name == name)
    }

    fn key(&self, field: &str) -> String {
        format!("subscriptions.{}.{field}", self.name)
    }

    fn text(&self, field: &str) -> Option<String> {
        self.from.text(&self.key(field)).filter(|text| !text.is_empty())
    }

    fn required(&mut self, field: &str, why: &str) -> Option<String> {
        let text = self.text(field);
        if text.is_none() {
            self.fault(field, why);
        }
        text
    }

    fn fault(&mut self, field: &str, why: impl Into<String>) {
        self.from.fault(&self.key(field), why);
    }
}

/// Whether a pattern of NATS takes in a subject.
fn covers(pattern: &str, subject: &str) -> bool {
    let mut words = subject.split('.');
    for wanted in pattern.split('.') {
        match words.next() {
            Some(_) if wanted == ">" => return true,
            Some(word) if wanted == "*" || wanted == word => {}
            _ => return false,
        }
    }
    words.next().is_none()
}

/// Sorted, so that another order is no change.
fn types(text: &str) -> Result<Vec<String>, String> {
    let given = text.split(',').filter(|_| !text.is_empty());
    let mut types: Vec<String> = given.map(|one| one.trim().into()).collect();
    types.sort();
    types.dedup();
    if types.len() > limits::QUERY_MAX {
        return Err("too many".into());
    }
    let checked = types.iter().try_for_each(|one| limits::name("", one).map(drop));
    checked.map(|()| types).map_err(|invalid| format!("a type {}", invalid.why))
}

fn start(text: &str, reads_store: bool) -> Result<GroupStart, &'static str> {
    match (text, text.parse()) {
        ("start", _) => Ok(GroupStart::Start),
        ("end", _) => Ok(GroupStart::End),
        (_, Ok(at @ 1..)) if reads_store => Ok(GroupStart::Position(at)),
        (_, Ok(1..)) => Err("a broker has no positions"),
        _ => Err("not `start`, `end`, or a position from 1"),
    }
}

/// The text of a template before its first value, and whether it has a value.
fn fixed_prefix(template: &str) -> (String, bool) {
    let mut fixed = String::new();
    for piece in pieces(template).unwrap_or_else(|_| vec![Piece::Text(template)]) {
        match piece {
            Piece::Text(text) => fixed += text,
            Piece::Name(_) => return (fixed, true),
        }
    }
    (fixed, false)
}
