//! The versions of an event type's data.

use std::{borrow::Cow, fmt, sync::Arc};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{
    budget::Budget,
    compare::{Refusal, compare},
    schema::Schema,
    step::{self, Step, Upcast},
};

/// The maximum number of versions of an event type.
pub const VERSIONS_MAX: usize = 100;
/// The comparison of a version ends after so many refusals.
const REFUSALS_MAX: usize = 4;

/// All versions of an event type, as a file or a request declares them.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Declared {
    /// The type of the events.
    #[serde(rename = "type")]
    pub event_type: String,
    /// How versions are checked that do not say it themselves.
    #[serde(default)]
    pub compatibility: Compatibility,
    /// The versions, from version 1.
    pub versions: Vec<Version>,
}

impl Declared {
    /// The versions that are known, and those that are new here. Each new one has its
    /// compatibility.
    ///
    /// # Errors
    /// A known version is declared otherwise, or a new one is refused.
    pub fn after(&self, known: &Versions) -> Result<Versions, Refused> {
        self.after_unless(known, &|| false)
    }

    /// As [`Declared::after`], but it ends soon after `is_cancelled` returns true.
    ///
    /// # Errors
    /// As for [`Declared::after`]. Work that was cancelled is refused as too much.
    pub fn after_unless(
        &self,
        known: &Versions,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<Versions, Refused> {
        let budget = Budget::new(is_cancelled);
        if self.versions.is_empty() {
            return Err(Refused::Invalid("`versions` is empty: give at least one".into()));
        }
        // Readers name types in lists with commas.
        if self.event_type.contains(',') {
            return Err(Refused::Invalid("a `type` with a comma cannot have a schema".into()));
        }
        let mut both = known.all().zip(&self.versions);
        if let Some(index) = both.position(|(known, declared)| !known.is_same(declared)) {
            return Err(Refused::Changed(index + 1));
        }
        let mut versions = known.clone();
        for (number, version) in (1..).zip(&self.versions).skip(known.last()) {
            let mut version = version.clone();
            let compatibility = *version.compatibility.get_or_insert(self.compatibility);
            versions.take_within(version, compatibility, &budget).map_err(
                |refused| match refused {
                    Refused::Invalid(why) => Refused::Invalid(format!("version {number}: {why}")),
                    other => other,
                },
            )?;
        }
        Ok(versions)
    }
}

/// One version, as it is declared and stored.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Version {
    /// The JSON Schema of the data.
    pub schema: Value,
    /// Turns data of the version before into data of this one, when it is read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub upcast: Vec<Step>,
    /// How it is checked against the versions before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compatibility: Option<Compatibility>,
}

impl Version {
    /// Whether both have the same schema and steps, however they were written.
    fn is_same(&self, other: &Self) -> bool {
        let steps = |version: &Self| serde_json::to_value(&version.upcast).ok();
        self.schema == other.schema && steps(self) == steps(other)
    }
}

/// What a new version must be able to read, and who must be able to read its data. The names are
/// those of other schema registries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Compatibility {
    /// Nothing is checked.
    #[serde(alias = "NONE")]
    None,
    /// The new version reads data of the last one.
    #[serde(alias = "BACKWARD")]
    Backward,
    /// The new version reads data of all earlier ones. This is the default: events are kept.
    #[default]
    #[serde(alias = "BACKWARD_TRANSITIVE")]
    BackwardTransitive,
    /// The last version reads data of the new one.
    #[serde(alias = "FORWARD")]
    Forward,
    /// All earlier versions read data of the new one.
    #[serde(alias = "FORWARD_TRANSITIVE")]
    ForwardTransitive,
    /// `backward` and `forward`.
    #[serde(alias = "FULL")]
    Full,
    /// `backward_transitive` and `forward_transitive`.
    #[serde(alias = "FULL_TRANSITIVE")]
    FullTransitive,
}

impl Compatibility {
    /// Whether the version `reader` must read stored events of the version `writer`.
    pub fn must_read(self, writer: usize, reader: usize) -> bool {
        match writer == reader {
            true => self != Self::None,
            false => self.is_backward() && (self.is_transitive() || writer + 1 == reader),
        }
    }

    /// The versions that a new one is compared with, the latest first.
    fn earlier(self, new: usize) -> impl Iterator<Item = usize> {
        (1..new).rev().take(if self.is_transitive() { new } else { 1 })
    }

    fn is_backward(self) -> bool {
        !matches!(self, Self::None | Self::Forward | Self::ForwardTransitive)
    }

    fn is_forward(self) -> bool {
        !matches!(self, Self::None | Self::Backward | Self::BackwardTransitive)
    }

    fn is_transitive(self) -> bool {
        matches!(self, Self::BackwardTransitive | Self::ForwardTransitive | Self::FullTransitive)
    }
}

/// Why a new version is refused.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Refused {
    /// The declaration itself is wrong.
    #[error("{0}")]
    Invalid(String),
    /// This version exists with other content.
    #[error("version {0} is registered with another schema or other steps")]
    Changed(usize),
    /// A version cannot read the data of another one, or it is not proved that it can. There is at
    /// most one entry for each earlier version and direction.
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
    Incompatible(Vec<Incompatible>),
}

/// Data of the version `writer` that the version `reader` cannot read.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Incompatible {
    /// The version whose data is read.
    pub writer: usize,
    /// The version that reads it.
    pub reader: usize,
    /// Where the reader's schema refuses it, as a JSON pointer.
    pub place: String,
    /// Why.
    pub why: String,
    /// What can be changed.
    pub cure: String,
    /// Data that the writer's schema accepts and the reader's does not. `None` if there may be no
    /// such data, but this could not be proved.
    pub example: Option<Value>,
}

impl fmt::Display for Incompatible {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { writer, reader, place, why, cure, example } = self;
        let can = if example.is_some() { "cannot" } else { "may not be able to" };
        write!(f, "version {reader} {can} read all data of version {writer}: {why}")?;
        if !place.is_empty() {
            write!(f, " (`{place}` of its schema)")?;
        }
        if let Some(example) = example {
            write!(f, ". Example: {example}")?;
        }
        match cure.is_empty() {
            true => Ok(()),
            false => write!(f, ". {cure}"),
        }
    }
}

/// All versions of an event type's data, compiled. The first one is version 1.
#[derive(Clone, Default)]
pub struct Versions(Vec<Arc<Taken>>);

struct Taken {
    version: Version,
    schema: Schema,
    /// The earlier versions whose data this one is proved to read, as the bits of their numbers.
    reads: u128,
    /// The earlier versions that are proved to read its data.
    read_by: u128,
}

impl Taken {
    /// The version `number`, for which `compatibility` is proved.
    fn new(number: usize, version: Version, schema: Schema, compatibility: Compatibility) -> Self {
        let earlier = compatibility.earlier(number).fold(0, |bits, old| bits | bit(old));
        let reads = if compatibility.is_backward() { earlier } else { 0 };
        let read_by = if compatibility.is_forward() { earlier } else { 0 };
        Self { version, schema, reads, read_by }
    }
}

fn bit(version: usize) -> u128 {
    1_u128.unbounded_shl(version as u32)
}

impl Versions {
    /// Compiles versions that were taken before.
    ///
    /// # Errors
    /// Why one of them cannot be used.
    pub fn stored(versions: impl IntoIterator<Item = Version>) -> Result<Self, String> {
        let compiled = (1..).zip(versions).map(|(number, version)| {
            let schema = Schema::stored(&version.schema)?;
            let proved = version.compatibility.unwrap_or(Compatibility::None);
            Ok(Arc::new(Taken::new(number, version, schema, proved)))
        });
        compiled.collect::<Result<_, String>>().map(Self)
    }

    /// The versions, as they were declared.
    pub fn all(&self) -> impl ExactSizeIterator<Item = &Version> {
        self.0.iter().map(|taken| &taken.version)
    }

    /// The number of the last version; 0 if there is none.
    pub fn last(&self) -> usize {
        self.0.len()
    }

    /// Takes a new version, and returns its number. This can need seconds if the schemas are large.
    ///
    /// # Errors
    /// Why it is refused.
    pub fn take(
        &mut self,
        version: Version,
        compatibility: Compatibility,
    ) -> Result<usize, Refused> {
        self.take_within(version, compatibility, &Budget::new(&|| false))
    }

    fn take_within(
        &mut self,
        version: Version,
        compatibility: Compatibility,
        budget: &Budget<'_>,
    ) -> Result<usize, Refused> {
        let invalid = Refused::Invalid;
        if self.last() == VERSIONS_MAX {
            return Err(invalid(format!("there are {VERSIONS_MAX} versions already")));
        }
        let schema = Schema::new(&version.schema).map_err(|why| {
            invalid(format!("`schema` is not a JSON Schema that can be used: {why}"))
        })?;
        step::check(&version.upcast).map_err(invalid)?;
        if self.0.is_empty() && !version.upcast.is_empty() {
            return Err(invalid(
                "the first version has nothing to upcast: leave out `upcast`".into(),
            ));
        }
        // Compiled schemas take memory, even if nothing is compared.
        budget.spend(schema.parts.all * 64 + schema.parts.large_patterns * (1 << 20));
        self.0.push(Arc::new(Taken::new(self.last() + 1, version, schema, compatibility)));
        let found = self.incompatible(compatibility, budget);
        let refused = match found.is_empty() {
            // A refusal with an example is right, however much work was left undone.
            _ if budget.is_spent() && found.iter().all(|one| one.example.is_none()) => invalid(
                "comparing the versions is too much work: register fewer of them at once, make \
                 their schemas or steps smaller, or set `compatibility` to `none`"
                    .into(),
            ),
            true => return Ok(self.last()),
            false => Refused::Incompatible(found),
        };
        self.0.pop();
        Err(refused)
    }

    /// Whether data of the version `writer` is also data of the earlier version `reader`, because
    /// that was proved when they were taken, and no step has moved its fields.
    pub fn is_also(&self, writer: usize, reader: usize) -> bool {
        let is_forward = |version: &Version| {
            let only_adds = version.upcast.iter().all(|step| matches!(step, Step::Default { .. }));
            only_adds && version.compatibility.is_some_and(Compatibility::is_forward)
        };
        writer <= self.last() && self.all().take(writer).skip(reader).all(is_forward)
    }

    /// The size of all schemas, which limits their memory.
    pub fn parts(&self) -> usize {
        self.0.iter().map(|taken| taken.schema.parts.all).sum()
    }

    /// The most steps that a check with a version takes for each byte of the data.
    pub fn cost(&self, version: usize) -> usize {
        self.0.get(version.wrapping_sub(1)).map_or(0, |taken| taken.schema.cost())
    }

    /// Checks data of a new event against a version. A missing version accepts nothing.
    ///
    /// # Errors
    /// Why the data does not fit.
    pub fn check(&self, version: usize, data: &str) -> Result<(), Vec<String>> {
        let schema = version.checked_sub(1).and_then(|index| self.0.get(index));
        let taken = schema.ok_or_else(|| vec![format!("there is no version {version}")])?;
        let schema = &taken.schema;
        if schema.accepts_text(data) {
            return Ok(());
        }
        let data: Value = serde_json::from_str(data)
            .map_err(|error| vec![format!("the data cannot be read: {error}")])?;
        schema.check(&data, "the data")
    }

    /// Turns data of the version `from` into data of the version `to`, for a reader. Data of the
    /// same version, or of a later one, stays as it is.
    ///
    /// # Errors
    /// The data is not JSON, or the steps would make it too large.
    pub fn upcast<'a>(
        &'a self,
        data: &'a str,
        from: usize,
        to: usize,
    ) -> Result<Cow<'a, str>, serde_json::Error> {
        step::apply(self.steps(from, to), data)
    }

    /// Checks that the versions after the `known` ones read an event of the version `writer`, as
    /// far as their compatibility says that they must.
    ///
    /// # Errors
    /// The first version that does not, and why.
    pub fn check_stored(
        &self,
        data: &str,
        writer: usize,
        known: usize,
    ) -> Result<(), (usize, Vec<String>)> {
        let (mut upcast, mut reached) = (None, writer);
        let mut json = Cow::Borrowed(data);
        for (reader, version) in (1..).zip(self.all()).skip(known.max(writer - 1)) {
            if !version.compatibility.unwrap_or_default().must_read(writer, reader) {
                continue;
            }
            let failed = |why: serde_json::Error| (reader, vec![why.to_string()]);
            if self.steps(reached, reader).next().is_some() {
                let upcast = match &mut upcast {
                    Some(upcast) => upcast,
                    None => upcast.insert(Upcast::of(data).map_err(failed)?),
                };
                upcast.apply(self.steps(reached, reader)).map_err(failed)?;
                json = upcast.json().map_err(failed)?.into();
            }
            reached = reader;
            self.check(reader, &json).map_err(|why| (reader, why))?;
        }
        Ok(())
    }

    fn steps(&self, from: usize, to: usize) -> impl Iterator<Item = &Step> {
        self.0.iter().take(to).skip(from).flat_map(|taken| &taken.version.upcast)
    }

    /// Compares the last version with earlier ones, the latest first. A version that reads another
    /// one also reads what that one reads, so one comparison is usually enough.
    fn incompatible(&self, compatibility: Compatibility, budget: &Budget<'_>) -> Vec<Incompatible> {
        let new = self.last();
        let (mut reads, mut read_by, mut refused) = (0, 0, Vec::new());
        for old in compatibility.earlier(new) {
            if compatibility.is_backward() && reads & bit(old) == 0 {
                match self.compare(old, new, budget) {
                    Ok(()) => reads |= self.0[old - 1].reads,
                    Err(why) => refused.push(why),
                }
            }
            if compatibility.is_forward() && read_by & bit(old) == 0 {
                match self.compare(new, old, budget) {
                    Ok(()) => read_by |= self.0[old - 1].read_by,
                    Err(why) => refused.push(why),
                }
            }
            if refused.len() >= REFUSALS_MAX {
                break;
            }
        }
        refused
    }

    fn compare(
        &self,
        writer: usize,
        reader: usize,
        budget: &Budget<'_>,
    ) -> Result<(), Incompatible> {
        let schema = |version: usize| &self.0[version - 1].version.schema;
        let steps: Vec<_> = self.steps(writer, reader).collect();
        compare(schema(writer), schema(reader), &steps, budget).map_err(|refusal| {
            let Refusal { place, why, cure, example } = refusal;
            // Upcasters do not help earlier versions.
            let cure = if writer > reader && example.is_some() { String::new() } else { cure };
            Incompatible { writer, reader, place, why, cure, example }
        })
    }
}
