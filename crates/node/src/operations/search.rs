//! The search for an id from a log, in all features of a node.

use futures_util::future::{join, join3, join5};
use handfast_core::id::{BranchId, check_name};
use handfast_node_base::{
    platform::scope::Scope,
    problem::{
        Problem,
        codes::{BAD_LOCK, BAD_QUERY, OUT_OF_SCOPE},
    },
};
use handfast_node_coordinator::Transactions;
use handfast_node_features::{
    events::{Events, Groups},
    keys::Keys,
    locks::Locks,
};
use handfast_wire::{self as wire, Found, Searched};

use crate::sagas::Definitions;

const TEXT_BYTES_MAX: usize = 1024;
/// Most results of each kind that begin with the text, and most transactions of a trace.
const FOUND_MAX: usize = 10;
const TRACED_MAX: usize = 100;
/// Most transactions that are found by a label.
const LABELLED_MAX: usize = 20;
/// Most keys that are read for a token with prefixes.
const KEYS_MAX: usize = 500;

/// The result of the search in one place.
type Part = Result<Searched, Problem>;

/// A search for a token with this scope.
pub(crate) struct Search<'a> {
    pub transactions: &'a Transactions,
    pub locks: &'a Locks,
    pub keys: &'a Keys,
    pub events: &'a Events,
    pub groups: &'a Groups,
    pub sagas: &'a Definitions,
    pub scope: &'a Scope,
    /// A token that may not read labels must not find by them either.
    pub finds_labels: bool,
}

impl Search<'_> {
    pub(crate) async fn all(&self, text: &str) -> Part {
        let text = text.trim();
        if !(1..=TEXT_BYTES_MAX).contains(&text.len()) {
            let detail =
                format!("`q` has {} bytes; the range is 1 to {TEXT_BYTES_MAX}", text.len());
            return Err(Problem::new(&BAD_QUERY, detail).cure("Give one id or name."));
        }
        self.transactions.check_active().await?;
        let ids = join3(self.by_id(text), self.by_trace(text), self.by_label(text));
        let named = join5(
            self.gids(text),
            self.lock_names(text),
            self.key_names(text),
            self.stream_names(text),
            self.group_names(text),
        );
        let ((by_id, by_trace, by_label), (gids, locks, keys, streams, groups)) =
            join(ids, named).await;
        Ok(together([
            ("Transactions", by_id),
            ("Traces", by_trace),
            ("Labels", by_label),
            ("Gids", gids),
            ("Locks", locks),
            ("Keys", keys),
            ("Streams", streams),
            ("Groups", groups),
            ("Sagas", self.saga_names(text).await),
            ("Resources", Ok(self.resource_names(text))),
        ]))
    }

    /// The transactions with this gid, branch id or message id.
    async fn by_id(&self, text: &str) -> Part {
        let (coordinator, mut part) = (self.transactions.coordinator(), Searched::default());
        let transactions = self.transactions;
        if transactions.unscoped().exists(text).await? {
            part.found.push(found("transaction", text, "gid"));
        }
        if let Some(id) = branch_id_in(text)
            && let Some(gid) = coordinator.api().gid_of_branch(&id).await?
        {
            part.found.push(found("transaction", &gid, "branch id"));
        }
        if let Some((gid, branch)) = text.split_once('/')
            && transactions.unscoped().exists(gid).await?
            && transactions
                .unscoped()
                .show(gid, false)
                .await?
                .branches
                .iter()
                .any(|it| it.name == branch)
        {
            part.found.push(found("transaction", gid, "message id"));
        }
        part.found = self.own(part.found).await?;
        Ok(part)
    }

    /// Those of these transactions that are in scope.
    async fn own(&self, found: Vec<Found>) -> Result<Vec<Found>, Problem> {
        let transactions = self.transactions.within(self.scope);
        let mut own = Vec::new();
        for one in found {
            if transactions.has(&one.name).await? {
                own.push(one);
            }
        }
        Ok(own)
    }

    async fn by_trace(&self, text: &str) -> Part {
        let mut part = Searched::default();
        let Some(id) = trace_id_in(text) else { return Ok(part) };
        let traced = self.transactions.coordinator().api().traced(id, TRACED_MAX + 1).await?;
        if traced.gids.len() > TRACED_MAX {
            part.incomplete.push(format!("The trace has more than {TRACED_MAX} transactions."));
        }
        if !traced.is_whole {
            part.incomplete.push(not_all("transactions were searched for the trace id"));
        }
        let gids = traced.gids.iter().take(TRACED_MAX);
        part.found =
            self.own(gids.map(|gid| found("transaction", gid, "trace id")).collect()).await?;
        Ok(part)
    }

    async fn by_label(&self, text: &str) -> Part {
        let mut part = Searched::default();
        if !self.finds_labels {
            return Ok(part);
        }
        let api = self.transactions.coordinator().api();
        let gids = api.labelled(text, LABELLED_MAX + 1, self.scope).await?;
        if gids.len() > LABELLED_MAX {
            part.incomplete.push(format!("More than {LABELLED_MAX} transactions have this label."));
        }
        let newest = gids.iter().take(LABELLED_MAX);
        part.found.extend(newest.map(|gid| found("transaction", gid, "label")));
        Ok(part)
    }

    async fn gids(&self, text: &str) -> Part {
        if check_name(text).is_err() {
            return Ok(Searched::default());
        }
        let limit = u32::try_from(FOUND_MAX + 1).ok();
        let filter = wire::ListFilter { prefix: Some(text.into()), limit, ..Default::default() };
        let page = self.transactions.coordinator().api().list_within(filter, self.scope).await?;
        let gids = page.transactions.into_iter().map(|line| line.gid);
        let mut part = named("transaction", text, gids, page.next.is_some());
        part.found.retain(|it| it.name != text);
        part.incomplete.extend(page.unchecked.iter().map(|what| format!("Not searched: {what}.")));
        Ok(part)
    }

    /// The locks that are held; and the one with this name, if it ever was.
    async fn lock_names(&self, text: &str) -> Part {
        let limit = Some(FOUND_MAX + 1);
        let filter = wire::LockFilter { prefix: text.into(), limit, ..Default::default() };
        let locks = self.locks.within(self.scope);
        let held = locks.list(filter).await?.locks.into_iter().map(|lock| lock.name);
        let mut part = named("lock", text, held, false);
        if !self.scope.has_name(text) {
            return Ok(part);
        }
        match locks.show(text).await {
            Ok(lock) if !lock.history.is_empty() => part.found.push(found("lock", text, "name")),
            Err(problem) if problem.wire().code != BAD_LOCK.name => return Err(problem),
            _ => {}
        }
        Ok(part)
    }

    async fn key_names(&self, text: &str) -> Part {
        let mut part = Searched::default();
        // A key is stored with a space and its scope after it. Asking for the space first keeps
        // newer keys that only begin with the text from hiding the key itself.
        for (prefix, is_exact) in [(format!("{text} "), true), (text.into(), false)] {
            // The keys of others are sorted out afterwards, so they need room on the page.
            let limit =
                Some(if self.scope.prefixes().is_some() { KEYS_MAX } else { FOUND_MAX + 1 });
            let page = self.keys.list(wire::KeyFilter { prefix, limit, ..Default::default() });
            let mut page = page.await?;
            page.keys.retain(|it| self.scope.has_name(&it.scope));
            part.incomplete.extend(left_out("key", page.keys.len(), page.next.is_some()));
            let keys = page.keys.into_iter().take(FOUND_MAX);
            let fits = |it: &wire::IdempotencyKey| match is_exact {
                true => it.key == text,
                false => it.key.starts_with(text),
            };
            part.found.extend(keys.filter(fits).map(|it| Found {
                scope: Some(it.scope),
                ..found("key", &it.key, by(text, &it.key))
            }));
        }
        part.incomplete.dedup();
        Ok(part)
    }

    async fn stream_names(&self, text: &str) -> Part {
        let filter =
            wire::StreamFilter { prefix: text.into(), after: None, limit: Some(FOUND_MAX + 1) };
        let page = self.events.within(self.scope).streams(filter).await?;
        Ok(named("stream", text, page.streams.into_iter().map(|it| it.name), page.next.is_some()))
    }

    async fn group_names(&self, text: &str) -> Part {
        let filter =
            wire::GroupFilter { prefix: text.into(), after: None, limit: Some(FOUND_MAX + 1) };
        let page = self.groups.within(self.scope).list(filter).await?;
        Ok(named("group", text, page.groups.into_iter().map(|it| it.name), page.next.is_some()))
    }

    /// Also for a name with its version: `order@3`.
    async fn saga_names(&self, text: &str) -> Part {
        let name = text.split_once('@').filter(|(_, version)| version.parse::<u32>().is_ok());
        let name = name.map_or(text, |(name, _)| name);
        let sagas = self.sagas.within(self.scope).list().await?;
        Ok(named("saga", name, sagas.into_iter().map(|it| it.name), false))
    }

    fn resource_names(&self, text: &str) -> Searched {
        let names = self.transactions.coordinator().api().resource_names();
        named("resource", text, names.filter(|name| self.scope.has_resource(name)), false)
    }
}

/// Joins the parts. Each thing is there once, and exact matches come first.
fn together<const N: usize>(parts: [(&str, Part); N]) -> Searched {
    let mut all = Searched::default();
    for (place, part) in parts {
        let part = match part {
            Ok(part) => part,
            // No name in the scope begins with the text.
            Err(problem) if problem.wire().code == OUT_OF_SCOPE.name => continue,
            Err(problem) => Searched {
                found: Vec::new(),
                incomplete: vec![format!("{place} were not searched: {}.", problem.line())],
            },
        };
        all.incomplete.extend(part.incomplete);
        for new in part.found {
            let is_same =
                |it: &Found| it.kind == new.kind && it.name == new.name && it.scope == new.scope;
            if !all.found.iter().any(is_same) {
                all.found.push(new);
            }
        }
    }
    all.found.sort_by_key(|it| it.by == "prefix");
    all
}

/// The first of these names that begin with the text.
fn named(kind: &str, text: &str, names: impl Iterator<Item = String>, goes_on: bool) -> Searched {
    let names: Vec<_> = names.filter(|name| name.starts_with(text)).collect();
    Searched {
        found: names.iter().take(FOUND_MAX).map(|it| found(kind, it, by(text, it))).collect(),
        incomplete: left_out(kind, names.len(), goes_on).into_iter().collect(),
    }
}

/// What a page of `count` names leaves out, if anything.
fn left_out(kind: &str, count: usize, goes_on: bool) -> Option<String> {
    match count > FOUND_MAX {
        true => Some(format!("More than {FOUND_MAX} {kind}s begin with this text.")),
        false => goes_on.then(|| not_all(&format!("{kind}s that begin with this text were read"))),
    }
}

fn not_all(what: &str) -> String {
    format!("Not all {what}: there are too many, or other searches are running.")
}

fn by(text: &str, name: &str) -> &'static str {
    if name == text { "name" } else { "prefix" }
}

fn found(kind: &str, name: &str, by: &str) -> Found {
    Found { kind: kind.into(), name: name.into(), scope: None, by: by.into() }
}

/// The first branch id in a text, such as an idempotency key or a quoted name.
fn branch_id_in(text: &str) -> Option<BranchId> {
    text.match_indices(BranchId::PREFIX).find_map(|(at, _)| {
        let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-');
        let word = text[at..].split(|c| !is_part(c)).next()?;
        // Only the cluster's name, the second of five parts, can have a dash.
        let (index_at, _) = word.match_indices('_').nth(3)?;
        let index = word[index_at + 1..].split(['_', '-']).next()?;
        BranchId::parse(&word[..=index_at + index.len()])
    })
}

/// A trace id, alone or in a `traceparent`.
fn trace_id_in(text: &str) -> Option<u128> {
    let id = match text.split('-').collect::<Vec<_>>()[..] {
        [id] => id,
        [_, id, parent, _, ..] if parent.len() == 16 => id,
        _ => return None,
    };
    let is_id = id.len() == 32 && id.bytes().all(|digit| digit.is_ascii_hexdigit());
    u128::from_str_radix(id, 16).ok().filter(|_| is_id)
}

#[cfg(test)]
mod tests {
    use handfast_core::id::{Cluster, RunId};

    use super::*;

    #[test]
    fn a_branch_id_is_found_in_any_surroundings() {
        let mut seed = 7_u64;
        for _ in 0..200 {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let run = RunId { epoch: (seed >> 50) as u32, number: seed >> (seed % 60) };
            let cluster = Cluster::new("eu-1").unwrap();
            let id = BranchId { cluster, run, index: (seed >> 40) as u8 % 32 };
            for (before, after) in [("", ""), ("", "/undo/2"), ("hf1_é '", "'"), ("x_", "-1_b")] {
                assert_eq!(branch_id_in(&format!("{before}{id}{after}")).as_ref(), Some(&id));
            }
        }
        for text in ["hf1_", "hf1_a_1_2", "hf1_a_1_2_", "hf1_a_1_2_é", "hf1____"] {
            assert_eq!(branch_id_in(text), None, "{text}");
        }
    }

    #[test]
    fn a_trace_id_has_32_digits() {
        let id = "0AF7651916cd43dd8448eb211c80319c";
        for text in [id.into(), format!("traceparent: 00-{id}-b7ad6b7169203331-01")] {
            assert_eq!(trace_id_in(&text), Some(0x0af7_6519_16cd_43dd_8448_eb21_1c80_319c));
        }
        for text in [&id[1..], &format!("+{}", &id[1..]), &format!("a-{id}"), "-"] {
            assert_eq!(trace_id_in(text), None, "{text}");
        }
    }
}
