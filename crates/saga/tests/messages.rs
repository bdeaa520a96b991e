//! Messages to brokers, and commands.

use handfast_saga::{graph, lint, validate};
use handfast_wire::FindingLevel;

use super::{codes, saga};

const PAY: &str = "{name: pay, resource: bus, kind: step, \
                   do: {message: {type: Pay, to: payments}}, \
                   undo: {message: {type: Refund, to: payments}}}";

#[test]
fn a_command_is_checked_and_drawn() {
    let told = "{name: told, resource: bus, kind: deliver, \
                message: {type: Paid, to: 'paid-{{pay.region}}'}}";
    let definition = saga(&[PAY, told]);
    assert_eq!(lint(&definition), []);
    let picture = graph(&definition).unwrap();
    for words in ["Pay → payments", "undo: Refund → payments", "reply within 30 s", "Paid → paid-"]
    {
        assert!(picture.contains(words), "{words}: {picture}");
    }
}

#[test]
fn wrong_messages_are_errors() {
    for (code, fields) in [
        ("bad_branch", "kind: step, do: {message: {type: T}}"),
        ("bad_branch", "kind: step, do: {message: {type: T, to: t}, body: 1}"),
        ("bad_branch", "kind: step, do: {message: {type: T, to: t}}, undo: DELETE /a"),
        ("bad_branch", "kind: deliver, do: {message: {type: T, to: t}}"),
        ("bad_branch", "kind: deliver, message: {type: T, to: t, path: /a}"),
        ("unknown_name", "kind: deliver, message: {type: T, to: '{{a.b}}'}"),
        ("unknown_name", "kind: deliver, message: {type: T, correlationid: '{{a.b}}'}"),
        ("used_too_early", "kind: step, do: {message: {type: T, to: t, data: '{{b.id}}'}}"),
    ] {
        let errors = validate(&saga(&[&format!("{{name: b, resource: bus, {fields}}}")]));
        assert_eq!(codes(&errors, FindingLevel::Error), [(code, "b")], "{fields}");
    }
}

#[test]
fn a_command_counts_as_a_wait() {
    let mut definition = saga(&[PAY]);
    definition.locks.push("stock".into());
    let unsaid = lint(&definition);
    definition.branches[0].reply_within_ms = Some(30_000);
    assert!(!unsaid.is_empty());
    assert_eq!(unsaid, lint(&definition));
}
