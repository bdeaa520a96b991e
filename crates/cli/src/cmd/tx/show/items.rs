//! The items of branches with `for_each`.

use handfast_client::wire::{BranchKind, BranchView, FailedItem, ItemsView, Transaction};

use super::shortened;
use crate::output::table;

/// The sums of each list, and a table of the items that are in trouble.
pub fn lines(t: &Transaction) -> String {
    let lists = || t.branches.iter().filter_map(|b| Some((b, b.items.as_ref()?)));
    let sums = lists().map(|(b, items)| format!("  {}: {}\n", b.name, sum(t, b, items)));
    let mut text: String = sums.collect();
    if text.is_empty() {
        return text;
    }
    let rows = lists().flat_map(|(b, items)| items.failures.iter().map(move |it| row(t, b, it)));
    let rows = Vec::from_iter(rows);
    if !rows.is_empty() {
        text += "\n";
        text += &table(
            &["ITEM", "ID THERE", "STATE", "TRIES", "VALUE", "OUTPUT", "LAST ANSWER"],
            &rows,
        );
    }
    format!("\nItems:\n{text}")
}

fn sum(t: &Transaction, b: &BranchView, items: &ItemsView) -> String {
    let (done, applied) = match (b.kind, t.reason.is_some()) {
        (BranchKind::Deliver, _) => ("done", "delivered"),
        (BranchKind::Step, _) => ("done", "undone"),
        (BranchKind::Prepare, false) => ("reserved", "confirmed"),
        (BranchKind::Prepare, true) => ("reserved", "cancelled"),
    };
    let counts = [
        (items.done, done),
        (items.applied, applied),
        (items.not_done, "not done"),
        (items.failed, "listed below"),
    ];
    let counts = counts.iter().filter(|(count, _)| *count > 0);
    counts.fold(format!("{} in all", items.count), |text, (count, what)| {
        format!("{text}, {count} {what}")
    })
}

fn row(t: &Transaction, b: &BranchView, item: &FailedItem) -> Vec<String> {
    let json = |json: &handfast_client::wire::RawJson| match json.is_null() {
        true => "-".into(),
        false => shortened(json.text().into()),
    };
    let reason = t.reason.as_ref().filter(|reason| reason.branch.as_ref() == Some(&b.name));
    let refusal = || reason.map_or("refused".into(), |reason| reason.message.clone());
    vec![
        format!("{}.{}", b.name, item.index),
        item.id.clone(),
        match item {
            FailedItem { refused: true, .. } => "refused",
            FailedItem { stuck: true, .. } => "STUCK",
            _ => "retrying",
        }
        .into(),
        if item.attempts == 0 { "-".into() } else { item.attempts.to_string() },
        json(&item.item),
        json(&item.output),
        item.last_answer.clone().unwrap_or_else(refusal),
    ]
}
