//! The warning of a lost update.

use handfast_saga::lint;
use handfast_wire::{FindingLevel, SagaDefinition, SagaFinding};
use serde_json::{Value, json};

use crate::{Random, codes, saga};

fn step(name: &str, act: Value) -> String {
    json!({"name": name, "resource": "db", "kind": "step", "do": act, "compensation": "easy"})
        .to_string()
}

fn read() -> String {
    step("read", json!({"sql": [["SELECT id, free, free - 3 AS rest, stamp, price FROM item"]]}))
}

/// A step whose parameters are these columns of `read`.
fn write(text: &str, columns: &str) -> String {
    let params = Vec::from_iter(columns.split(' ').map(|it| format!("{{{{read.{it}}}}}")));
    step("write", json!({"sql": [[text, params, {"rows": 1}]]}))
}

fn lost_in(definition: &SagaDefinition) -> Option<SagaFinding> {
    let findings = lint(definition);
    codes(&findings, FindingLevel::Warning);
    findings.into_iter().find(|finding| finding.code == "lost_update")
}

fn is_lost(branches: &[&str]) -> bool {
    lost_in(&saga(branches)).is_some()
}

const LOST: &str = "UPDATE item SET free = $1 - 3";

#[test]
fn a_value_that_is_written_back_is_found() {
    for (text, columns) in [
        (LOST, "free"),
        ("update shop.\"item\" i set price = 1, \"free\" = $2 where id = $1", "id rest"),
        ("UPDATE `item` SET note = 'a, b?', free = least(?, 9) WHERE id = ?", "free id"),
        ("UPDATE item SET free = $1 /* free */ WHERE free >= 3 -- AND version = 1", "rest"),
        ("UPDATE item SET free = $1, version = version + 1 RETURNING version", "rest"),
    ] {
        let found = lost_in(&saga(&[&read(), &write(text, columns)])).expect(text);
        assert_eq!(found.branch.as_deref(), Some("write"));
        assert!(found.message.starts_with("it overwrites item.free with what read"), "{found:?}");
    }
    let sql = json!([[LOST, [{"output": "read.free"}]]]);
    assert!(is_lost(&[&read(), &json!({"name": "p", "resource": "db", "sql": sql}).to_string()]));
    let undone = json!({"name": "take", "resource": "db", "kind": "step",
        "do": {"sql": [["UPDATE item SET free = free - 3"]]}, "undo": {"sql": sql}});
    assert!(is_lost(&[&read(), &undone.to_string()]));
}

#[test]
fn other_writes_and_comparisons_are_no_lost_updates() {
    for (text, columns) in [
        ("UPDATE item SET free = free - $1", "free"),
        ("UPDATE item SET free = 0 WHERE id = $1", "id"),
        ("UPDATE item SET old_price = $1", "price"),
        ("UPDATE item SET price = $1", "rest"),
        ("UPDATE cart SET price = $1", "price"),
        ("INSERT INTO item (free) VALUES ($1)", "free"),
        ("UPDATE item SET free = $1 - 3 WHERE free = $1", "free"),
        ("UPDATE item SET free = ? WHERE stamp = ?", "rest stamp"),
        ("UPDATE item SET free = $1 WHERE row_version = 7", "rest"),
        ("UPDATE item SET free = $1, owner = NULL WHERE owner = 'me'", "rest"),
    ] {
        assert!(!is_lost(&[&read(), &write(text, columns)]), "{text}");
    }
}

#[test]
fn a_comparison_protects_only_if_its_result_counts() {
    let text = "UPDATE item SET free = $1 - 3 WHERE id = 1 AND free = $1 RETURNING id";
    let write = step("write", json!({"sql": [[text, ["{{read.free}}"]]]}));
    assert!(lost_in(&saga(&[&read(), &write])).expect(text).better.contains("`rows: 1`"));
    let check = json!({"name": "c", "kind": "wait", "require": "has(write.id)"}).to_string();
    assert!(!is_lost(&[&read(), &write, &check]));
}

#[test]
fn locks_and_second_reads_protect() {
    let (read, write) = (read(), write(LOST, "free"));
    let locked = SagaDefinition { locks: vec!["item".into()], ..saga(&[&read, &write]) };
    assert_eq!(lost_in(&locked), None);
    for text in ["UPDATE item SET busy = true WHERE NOT busy", "INSERT INTO item_lock VALUES (1)"] {
        let lock = step("lock", json!({"sql": [[text, [], {"rows": 1}]]}));
        assert!(!is_lost(&[&lock, &read, &write]), "{text}");
        assert!(is_lost(&[&read, &lock, &write]), "too late: {text}");
    }
    let again = step("again", json!({"sql": [["SELECT free FROM item"]]}));
    let check = |what: &str| json!({"name": "c", "kind": "wait", "require": what}).to_string();
    assert!(!is_lost(&[&read, &again, &check("double(again.free) == double(read.free)"), &write]));
    assert!(is_lost(&[&read, &again, &check("read.free >= 3"), &write]));
}

#[test]
fn a_put_of_what_was_got_needs_a_precondition() {
    let get = step("get", json!("GET /items/7"));
    let is_lost = |call: &str, headers: Value, body: Value| {
        is_lost(&[&get, &step("put", json!({"call": call, "headers": headers, "body": body}))])
    };
    let body = || json!({"tags": "{{get.tags}}", "state": "sold"});
    assert!(is_lost("PUT /items/7", json!({}), body()));
    assert!(!is_lost("PUT /items/7", json!({"If-Match": "{{get.tag}}"}), body()));
    assert!(!is_lost("PUT /items/7", json!({}), json!(["{{get.tags}}", "{{get.version}}"])));
    assert!(!is_lost("PUT /carts/7", json!({}), body()));
    assert!(!is_lost("POST /items/7", json!({}), body()));
}

/// Whatever a statement is made of, only one with a parameter can write a value back.
#[test]
fn any_text_is_read() {
    let parts = "set|=|,|(|)|'|\"|/*|--|$|$0|$9|$1|?|é|free|item|.|where|returning|as|only| ";
    let (parts, mut random) = (Vec::from_iter(parts.split('|')), Random(38));
    for _ in 0..500 {
        let start = random.pick(&["update ", "update item set ", "update item set free = "]);
        let rest = Vec::from_iter((0..random.below(8)).map(|_| random.pick(&parts)));
        let text = format!("{start}{}", rest.join(" "));
        let is_lost = is_lost(&[&read(), &write(&text, "free")]);
        assert!(!is_lost || text.contains("$1") || text.contains('?'), "{text}");
    }
}
