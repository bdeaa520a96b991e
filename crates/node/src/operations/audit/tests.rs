use handfast_events::{NodeStore, store::From};
use handfast_storage::Memory;

use super::*;

/// Appends so many commands at a time, and returns the position of the first one.
fn add(store: &dyn NodeStore, stream: &str, count: usize, at_ms: u64) -> Position {
    let entry = AuditEntry { by: "ops".into(), at_ms, ..AuditEntry::default() };
    let events = vec![event(stream, GIVEN, &entry); count];
    store.carry_out(Command::Append(Append { events, ..Append::default() }), at_ms).unwrap().first
}

fn page(store: &dyn NodeStore, filter: AuditFilter) -> AuditPage {
    list::page(store, &list::Wanted::new(filter, None).unwrap()).unwrap()
}

fn first(store: &dyn NodeStore, stream: &str) -> u64 {
    let visit = &mut |_: handfast_events::store::Recorded<'_>| std::ops::ControlFlow::Break(());
    store.read_stream(stream, From::Up(1), 0, visit).unwrap().first
}

#[test]
fn commands_go_by_age_alone_and_denials_by_number() {
    let storage = Memory::new().open();
    let store = storage.make_store(STORE).unwrap();
    for stream in [COMMANDS, DENIALS] {
        add(&*store, stream, 100, 1_000);
    }
    for stream in [COMMANDS, DENIALS].repeat(11) {
        add(&*store, stream, 1_000, 2_000);
    }
    let first_at = |stream, now_ms| {
        trim::trim(&*store, stream, 11_100, now_ms).unwrap();
        first(&*store, stream)
    };
    assert_eq!(first_at(DENIALS, 2_000), 11_101 - trim::NEWEST);
    assert_eq!(first_at(COMMANDS, 2_000), 1);
    assert_eq!(first_at(COMMANDS, trim::AGE_MS + 1_500), 101);
    assert_eq!(first_at(COMMANDS, 9 * trim::AGE_MS), 11_101 - trim::NEWEST);

    let nobody = AuditFilter { by: Some("nobody".into()), ..AuditFilter::default() };
    let short = page(&*store, nobody);
    assert!(short.entries.is_empty() && short.next.is_some(), "a page does bounded work");
}

#[test]
fn pages_have_each_entry_once_with_a_result_that_came_much_later() {
    let storage = Memory::new().open();
    let store = storage.make_store(STORE).unwrap();
    let early = add(&*store, COMMANDS, 1_000, 1_000);
    add(&*store, DENIALS, 200, 2_000);
    let done = Ending { result: AuditResult::Done, ..Ending::default() };
    let events = vec![Event { tags: vec![early.to_string()], ..event(COMMANDS, ENDED, &done) }];
    store.carry_out(Command::Append(Append { events, ..Append::default() }), 3_000).unwrap();

    let (mut all, mut after) = (Vec::new(), None);
    loop {
        let page = page(&*store, AuditFilter { limit: Some(600), after, ..AuditFilter::default() });
        all.extend(page.entries);
        let Some(next) = page.next else { break };
        after = Some(next);
    }
    assert!(all.iter().map(|entry| entry.id).eq((early..early + 1_200).rev()));
    let known = all.iter().filter(|entry| entry.result == AuditResult::Done);
    assert_eq!(Vec::from_iter(known.map(|entry| entry.id)), [early]);

    let since = AuditFilter { since_ms: Some(2_000), limit: Some(999), ..AuditFilter::default() };
    let since = page(&*store, since);
    assert_eq!((since.entries.len(), since.next), (200, None));
}
