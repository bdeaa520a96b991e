//! Labels, lasting failures, and restarts of aborted sagas.

use handfast_core::{
    labels,
    transaction::{CallFailure, Input, Record, Transaction},
};

use crate::{
    golden::World,
    outages::after,
    transaction::run,
    waits::{check_traces, input},
};

#[test]
fn traces_are_as_written() {
    check_traces("restarts", 6);
}

#[test]
fn any_text_of_a_label_is_one_word() {
    assert_eq!(labels::word("customer", "ann@example.test"), "!#ann@example.test=customer");
    assert_eq!(labels::word("n", "a b=5%!\n\u{df}"), "!#a%20b%3D5%25%21%0A\u{df}=n");
    for text in [" !stuck", "%20", "a=b", "\0\t\u{7f}", "O'Neil \u{1f600}%"] {
        let word = labels::word("name", text);
        assert!(!word[labels::MARK.len()..].contains([' ', '!', '\0']), "{word}");
        assert_eq!(labels::parse(&word), Some(("name".into(), text.into())));
    }
    assert!(!labels::word("n", "a=b").starts_with(&labels::prefix("a")));
    for word in ["shop", "!saga=order@1", "!#a", "!#%2=n", "!#%zz=n", "!#%FF=n"] {
        assert_eq!(labels::parse(word), None, "{word}");
    }
}

fn failures(world: &World<Transaction>) -> Vec<CallFailure> {
    world.saved.known.as_ref().unwrap().failures(&world.live)
}

#[test]
fn a_day_of_failures_does_not_fill_the_log() {
    let mut world = after("begin r1 A:step@x");
    let failed = input("A raises do KeyError");
    let mut recorded = 0;
    for count in 1..=86_400 {
        world.step(failed.clone());
        if let Some(Record::Failed { failure }) = world.records.last() {
            recorded = failure.count;
        }
        assert!(recorded * 5 > count * 4, "{recorded} of {count}");
    }
    assert_eq!(failures(&world)[0].count, 86_400);
    world.step(input("A does done"));
    world.crash();
    assert!(world.records.len() < 60, "{}", world.records.len());
    assert_eq!(serde_json::to_string(&world.records).unwrap().matches("KeyError").count(), 1);
    assert_eq!(failures(&world)[0].to_string(), "#0 do 86400 times, at 0: KeyError");
}

#[test]
fn further_failures_do_not_move_a_stuck_run_in_the_list() {
    let mut world = after("begin r1 A:step@x B:step@y; A does done; B does refused");
    world.step(input("A raises undo KeyError"));
    world.step(input("A answers broken"));
    assert!(world.saved.known.as_ref().unwrap().is_stuck());
    let records = world.records.len();
    world.step(input("A raises undo ValueError"));
    assert_eq!(world.records.len(), records);
    assert_eq!(failures(&world)[0].to_string(), "#0 undo 2 times, at 0: ValueError");
}

#[test]
fn a_failure_is_bounded_and_never_shows_an_older_text() {
    let mut world = after("begin r1 A:step@x; A raises do KeyError");
    let first = failures(&world).remove(0);
    let mut last_after = |id: &str, text: &str| {
        let failure = CallFailure { text: text.into(), worker: Some(text.into()), ..first.clone() };
        world.step(Input::Failed { run: run(id), failure: failure.into() });
        failures(&world).remove(0)
    };
    assert_eq!(last_after("1.2", "of another run"), first);
    let long = last_after("1.1", &"\u{20ac}".repeat(2_000));
    assert_eq!((long.text.len(), long.worker.unwrap().len()), (3_999, 255));
    assert_eq!(&*last_after("1.1", "").text, "the call failed without a message");
    for text in ["this", "that", "that"].repeat(20) {
        assert_eq!(&*last_after("1.1", text).text, text);
    }
}

#[test]
fn an_abort_counts_as_announced_unless_no_call_can_have_arrived() {
    let due = "; B goes 0 until 500; due B 1";
    for (rules, rest, is_announced) in [
        ("if", String::new(), false),
        ("on-abort", "; B answers unknown".into(), true),
        ("on-abort", "; B answers finished".into(), true),
        ("on-abort,if", "; B skips".into(), false),
        ("on-abort,in:500", "; B goes 0 until 500".into(), false),
        ("on-abort,in:500", format!("{due}; B answers unsent"), false),
        ("on-abort,in:500", format!("{due}; B answers unknown"), true),
        ("on-abort,in:500", format!("{due}; crash; B answers unsent"), true),
    ] {
        let story = format!("begin r1 saga A:step@x B:deliver@y B={rules}; A does refused{rest}");
        let World { saved, live, .. } = after(&story);
        assert_eq!(saved.known.unwrap().may_have_announced_abort(&live), is_announced, "{story}");
    }
}
