//! Writes the timeline's lines about the items of a branch with `for_each`. The log has a record
//! for each item, which would flood the timeline. So one line stands for all items of a branch with
//! the same result, such as "items 0 to 41". `timeline.rs` collects the items here while it reads
//! the records.

use std::collections::BTreeMap;

use handfast_core::transaction::{Index, ItemEnd, ItemIndex, Record};
use handfast_wire::{TimelineEntry, Transaction};

use super::{CallKind, Line, applied, bounded};

/// For each branch and result: the index of its line in the timeline, and the items.
#[derive(Default)]
pub(super) struct ItemLines(BTreeMap<(Index, ItemEnd), (usize, Vec<ItemIndex>)>);

impl ItemLines {
    /// Notes an item. Returns whether it is the first with this result, whose line is at `place`.
    pub(super) fn add(&mut self, result: (Index, ItemEnd), item: ItemIndex, place: usize) -> bool {
        let (_, items) = self.0.entry(result).or_insert((place, Vec::new()));
        items.push(item);
        items.len() == 1
    }

    /// Names the items in their lines.
    pub(super) fn write(self, timeline: &mut [TimelineEntry]) {
        for (place, mut items) in self.0.into_values().filter(|(_, items)| items.len() > 1) {
            items.sort_unstable();
            let ranges = items.chunk_by(|one, next| one + 1 == *next).map(|range| match range {
                [first, .., last] => format!("{first} to {last}"),
                only => only[0].to_string(),
            });
            timeline[place].detail =
                bounded(format!("items {}", Vec::from_iter(ranges).join(", ")));
        }
    }
}

pub(super) fn line_of_record(view: &Transaction, record: Record) -> Line {
    let name = |at: Index| view.branches.get(usize::from(at)).map(|branch| branch.name.clone());
    let Record::ItemEnded { branch, item, end, declared, .. } = record else {
        let Record::Listed { branch, items } = record else { unreachable!("it is about items") };
        return Line::of("listed", name(branch), format!("{} items", items.len()));
    };
    let what = match (end, applied(view, branch).1) {
        _ if declared.is_some() => "item declared",
        (ItemEnd::Done, _) => "items done",
        (ItemEnd::Refused, _) => "item refused",
        (ItemEnd::Applied, CallKind::Deliver) => "items delivered",
        (ItemEnd::Applied, CallKind::Confirm) => "items confirmed",
        (ItemEnd::Applied, CallKind::Cancel) => "items cancelled",
        (ItemEnd::Applied, _) => "items undone",
        _ => "items not done",
    };
    let reason = declared.map(|reason| format!(": {reason}")).unwrap_or_default();
    Line::of(what, name(branch), format!("item {item}{reason}"))
}
