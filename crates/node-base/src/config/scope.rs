//! Reads and evaluates the scope of an API token: the name prefixes, resources and sagas that it
//! may use.
//!
//! Scopes let several teams use one node without seeing each other's work. This file only answers
//! whether a name is in scope; `platform/scope.rs` turns a no into the error of a request.

use std::{collections::BTreeMap, sync::Arc};

use handfast_core::{id::check_name, limits::NAME_BYTES_MAX};
use handfast_wire as wire;

use super::{Resource, layers::Layers, subscriptions::EVENTS};

/// The maximum length of each list.
const ENTRIES_MAX: usize = 256;
/// A gid that is made for a token is its first prefix and a UUID.
const FIRST_PREFIX_BYTES_MAX: usize = NAME_BYTES_MAX - uuid::fmt::Hyphenated::LENGTH;

/// What a token may name and see. The default allows everything. Clones are cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(from = "wire::Scope", into = "wire::Scope")]
pub struct Scope(Option<Arc<wire::Scope>>);

impl From<Scope> for wire::Scope {
    fn from(scope: Scope) -> Self {
        scope.0.map(Arc::unwrap_or_clone).unwrap_or_default()
    }
}

impl From<wire::Scope> for Scope {
    fn from(lists: wire::Scope) -> Self {
        Self((lists != wire::Scope::default()).then(|| Arc::new(lists)))
    }
}

impl Scope {
    /// Everything: the scope of a token without lists, and of the node itself.
    pub const ALL: Self = Self(None);

    /// Whether there is no list, so that nothing needs to be checked.
    pub fn is_all(&self) -> bool {
        self.0.is_none()
    }

    /// The lists as they are configured; `None` if there are none.
    pub fn lists(&self) -> Option<&wire::Scope> {
        self.0.as_deref()
    }

    /// The prefixes, at least one; `None` for all names.
    pub fn prefixes(&self) -> Option<&[String]> {
        self.lists()?.prefixes.as_deref()
    }

    /// The resources that the token's own text may name; `None` for all. A token that is given
    /// sagas and no resources has none, or it could send what the sagas keep it from.
    pub fn resources(&self) -> Option<&[String]> {
        let lists = self.lists()?;
        lists.resources.as_deref().or(lists.sagas.as_ref().map(|_| [].as_slice()))
    }

    /// The sagas that are listed; `None` if their names and resources decide.
    pub fn sagas(&self) -> Option<&[String]> {
        self.lists()?.sagas.as_deref()
    }

    /// Whether a gid, lock, key, stream or other name begins with one of the prefixes.
    pub fn has_name(&self, name: &str) -> bool {
        self.prefixes().is_none_or(|all| all.iter().any(|prefix| name.starts_with(prefix)))
    }

    /// Whether the token's own text may name this resource.
    pub fn has_resource(&self, name: &str) -> bool {
        self.resources().is_none_or(|all| all.iter().any(|one| one == name))
    }

    /// Whether the token may see and run the stored saga that has this name and these resources.
    pub fn has_saga<'a>(&self, name: &str, uses: impl IntoIterator<Item = &'a str>) -> bool {
        match self.sagas() {
            Some(listed) => listed.iter().any(|one| one == name),
            None => self.has_name(name) && self.has_resources(uses),
        }
    }

    /// Whether a transaction is in scope. `saga` may have its version: `order@3`.
    pub fn has_transaction<'a>(
        &self,
        gid: &str,
        saga: Option<&str>,
        resources: impl IntoIterator<Item = &'a str>,
    ) -> bool {
        self.has_name(gid) && (self.lists_saga(saga) || self.has_resources(resources))
    }

    /// Whether the token has this saga in its list. `saga` may have its version.
    pub fn lists_saga(&self, saga: Option<&str>) -> bool {
        let name = saga.map(|saga| saga.rsplit_once('@').map_or(saga, |(name, _)| name));
        self.sagas().zip(name).is_some_and(|(all, name)| all.iter().any(|one| one == name))
    }

    /// Whether the token's own text may name all of these. That of a wait is empty. A token without
    /// resources does not even get what names none: an open transaction of others begins so.
    pub fn has_resources<'a>(&self, names: impl IntoIterator<Item = &'a str>) -> bool {
        !self.resources().is_some_and(<[String]>::is_empty)
            && names.into_iter().all(|name| name.is_empty() || self.has_resource(name))
    }

    /// Whether the gid alone shows that the token may learn of a transaction.
    pub fn shows_gid(&self, gid: &str) -> bool {
        self.is_all() || self.prefixes().is_some() && self.has_name(gid)
    }

    /// The prefixes of all names that begin with `asked` and are in scope: sorted, and none begins
    /// with another. So lists by these prefixes, one after the other, are in the order of names.
    pub fn within(&self, asked: &str) -> Vec<String> {
        if self.has_name(asked) {
            return vec![asked.into()];
        }
        let all = self.prefixes().unwrap_or_default().iter();
        let mut longer: Vec<String> = all.filter(|one| one.starts_with(asked)).cloned().collect();
        longer.sort();
        longer.dedup_by(|later, earlier| later.starts_with(earlier.as_str()));
        longer
    }

    /// A new gid that is in scope.
    pub fn new_gid(&self) -> String {
        let prefix = self.prefixes().and_then(<[String]>::first).map_or("", String::as_str);
        format!("{prefix}{}", uuid::Uuid::now_v7())
    }

    /// The scope of the token with this name.
    pub(super) fn read(from: &mut Layers, token: &str, known: &[Resource]) -> Self {
        let key = |field: &str| format!("auth.tokens.{token}.{field}");
        let lists = wire::Scope {
            resources: from.parsed(&key("resources"), names),
            sagas: from.parsed(&key("sagas"), names),
            prefixes: from.parsed(&key("prefixes"), prefixes),
        };
        for name in lists.resources.iter().flatten() {
            if name != EVENTS
                && name != super::WORKERS
                && name != handfast_saga::SAGAS
                && !known.iter().any(|resource| resource.name == *name)
            {
                from.warn(format!(
                    "`{}` names {name:?}, which is not a resource",
                    key("resources")
                ));
            }
        }
        lists.into()
    }
}

/// Warns of scoped tokens that reach the names of another team.
pub(super) fn warn_of_overlaps(scopes: &BTreeMap<String, Scope>, layers: &mut Layers) {
    for (token, scope) in scopes.iter().filter(|(_, scope)| !scope.is_all()) {
        let is_foreign = |prefix: &&String| {
            scope.has_name(prefix) && scope.prefixes().is_none_or(|own| !own.contains(prefix))
        };
        let reached = scopes
            .iter()
            .find_map(|(other, theirs)| Some((other, theirs.prefixes()?.iter().find(is_foreign)?)));
        if let Some((other, prefix)) = reached {
            let cause = format!(
                "this token also reaches the locks, keys and streams of `{other}`, which begin \
                 with {prefix:?}. If they belong to different teams, give it prefixes that do not \
                 overlap"
            );
            layers.warn_at(&format!("auth.tokens.{token}.prefixes"), cause);
        }
    }
}

pub(super) fn list(text: &str) -> Result<Vec<String>, String> {
    let entries = text.split(',').filter(|_| !text.is_empty());
    let entries: Vec<String> = entries.map(|entry| entry.trim().into()).collect();
    if entries.len() > ENTRIES_MAX {
        return Err(format!("more than {ENTRIES_MAX} entries"));
    }
    if entries.iter().any(String::is_empty) {
        return Err("an entry is empty".into());
    }
    match entries.iter().find(|entry| entry.contains('*')) {
        Some(entry) => Err(format!("{entry:?} has a `*`, but there are no patterns")),
        None => Ok(entries),
    }
}

fn names(text: &str) -> Result<Option<Vec<String>>, String> {
    let names = list(text)?;
    for name in &names {
        check_name(name).map_err(|why| format!("{name:?} is no name: {why}"))?;
    }
    Ok(Some(names))
}

fn prefixes(text: &str) -> Result<Option<Vec<String>>, String> {
    let prefixes = list(text)?;
    let first = prefixes.first().ok_or("empty; without this setting, all names are allowed")?;
    if first.len() > FIRST_PREFIX_BYTES_MAX || check_name(first).is_err() {
        return Err(format!(
            "the first prefix begins the gids that are made for the token, so it has at most \
             {FIRST_PREFIX_BYTES_MAX} letters, digits and `. _ - :`"
        ));
    }
    Ok(Some(prefixes))
}
