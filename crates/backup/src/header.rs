//! What a backup says about itself.

use handfast_storage::{Part, StoreName};
use serde::{Deserialize, Serialize};

/// The part with the keys of subjects.
pub(crate) const KEYS: Part = Part::Store(StoreName::Subjects);

/// The beginning of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// Random. A backup and its file of keys have the same.
    pub id: String,
    /// What it is for.
    pub kind: Kind,
    /// The cluster of the source.
    pub cluster: String,
    /// When it was begun, in milliseconds since 1970. It has all that was acknowledged by then.
    pub taken_at_ms: u64,
    /// Whether the source had keys of subjects, which went to a file of their own.
    pub keys_apart: bool,
    /// Its parts in their order, each with an estimate of its items.
    pub parts: Vec<Count>,
}

/// What a backup is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// The source may go on.
    Backup,
    /// The source is stopped. It never goes on if the file is [sealed](crate::Summary::is_sealed).
    Move,
    /// Only the keys of subjects.
    Keys,
}

/// A part, and a number of items.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Count {
    /// The part.
    #[serde(with = "by_name")]
    pub part: Part,
    /// Records, events, documents and the like.
    pub items: u64,
}

impl Header {
    /// Whether the keys of subjects are in this file.
    pub fn has_keys(&self) -> bool {
        self.parts.iter().any(|count| count.part == KEYS)
    }

    /// The headers of the rest and of the keys, if these go to a file of their own.
    pub(crate) fn split(&self) -> (Self, Self) {
        let (keys, rest) = self.parts.iter().partition(|count| count.part == KEYS);
        let keys_apart = self.keys_apart || self.has_keys();
        let rest = Self { keys_apart, parts: rest, ..self.clone() };
        (rest, Self { kind: Kind::Keys, keys_apart: false, parts: keys, ..self.clone() })
    }
}

mod by_name {
    use handfast_storage::Part;
    use serde::{Deserialize as _, Deserializer, Serializer, de::Error as _};

    pub fn serialize<S: Serializer>(part: &Part, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(part.name())
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Part, D::Error> {
        let name = String::deserialize(from)?;
        let part = Part::all().find(|part| part.name() == name);
        part.ok_or_else(|| D::Error::custom(format!("this program knows no part `{name}`")))
    }
}
