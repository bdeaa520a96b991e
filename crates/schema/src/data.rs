//! The data of an event while it is upcast. What no step touches is kept as it was written, so
//! numbers keep all their digits.

use std::borrow::Cow;

use indexmap::IndexMap;
use serde::{Deserialize, Serialize, Serializer, ser::Error as _};
use serde_json::value::RawValue;

/// The fields of an object, in their order.
pub type Fields<'a> = IndexMap<Cow<'a, str>, Data<'a>>;

/// A JSON value. Objects and lists are parsed one level at a time, when a step needs them.
#[derive(Clone, Debug)]
pub enum Data<'a> {
    /// JSON as it was written.
    Text(Cow<'a, str>),
    Object(Fields<'a>),
    List(Vec<Data<'a>>),
}

impl<'a> Data<'a> {
    /// The fields, if this is an object.
    pub fn object(&mut self) -> Option<&mut Fields<'a>> {
        if let Self::Text(Cow::Borrowed(text)) = self
            && text.starts_with('{')
        {
            let text: &'a str = text;
            let fields: IndexMap<Cow<'a, str>, &'a RawValue> = serde_json::from_str(text).ok()?;
            let fields = fields.into_iter().map(|(name, value)| (name, value.into()));
            *self = Self::Object(fields.collect());
        }
        match self {
            Self::Object(fields) => Some(fields),
            _ => None,
        }
    }

    /// The elements, if this is a list.
    pub fn list(&mut self) -> Option<&mut Vec<Self>> {
        if let Self::Text(Cow::Borrowed(text)) = self
            && text.starts_with('[')
        {
            let text: &'a str = text;
            let list: Vec<&'a RawValue> = serde_json::from_str(text).ok()?;
            *self = Self::List(list.into_iter().map(Self::from).collect());
        }
        match self {
            Self::List(list) => Some(list),
            _ => None,
        }
    }

    /// The number of parsed values in this one, and their levels.
    pub fn size(&self) -> (usize, usize) {
        let add = |(count, depth): (usize, usize), inner: &Self| {
            let (more, deeper) = inner.size();
            (count + more, depth.max(deeper + 1))
        };
        match self {
            Self::Text(_) => (1, 0),
            Self::Object(fields) => fields.values().fold((1, 1), add),
            Self::List(list) => list.iter().fold((1, 1), add),
        }
    }

    /// The value at `path`, if there is one.
    pub fn at(&mut self, path: &[String]) -> Option<&mut Self> {
        path.iter().try_fold(self, |data, name| data.object()?.get_mut(name.as_str()))
    }
}

impl<'a> From<&'a RawValue> for Data<'a> {
    fn from(value: &'a RawValue) -> Self {
        Self::Text(Cow::Borrowed(value.get()))
    }
}

impl Serialize for Data<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Text(text) => {
                let value: &RawValue = serde_json::from_str(text).map_err(S::Error::custom)?;
                value.serialize(to)
            }
            Self::Object(fields) => fields.serialize(to),
            Self::List(list) => list.serialize(to),
        }
    }
}

/// A place in the data: a JSON pointer (RFC 6901) that leads through objects, such as
/// `/address/street`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(try_from = "String", into = "String")]
pub struct Pointer(Vec<String>);

/// The maximum number of names in a pointer.
const NAMES_MAX: usize = 16;

impl Pointer {
    /// A field of the whole object.
    pub(crate) fn name(name: &str) -> Self {
        Self(vec![name.into()])
    }

    /// The names on the way.
    pub(crate) fn names(&self) -> &[String] {
        &self.0
    }

    /// The way to the object that has the field, and the name of the field.
    pub(crate) fn split(&self) -> (&[String], &str) {
        self.0.split_last().map_or((&[][..], ""), |(name, parents)| (parents, name.as_str()))
    }

    /// The same place, seen from the field `name`, if it is within that field.
    pub(crate) fn within(&self, name: &str) -> Option<Self> {
        let (first, rest) = self.0.split_first()?;
        (first == name && !rest.is_empty()).then(|| Self(rest.into()))
    }

    /// The field `name` of the same object.
    pub(crate) fn beside(&self, name: &str) -> Self {
        let (parents, _) = self.split();
        Self(parents.iter().cloned().chain([name.to_owned()]).collect())
    }
}

impl TryFrom<String> for Pointer {
    type Error = String;

    fn try_from(pointer: String) -> Result<Self, String> {
        let Some(names) = pointer.strip_prefix('/') else {
            return Err(format!("{pointer:?} is not a JSON pointer: it must begin with `/`"));
        };
        let names: Vec<_> =
            names.split('/').map(|name| name.replace("~1", "/").replace("~0", "~")).collect();
        match names.len() > NAMES_MAX {
            true => Err(format!("{pointer:?} has more than {NAMES_MAX} names")),
            false => Ok(Self(names)),
        }
    }
}

impl From<Pointer> for String {
    fn from(Pointer(names): Pointer) -> Self {
        names.iter().map(|name| format!("/{}", escaped(name))).collect()
    }
}

/// A name as part of a JSON pointer.
pub fn escaped(name: &str) -> String {
    name.replace('~', "~0").replace('/', "~1")
}
