//! The file of `tx begin`. [`BeginTransaction`] refuses the field `labels`, so that is taken out
//! while the file is read. In this way errors keep their lines, and numbers their digits.

use std::{collections::BTreeMap, fmt};

use handfast_client::wire::{BeginTransaction, Labels};
use handfast_node::nearest::nearest;
use serde::{
    Deserialize, Deserializer,
    de::{
        self, DeserializeSeed, MapAccess, Visitor,
        value::{MapAccessDeserializer, StrDeserializer},
    },
};

pub struct Request {
    pub begin: BeginTransaction,
    pub labels: Labels,
}

impl<'de> Deserialize<'de> for Request {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(RequestVisitor)
    }
}

struct RequestVisitor;

impl<'de> Visitor<'de> for RequestVisitor {
    type Value = Request;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<Request, A::Error> {
        let mut rest = OtherFields { fields, labels: None };
        let begin = BeginTransaction::deserialize(MapAccessDeserializer::new(&mut rest))?;
        let given = rest.labels.unwrap_or_default();
        let labels = given.into_iter().filter_map(|(name, text)| Some((name, text?)));
        Ok(Request { begin, labels: labels.collect() })
    }
}

/// Passes on all fields but `labels`.
struct OtherFields<A> {
    fields: A,
    labels: Option<BTreeMap<String, Option<String>>>,
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for OtherFields<A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        mut seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        loop {
            match self.fields.next_key_seed(KeyReader(seed))? {
                None => return Ok(None),
                Some(Key::Other(key)) => return Ok(Some(key)),
                Some(Key::Labels { unused_seed }) => seed = unused_seed,
            }
            self.labels = self.fields.next_value()?;
        }
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.fields.next_value_seed(seed)
    }
}

enum Key<S, K> {
    Labels { unused_seed: S },
    Other(K),
}

/// Checks a key while the parser is at it, so that an unknown one is reported with its position.
struct KeyReader<S>(S);

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for KeyReader<S> {
    type Value = Key<S, S::Value>;

    fn deserialize<D: Deserializer<'de>>(self, key: D) -> Result<Key<S, S::Value>, D::Error> {
        key.deserialize_identifier(self)
    }
}

impl<'de, S: DeserializeSeed<'de>> Visitor<'de> for KeyReader<S> {
    type Value = Key<S, S::Value>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of a field")
    }

    fn visit_str<E: de::Error>(self, key: &str) -> Result<Key<S, S::Value>, E> {
        match key {
            "labels" => Ok(Key::Labels { unused_seed: self.0 }),
            _ => match self.0.deserialize(StrDeserializer::<E>::new(key)) {
                Err(_) if nearest(key, ["labels"]).is_some() => {
                    Err(E::custom("the field is unknown; did you mean `labels`?"))
                }
                read => read.map(Key::Other),
            },
        }
    }
}
