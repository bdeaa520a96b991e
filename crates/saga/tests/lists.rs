//! Lists, fallbacks and several signals: what lint says about them, and how they are drawn.

use handfast_saga::{Expression, graph, lint, parse};
use handfast_wire::{FindingLevel, SagaDefinition};

use crate::{codes, saga};

const EACH: &str = "for_each: '[1, 2]'";

fn step(name: &str, rest: &str) -> String {
    format!("{{name: {name}, resource: r, kind: step, do: POST /a, undo: DELETE /a, {rest}}}")
}

fn wait(name: &str, rest: &str) -> String {
    format!("{{name: {name}, kind: wait, within: 1s, {rest}}}")
}

fn of(branches: &[String]) -> SagaDefinition {
    saga(&Vec::from_iter(branches.iter().map(String::as_str)))
}

#[test]
fn fields_that_cannot_work_together_are_errors() {
    let each = |rest: &str| step("a", &format!("{EACH}, {rest}"));
    let first = wait("v", "signal: go, on_timeout: continue");
    let sql = "{name: a, resource: r, kind: step, do: {sql: [[SELECT 1]]}, at_once: 2, ";
    for (branches, code, words) in [
        (vec![step("a", "at_once: 2")], "bad_list", "goes with `for_each`"),
        (vec![step("a", "for_each: '3'")], "bad_list", "not a list"),
        (vec![each("at_once: 65")], "bad_list", "1 to 64"),
        (vec![each("on_refusal: continue")], "bad_list", "does not go with"),
        (vec![each("reply_within: 1s")], "bad_list", "a later reply"),
        (vec![format!("{sql}{EACH}}}")], "bad_list", "one after the other"),
        (vec![each("if: item > 1")], "unknown_name", "only in calls"),
        (vec![step("a", "for_each: '{{input.a}}'")], "bad_expression", "no braces"),
        (vec![each(""), step("item", "")], "bad_name", "needs the name"),
        (vec![each(""), step("b", "if: response(a).status > 0")], "no_output", "has items"),
        (vec![step("a", ""), step("b", "if: refused(a)")], "bad_expression", "aborts the run"),
        (vec![step("a", "if: refusal(a).status")], "bad_expression", "a refusal has"),
        (vec![step("a", "when: aborted")], "bad_branch", "only deliveries"),
        (vec![wait("w", "signals: []")], "bad_wait", "1 to 16"),
        (vec![wait("w", "signals: [a, a]")], "bad_wait", "twice"),
        (vec![wait("w", "signal: a, accept: w.ok")], "bad_expression", "it can read"),
        (vec![first.clone(), wait("w", "signal: go, after: []")], "bad_wait", "come after"),
        (vec![first, wait("w", "signal: go, accept: data.ok")], "bad_wait", "same `accept`"),
    ] {
        let found = lint(&of(&branches));
        let said = format!("{}; {}", found[0].message, found[0].better);
        assert!(found[0].code == code && said.contains(words), "{branches:?}: {found:?}");
    }
}

#[test]
fn a_refusal_that_nothing_handles_and_items_without_undo_are_warned_of() {
    let card = step("card", "on_refusal: continue");
    let mails =
        format!("{{name: a, resource: r, kind: step, do: POST /a, compensation: none, {EACH}}}");
    for (branches, expected) in [
        (vec![card.clone()], vec![("refusal_unhandled", "card")]),
        (vec![card, step("b", "if: refused(card)")], vec![]),
        (vec![mails], vec![("no_undo", "a")]),
    ] {
        assert_eq!(codes(&lint(&of(&branches)), FindingLevel::Warning), expected);
    }
}

#[test]
fn a_refusal_is_a_value() {
    let declined = Expression::compile("refused(card) && refusal(card).body.code == 51").unwrap();
    let with = |refusal| declined.evaluate("", &[("card", "null"), ("refusal(card)", refusal)]);
    assert_eq!((with(r#"{"body": {"code": 51}}"#), with("null")), (Ok(true), Ok(false)));
}

#[test]
fn the_drawing_of_the_example_has_its_rules() {
    let page = include_str!("../../../docs/reference/lists-and-fallbacks.md");
    let yaml = page.split("```yaml\n").nth(1).unwrap().split("```").next().unwrap();
    let svg = graph(&parse(yaml).unwrap()).unwrap();
    for words in ["for each of input.lines", "goes on if refused", "when aborted", "or rejected"] {
        assert!(svg.contains(words), "{words}");
    }
}
