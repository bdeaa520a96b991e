//! Types for the schemas of events.

use std::{collections::BTreeMap, fmt, str::FromStr};

use serde::{Deserialize, Serialize};
#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use super::{RawJson, StoredEvent};

/// All versions of the data of an event type.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct EventSchema {
    /// The type of the events.
    #[serde(rename = "type")]
    pub event_type: String,
    /// How new versions are checked: `backward_transitive` (default), `backward`, `forward`,
    /// `forward_transitive`, `full`, `full_transitive` or `none`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compatibility: Option<String>,
    /// The versions, from version 1. Those that are registered never change.
    pub versions: Vec<SchemaVersion>,
}

/// One version of the data of an event type.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct SchemaVersion {
    /// A JSON Schema.
    pub schema: RawJson,
    /// Steps that turn data of the version before into data of this one when it is read, such as
    /// `{"rename": {"field": "/sum", "to": "amount"}}`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub upcast: Vec<RawJson>,
    /// How this version is checked, if not as the others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compatibility: Option<String>,
}

/// A schema that was accepted.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct AcceptedSchema {
    /// The type of the events.
    #[serde(rename = "type")]
    pub event_type: String,
    /// The latest version.
    pub version: u32,
    /// How many of the versions are new.
    pub new: u32,
    /// How many stored events were tried with them.
    pub events_tried: u64,
}

/// The event types that have a schema.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct SchemaList {
    /// The latest version of each type. There are at most 10000.
    pub schemas: BTreeMap<String, u32>,
}

/// To which version of its schema the data of an event is upcast for a reader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Upcast {
    /// The latest version.
    #[default]
    Latest,
    /// The data stays as it was written.
    None,
    /// These versions of these types, and the latest of all others. Data that was written in a
    /// later version stays as it is.
    To(BTreeMap<String, u32>),
}

impl Upcast {
    /// These versions of these types.
    pub fn to(versions: &[(&str, u32)]) -> Self {
        match versions {
            [] => Self::Latest,
            _ => Self::To(versions.iter().map(|(name, to)| ((*name).into(), *to)).collect()),
        }
    }

    /// Checks that an event has the version that was asked for. One that was written in a later
    /// version could be misread.
    ///
    /// # Errors
    /// Which version it has.
    pub fn check(&self, event: &StoredEvent) -> Result<(), String> {
        let Self::To(versions) = self else { return Ok(()) };
        match versions.get(&event.event_type).zip(event.schema_version) {
            Some((known, version)) if version > *known => Err(format!(
                "it has version {version} of `{}`, and this program knows only version {known}",
                event.event_type
            )),
            _ => Ok(()),
        }
    }

    /// Whether it is the default.
    pub fn is_latest(&self) -> bool {
        *self == Self::Latest
    }
}

impl FromStr for Upcast {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let pair = |pair: &str| {
            let (name, version) = pair.rsplit_once(':')?;
            Some((name.to_owned(), version.parse().ok()?))
        };
        match text {
            "latest" | "" => Ok(Self::Latest),
            "none" => Ok(Self::None),
            _ => text.split(',').map(pair).collect::<Option<_>>().map(Self::To).ok_or_else(|| {
                "give `latest`, `none`, or versions of types, such as `OrderPaid:2`".into()
            }),
        }
    }
}

impl fmt::Display for Upcast {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latest => f.write_str("latest"),
            Self::None => f.write_str("none"),
            Self::To(versions) => {
                let pairs = versions.iter().map(|(name, version)| format!("{name}:{version}"));
                f.write_str(&pairs.collect::<Vec<_>>().join(","))
            }
        }
    }
}

impl TryFrom<String> for Upcast {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Upcast> for String {
    fn from(upcast: Upcast) -> Self {
        upcast.to_string()
    }
}
