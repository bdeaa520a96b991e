//! The items of all kinds of parts, and their checks.

use handfast_events::transfer::{self as events, EventItem};
use handfast_log::{
    LogError,
    transfer::{self as log, Gap, LogItem},
    varint,
};
use handfast_storage::{Part, check_document_name};

/// A piece of a part.
pub(crate) enum Item {
    Log(LogItem),
    Event(EventItem),
    /// Its bytes are the length of its name as a varint, the name, and the content.
    Document {
        name: String,
        content: Vec<u8>,
    },
}

impl Item {
    pub fn write(&self, to: &mut Vec<u8>) {
        match self {
            Self::Log(item) => item.write(to),
            Self::Event(item) => item.write(to),
            Self::Document { name, content } => {
                varint::write(name.len() as u64, to);
                to.extend(name.as_bytes());
                to.extend(content);
            }
        }
    }
}

/// Splits off bytes that have their length before them.
pub(crate) fn sized<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(varint::read(bytes)?).ok()?;
    bytes.split_off(..length)
}

/// Reads the items of one part, and makes the checks that every import makes.
pub(crate) enum Decoder {
    Log(log::Order),
    Store(events::Order),
    Documents,
}

impl Decoder {
    pub fn new(part: Part) -> Self {
        match part {
            Part::Log(_) => Self::Log(log::Order::default()),
            Part::Store(_) => Self::Store(events::Order::default()),
            Part::Documents(_) => Self::Documents,
        }
    }

    pub fn read(&mut self, mut bytes: &[u8]) -> Result<Item, String> {
        const UNKNOWN: &str = "an item has no form that this program knows";
        match self {
            Self::Log(order) => {
                let item = LogItem::read(bytes).ok_or(UNKNOWN)?;
                order.check(&item).map(|()| Item::Log(item))
            }
            Self::Store(order) => {
                let item = EventItem::read(bytes).ok_or(UNKNOWN)?;
                order.check(&item).map(|()| Item::Event(item))
            }
            Self::Documents => {
                let name = sized(&mut bytes).and_then(|name| str::from_utf8(name).ok());
                let (name, content) = (name.ok_or(UNKNOWN)?.to_owned(), bytes.to_vec());
                check_document_name(&name, String::new).map(|()| Item::Document { name, content })
            }
        }
        .map_err(cause)
    }

    /// Checks that the part is whole.
    pub fn finish(self) -> Result<(), String> {
        match self {
            Self::Log(order) => order.finish(Gap::None).map(drop),
            Self::Store(order) => order.finish(Gap::None).map(drop),
            Self::Documents => Ok(()),
        }
        .map_err(cause)
    }
}

fn cause(error: LogError) -> String {
    match error {
        LogError::Unusable { cause, .. } => cause,
        error => error.to_string(),
    }
}
