//! The parameters of a statement that is put together from parts.

use tokio_postgres::types::{ToSql, Type};

use crate::args::{Arg, Typed};

/// Each method adds a parameter, and returns its placeholder.
pub(super) struct Params<'a>(Vec<(Box<dyn ToSql + Sync + 'a>, Type)>);

impl<'a> Params<'a> {
    pub(super) fn new() -> Self {
        Self(Vec::new())
    }

    pub(super) fn args(&self) -> Vec<Arg<'_>> {
        self.0.iter().map(|(value, kind)| (&**value as _, kind.clone())).collect()
    }

    pub(super) fn add<T: Typed + 'a>(&mut self, value: T) -> String {
        self.0.push((Box::new(value), T::TYPE));
        format!("${}", self.0.len())
    }

    pub(super) fn list<T: 'a>(&mut self, values: impl IntoIterator<Item = T>) -> String
    where
        Vec<T>: Typed,
    {
        self.add(Vec::from_iter(values))
    }

    pub(super) fn bytes(&mut self, value: impl Into<Vec<u8>>) -> String {
        self.add(value.into())
    }

    /// Numbers with all their 64 bits.
    pub(super) fn numbers(&mut self, values: impl IntoIterator<Item = u64>) -> String {
        self.list(values.into_iter().map(u64::cast_signed))
    }

    pub(super) fn names(&mut self, values: impl IntoIterator<Item = impl AsRef<[u8]>>) -> String {
        self.list(values.into_iter().map(|name| name.as_ref().to_vec()))
    }
}
