//! Reads the settings with which a subscription exchanges messages with systems that have formats
//! of their own.
//!
//! `Attributes` says where an incoming message has attributes such as its id and type. `Relayed`
//! says how the messages that the subscription publishes are written.

use handfast_saga::check_header_names;
use handfast_wire::{MessageFormat, template::constant};

use super::{Action, Reader};

/// The templates of the attributes of a broker's messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attributes {
    pub id: Option<String>,
    pub kind: Option<String>,
    pub correlationid: Option<String>,
}

/// How a relay writes its messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Relayed {
    pub format: MessageFormat,
    /// A template.
    pub key: Option<String>,
    /// Names and templates.
    pub headers: Vec<(String, String)>,
    /// Whether an event that an exchange gives to no queue fails.
    pub parks_unrouted: bool,
}

impl Reader<'_> {
    pub(super) fn attributes(&mut self, reads_store: bool) -> Attributes {
        let [id, kind, correlationid] = ["id", "type", "correlationid"].map(|field| {
            let text = self.text(field)?;
            match reads_store {
                true => self.fault(field, "only at a broker: an event has its own"),
                false => self.check_template(field, &text, false),
            }
            Some(text)
        });
        if id.as_deref().and_then(constant).is_some() {
            self.fault("id", "all messages would count as one: use a value of the message");
        }
        // It would make a message of any type run the saga that is meant for one.
        if kind.as_deref().and_then(constant).is_some() && self.text("append").is_none() {
            self.fault("type", "all messages would get this type: to select one, write `types`");
        }
        Attributes { id, kind, correlationid }
    }

    pub(super) fn relayed(&mut self, action: &Action) -> Relayed {
        for field in ["format", "key", "headers", "unrouted"] {
            if self.from.is_given(&self.key(field)) && !matches!(action, Action::Publish { .. }) {
                self.fault(field, "only for `publish`: remove it");
            }
        }
        let format = match self.from.choice(&self.key("format")).as_deref() {
            Some("binary") => MessageFormat::Binary,
            Some("plain") => MessageFormat::Plain,
            _ => MessageFormat::Structured,
        };
        let key = self.text("key").inspect(|key| self.check_template("key", key, true));
        let (lines, mut headers) = (self.text("headers").unwrap_or_default(), Vec::new());
        for line in lines.lines().filter(|line| !line.trim().is_empty()) {
            let Some((name, value)) = line.split_once(':') else {
                self.fault("headers", format!("{line:?} is no `name: value`"));
                continue;
            };
            self.check_template("headers", value, true);
            headers.push((name.trim().to_owned(), value.trim().to_owned()));
        }
        if let Err(why) = check_header_names(headers.iter().map(|(name, _)| name), format) {
            self.fault("headers", why);
        }
        let parks_unrouted = self.from.choice(&self.key("unrouted")).as_deref() == Some("park");
        Relayed { format, key, headers, parks_unrouted }
    }
}
