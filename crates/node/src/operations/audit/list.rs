//! Reads the trail backwards, and joins each command with its result.

use std::{collections::HashMap, ops::ControlFlow};

use handfast_events::{
    NodeStore,
    query::{Filter, Item, Query},
    store::{Position, ReadError},
};
use handfast_node_base::problem::{Problem, codes};
use handfast_wire::{AuditEntry, AuditFilter, AuditPage, AuditResult};

use super::{ENDED, Ending, GIVEN, STREAMS};

const LIMIT_DEFAULT: u32 = 100;
const LIMIT_MAX: u32 = 1_000;
/// A page ends after so many reads of the store, or when it has read so many bytes.
const READS_MAX: usize = 20;
const BYTES_MAX: usize = 4 << 20;
/// Most events of one read.
const READ_MAX: usize = 500;

/// A filter that is checked.
pub(super) struct Wanted {
    filter: AuditFilter,
    /// The only token whose entries the caller may see.
    own: Option<String>,
    before: Position,
    limit: usize,
}

impl Wanted {
    pub(super) fn new(filter: AuditFilter, own: Option<String>) -> Result<Self, Problem> {
        let wrong = |why: String| Problem::new(&codes::BAD_QUERY, why);
        let limit = filter.limit.unwrap_or(LIMIT_DEFAULT);
        if !(1..=LIMIT_MAX).contains(&limit) {
            return Err(wrong(format!("`limit` must be 1 to {LIMIT_MAX}")));
        }
        let before = filter.after.as_deref().map_or(Ok(Position::MAX), str::parse);
        let before = before.map_err(|_| wrong("`after` must be the `next` of a page".into()))?;
        Ok(Self { filter, own, before, limit: limit as usize })
    }

    /// The conditions that do not depend on the result.
    fn may_want(&self, entry: &AuditEntry) -> bool {
        let AuditFilter { by, command, since_ms, until_ms, .. } = &self.filter;
        by.iter().chain(&self.own).all(|by| *by == entry.by)
            && command.as_ref().is_none_or(|part| entry.command.contains(part))
            && since_ms.is_none_or(|since_ms| entry.at_ms >= since_ms)
            && until_ms.is_none_or(|until_ms| entry.at_ms < until_ms)
    }

    fn wants(&self, entry: &AuditEntry) -> bool {
        // An error is not a name, and a match would confirm a guess of its hidden text.
        let arguments = entry.arguments.iter().filter(|(name, _)| name.as_str() != "filter.error");
        let mut names =
            arguments.map(|(_, value)| value).chain(&entry.taken).chain([&entry.target]);
        self.filter.result.is_none_or(|result| result == entry.result)
            && self.filter.target.as_ref().is_none_or(|target| names.any(|name| name == target))
    }
}

/// One page. Blocks.
pub(super) fn page(store: &dyn NodeStore, wanted: &Wanted) -> Result<AuditPage, ReadError> {
    let filter = Filter { prefix: STREAMS.into(), ..Filter::default() };
    let mut before = wanted.before.min(store.last_position() + 1);
    // Going backwards, a result comes before its command.
    let mut endings = HashMap::<Position, Ending>::new();
    let (mut entries, mut bytes, mut is_over) = (Vec::new(), 0, false);
    for _ in 0..READS_MAX {
        let mut commands = Vec::new();
        let reached = store.read_backwards((0, before), &filter, READ_MAX, &mut |event| {
            bytes += event.data.len();
            is_over = wanted.filter.since_ms.is_some_and(|since_ms| event.at_ms < since_ms);
            if event.event_type == GIVEN {
                let entry = serde_json::from_slice(event.data).ok();
                commands.extend(entry.map(|entry| AuditEntry { id: event.position, ..entry }));
            } else if let Some(id) = event.tags.first().and_then(|id| id.parse().ok()) {
                endings.extend(serde_json::from_slice(event.data).ok().map(|end| (id, end)));
            }
            match is_over || bytes > BYTES_MAX {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        })?;
        for entry in commands.into_iter().filter(|entry| wanted.may_want(entry)) {
            let (id, ending) = (entry.id, endings.remove(&entry.id));
            let entry = ended(store, entry, ending)?;
            if wanted.wants(&entry) {
                if entries.len() == wanted.limit {
                    return Ok(AuditPage { entries, next: Some((id + 1).to_string()) });
                }
                entries.push(entry);
            }
        }
        is_over |= reached == before;
        before = reached;
        if is_over || bytes > BYTES_MAX {
            break;
        }
    }
    Ok(AuditPage { entries, next: (!is_over).then(|| before.to_string()) })
}

/// The entry with its result, which is looked up if the page has not passed it.
fn ended(
    store: &dyn NodeStore,
    entry: AuditEntry,
    mut ending: Option<Ending>,
) -> Result<AuditEntry, ReadError> {
    let item = Item { types: vec![ENDED.into()], tags: vec![entry.id.to_string()] };
    let filter = Filter { prefix: STREAMS.into(), query: Query { items: vec![item] } };
    let mut after = entry.id;
    while ending.is_none() && entry.result == AuditResult::Unknown {
        let reached = store.read(after, &filter, 1, &mut |event| {
            ending = serde_json::from_slice(event.data).ok();
            ControlFlow::Break(())
        })?;
        if std::mem::replace(&mut after, reached) == reached {
            break;
        }
    }
    Ok(match ending {
        Some(ending) => ending.of(entry),
        None => entry,
    })
}
