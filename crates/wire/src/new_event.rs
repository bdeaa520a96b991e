//! Events from the values of a program, and back.

use std::collections::BTreeMap;

use serde::{Serialize, de::DeserializeOwned, ser::Error as _};

use crate::{NewEvent, RawJson, StoredEvent};

impl NewEvent {
    /// An event with its stream, its type and its data.
    ///
    /// # Errors
    /// The data cannot be written as JSON.
    pub fn new(
        stream: impl Into<String>,
        event_type: impl Into<String>,
        data: &impl Serialize,
    ) -> Result<Self, serde_json::Error> {
        let (stream, event_type) = (stream.into(), event_type.into());
        Ok(Self { stream, event_type, data: RawJson::of(data)?, ..Self::default() })
    }

    /// Adds a tag: what the event is about, such as `customer:7`.
    pub fn tag(mut self, tag: impl Into<String>) -> Self {
        self.tags.push(tag.into());
        self
    }

    /// Says when it happened, in RFC 3339 with a zone, such as `2019-03-01T14:30:00+01:00`.
    pub fn time(mut self, time: impl Into<String>) -> Self {
        self.time = Some(time.into());
        self
    }

    /// Adds personal data, which can be read until its subject is forgotten.
    ///
    /// # Errors
    /// The data cannot be written as JSON.
    pub fn personal(
        mut self,
        subject: impl Into<String>,
        data: &impl Serialize,
    ) -> Result<Self, serde_json::Error> {
        self.personal.insert(subject.into(), RawJson::of(data)?);
        Ok(self)
    }
}

/// To append an event to another store, where it gets another position and `at_ms`.
impl From<StoredEvent> for NewEvent {
    fn from(event: StoredEvent) -> Self {
        let StoredEvent { stream, event_type, id, tags, data, metadata, .. } = event;
        let StoredEvent { schema_version, personal, time, .. } = event;
        Self { stream, event_type, id, tags, data, metadata, schema_version, personal, time }
    }
}

impl NewEvent {
    /// An event from a variant of an enum: its name is the type, and its content the data.
    ///
    /// # Errors
    /// It is not written as serde writes an enum by default.
    pub fn of_variant(stream: &str, variant: &impl Serialize) -> Result<Self, serde_json::Error> {
        let json = RawJson::of(variant)?;
        if let Ok(event_type) = json.read::<String>() {
            return Self::new(stream, event_type, &());
        }
        let mut fields: BTreeMap<String, RawJson> = json.read().unwrap_or_default();
        match fields.pop_first() {
            Some((event_type, data)) if fields.is_empty() => Self::new(stream, event_type, &data),
            _ => Err(serde_json::Error::custom("events must be an enum without `#[serde(tag)]`")),
        }
    }
}

impl StoredEvent {
    /// Reads the event as a variant of an enum, as [`NewEvent::of_variant`] writes it.
    ///
    /// # Errors
    /// The enum has no such variant, or the data does not fit it.
    pub fn variant<T: DeserializeOwned>(&self) -> Result<T, serde_json::Error> {
        RawJson::of(&BTreeMap::from([(&self.event_type, &self.data)]))?.read()
    }
}
