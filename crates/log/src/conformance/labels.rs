//! Lists and searches by the labels of transactions.

use handfast_core::labels::{prefix, word};

use super::{
    Check, Fresh, append, labelled, open, reopen,
    transfers::{export, import},
};
use crate::{
    log::{Change, Log},
    node_log::NodeLog,
    sqlite::ListQuery,
    transfer::Gap,
};

pub(super) const CHECKS: &[Check] = &[labels_select_exactly, labels_follow_their_stream];

const ANN: (&str, &str) = ("customer", "ann");
const NORTH: (&str, &str) = ("shop", "north");

fn words(labels: &[(&str, &str)]) -> Vec<String> {
    labels.iter().map(|(name, text)| word(name, text)).collect()
}

fn run(name: &str, state: &'static str, labels: &[(&str, &str)]) -> Change {
    let label = format!("!{name} at:{name} {}", words(labels).join(" "));
    labelled(name, state, &label, state == "working")
}

/// The names on all pages, which must not depend on the size of a page.
fn listed(log: &dyn NodeLog, query: &ListQuery, labels: &[(&str, &str)]) -> Vec<String> {
    let [small, large] = [1, 10].map(|limit| {
        let mut query = ListQuery { limit, ..query.clone() };
        let mut names = Vec::new();
        loop {
            let page = log.reader().list_labelled(&query, &words(labels)).expect("list");
            assert!(page.lines.len() <= limit, "{query:?}");
            names.extend(page.lines.into_iter().map(|line| line.name));
            let Some(next) = page.next else { return names };
            assert!(query.before.is_none_or(|before| next < before), "no progress: {query:?}");
            query.before = Some(next);
        }
    });
    assert_eq!(small, large, "{query:?}");
    large
}

fn found(log: &dyn NodeLog, text: &str, limit: usize) -> Vec<String> {
    let lines = log.reader().find_labelled(&prefix(text), limit).expect("find");
    lines.into_iter().map(|line| line.name).collect()
}

fn labels_select_exactly(fresh: &mut Fresh<'_>) {
    let disk = fresh();
    let mut log = open(&*disk);
    let odd = ("customer", "a'n\"n% _=\0\\101 !#🛋");
    append(&mut log, [run("a", "done", &[ANN, NORTH]), run("b", "working", &[ANN, NORTH])]);
    append(&mut log, [run("c", "failed", &[ANN, ("payer", "ann")]), run("d", "done", &[odd])]);
    append(&mut log, [run("e", "working", &[odd]), run("f", "done", &[("customer", "anna")])]);
    append(&mut log, [run("g", "done", &[("customers", "ann"), NORTH])]);
    let all = ListQuery::default;
    assert_eq!(listed(&*log, &all(), &[]).len(), 7);
    assert_eq!(listed(&*log, &all(), &[ANN]), ["c", "b", "a"]);
    assert_eq!(listed(&*log, &all(), &[NORTH, ANN]), ["b", "a"]);
    assert_eq!(listed(&*log, &all(), &[odd]), ["e", "d"]);
    assert!(listed(&*log, &all(), &[("customer", "a%")]).is_empty());
    for (query, name) in [
        (ListQuery { open_only: true, ..all() }, "b"),
        (ListQuery { states: vec!["failed".into()], ..all() }, "c"),
        (ListQuery { label: Some("at:a".into()), ..all() }, "a"),
        (ListQuery { starts: Some("at:b".into()), ..all() }, "b"),
        (ListQuery { prefix: Some("c".into()), ..all() }, "c"),
    ] {
        assert_eq!(listed(&*log, &query, &[ANN]), [name], "{query:?}");
    }
    assert_eq!(found(&*log, "ann", 10), ["g", "c", "b", "a"]);
    assert_eq!(found(&*log, "ann", 2), ["g", "c"]);
    assert_eq!(found(&*log, odd.1, 10), ["e", "d"]);
    assert!(found(&*log, "an", 10).is_empty());
}

fn labels_follow_their_stream(fresh: &mut Fresh<'_>) {
    let check = |log: &dyn NodeLog, names: &[&str]| {
        assert_eq!(listed(log, &ListQuery::default(), &[ANN]), names);
        assert_eq!(found(log, "ann", 10), names);
    };
    let disk = fresh();
    let mut log = open(&*disk);
    append(&mut log, ["a", "b"].map(|name| run(name, "done", &[ANN])));
    append(&mut log, [run("c", "working", &[ANN])]);
    check(&*log, &["c", "b", "a"]);
    let oldest = append(&mut log, [run("c", "done", &[ANN])]);
    append(&mut log, [run("b", "working", &[ANN]), run("a", "done", &[ANN])]);
    let mut log = reopen(&*disk, log);
    check(&*log, &["a", "b", "c"]);
    assert_eq!(log.prune(oldest, 10).expect("prune"), 1);
    check(&*log, &["a", "b"]);
    let copy = fresh();
    import(&*copy, &export(&*log), Gap::None).expect("import");
    check(&*open(&*copy), &["a", "b"]);
}
