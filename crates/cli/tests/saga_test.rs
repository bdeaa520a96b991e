//! `saga test`, with the files of the manual.

mod comparison;
mod escapes;
mod evidence;
mod failures;
mod pauses;

use serde_json::{Value, json};

use crate::run;

const REFERENCE: &str = include_str!("../../../docs/reference/lists-and-fallbacks.md");
const GUIDE: &str = include_str!("../../../docs/how-to/test-a-saga.md");
const INPUT: &str = r#"{"lines": [{"sku": "a", "count": 2}], "price": 7}"#;

fn block<'a>(page: &'a str, language: &str) -> &'a str {
    let (_, rest) = page.split_once(&format!("```{language}\n")).unwrap();
    rest.split_once("```").unwrap().0
}

/// The exit code, and all that was printed. `cases` is the file `CASES`.
fn test(saga: &str, cases: &str, flags: &[&str]) -> (i32, String) {
    let directory = tempfile::tempdir().unwrap();
    let [saga, cases] = [("order.yaml", saga), ("cases.yaml", cases)].map(|(name, text)| {
        std::fs::write(directory.path().join(name), text).unwrap();
        directory.path().join(name).to_str().unwrap().to_owned()
    });
    let flags = flags.iter().map(|flag| if *flag == "CASES" { &cases } else { *flag });
    let (code, out, err) = run(&Vec::from_iter(["saga", "test", &saga].into_iter().chain(flags)));
    (code, out + &err)
}

fn order(flags: &[&str]) -> (i32, String) {
    test(block(REFERENCE, "yaml"), "", flags)
}

#[test]
fn a_run_prints_its_calls_with_their_bodies() {
    let (code, out) =
        order(&["--input", INPUT, "--refuse", "card", "--signal", "approved", "--json"]);
    let report: Value = serde_json::from_str(&out).unwrap();
    let entries = report["entries"].as_array().unwrap().iter();
    let calls = entries.filter(|it| it["attempts"] != 0).map(|it| json!([it["call"], it["body"]]));
    let expected = json!([
        ["POST /reservations", { "sku": "a", "count": 2 }],
        ["POST /v1/charges", { "amount": 21, "reference": "test" }],
        ["POST /invoices", null],
        ["POST /shipments", null],
    ]);
    assert_eq!(
        (code, Value::from_iter(calls), &report["outcome"]),
        (0, expected, &json!("committed"))
    );
}

#[test]
fn flags_choose_what_happens() {
    let lacking = r#"{"lines": [{"sku": "a"}], "price": 7}"#;
    for (flags, code, words) in [
        (&["--input", lacking, "--refuse", "card"][..], 0, "without: lines.0.count"),
        (&["--signal", "approved@4d"], 0, "[wait_timeout]"),
        (&["--refuse", "stock.1"], 0, "DELETE /reservations/stock-0-id"),
        (&["--signal", "approved", "--lose", "ship"], 1, "ship needs an operator"),
        (&["--timeout", "card"], 1, "[step_timeout]"),
        (&["--refuse", "stock.9"], 1, "stock.9 was to fail, but is not reached"),
        (&["--respond", "stock.9=503"], 1, "stock.9 was to fail, but is not reached"),
        (&["--refuse", "crad"], 2, "did you mean `card`?"),
        (&["--signal", "aproved"], 2, "did you mean `approved`?"),
        (&["--output", "card"], 2, "write card=JSON"),
        (&["--input", r#"{"lines": 1, "price": 1}"#], 2, "is not a list"),
    ] {
        let (ended, out) = order(flags);
        assert!(ended == code && out.contains(words), "{flags:?}: {ended}\n{out}");
    }
}

#[test]
fn a_case_may_name_a_list_for_its_items_and_write_an_amount_with_decimals() {
    let saga = "name: s\nversion: 1\nbranches:\n\
        - {name: a, resource: r, kind: step, for_each: input.lines, \
           do: {call: POST /a, body: {sum: '{{item * 2}}'}}}\n\
        - {name: b, resource: r, kind: step, do: POST /b}";
    for (left, sum, code) in [("a", "3.00", 0), ("a.0", "3", 0), ("b", "3", 1), ("a", "3.01", 1)] {
        let cases = "cases: [{name: c, input: {lines: [1.5]}, refuse: [b], expect: {\
            outcome: aborted, not_undone: [LEFT], \
            calls: [{call: do a.0, body: {sum: SUM}}, do b]}}]";
        let cases = cases.replace("LEFT", left).replace("SUM", sum);
        let (ended, out) = test(saga, &cases, &["--cases", "CASES"]);
        assert_eq!(ended, code, "{left} {sum}\n{out}");
    }
}

#[test]
fn a_case_compares_all_digits_of_a_number() {
    let saga = "name: s\nversion: 1\nbranches:\n\
        - {name: a, resource: r, kind: step, do: {call: POST /a, body: ['{{double(input.n)}}']}}";
    for (sent, expected, code) in [
        ("10000000000000001", "1.0e16", 1),
        ("10000000000000000", "1.0e16", 0),
        ("1.000000000000000001", "1", 1),
        ("1.000000000000000001", "'1.000000000000000001'", 0),
    ] {
        let cases = "cases: [{name: c, input: {n: 'SENT'}, \
            expect: {outcome: committed, calls: [{call: do a, body: [EXPECTED]}]}}]";
        let cases = cases.replace("SENT", sent).replace("EXPECTED", expected);
        let (ended, out) = test(saga, &cases, &["--cases", "CASES"]);
        assert_eq!(ended, code, "{sent} {expected}\n{out}");
    }
}

#[test]
fn an_output_is_judged_as_a_node_judges_it() {
    let saga = "name: s\nversion: 1\ndefaults: {on_exhausted: abort}\nbranches:\n\
        - {name: card, resource: r, kind: step, do: POST /card, undo: DELETE /card, \
           responses: {done: ['!has(body.error)']}}\n\
        - {name: label, resource: r, kind: step, do: POST /label, undo: 'DELETE /{{label.id}}', \
           poll: {responses: {done: [body.state == 1], refused: [body.state == 2]}}}\n\
        - {name: mail, resource: r, kind: deliver, do: {call: POST /mail, body: '{{card.pdf}}'}}";
    let long = format!("card={}", json!({ "pdf": "x".repeat(96_000) }));
    for (output, outcome, words) in [
        (r#"card={"error": 1}"#, "aborted", "does not hold"),
        (r#"label={"id": 7, "state": 0}"#, "aborted", "DELETE /7"),
        (r#"label={"id": 7}"#, "committed", "POST /mail"),
        (r#"label={"id": 7, "state": 1}"#, "committed", "POST /mail"),
        (r#"label={"id": 7, "state": 2}"#, "aborted", "service_refused"),
        (&long, "aborted", "too long to be kept whole"),
    ] {
        let (_, out) = test(saga, "", &["--output", output, "--json"]);
        let report: Value = serde_json::from_str(&out).unwrap();
        assert!(report["outcome"] == outcome && out.contains(words), "{words}: {out}");
    }
    for (undo, outcome) in [(r#"card.undo={"error": 1}"#, "stuck"), ("card.undo={}", "aborted")] {
        let (_, out) = test(saga, "", &["--refuse", "label", "--output", undo, "--json"]);
        let report: Value = serde_json::from_str(&out).unwrap();
        assert_eq!(report["outcome"], outcome, "{out}");
    }
}

#[test]
fn an_output_that_a_call_after_the_commit_cannot_take_aborts_the_run() {
    let quote = "name: s\nversion: 1\ndefaults: {on_exhausted: abort}\nbranches:\n\
        - {name: q, resource: r, kind: step, do: POST /q, undo: 'DELETE /q/{{q.b}}'}\n";
    for later in [
        "- {name: d, resource: r, kind: deliver, do: 'POST /{{q.a + q.b}}'}",
        "- {name: d, resource: r, kind: deliver, do: POST /d, if: q.a == q.c}",
        "- {name: d, resource: events, kind: deliver, message: {to: s, type: t, data: '{{q.x}}'}}",
        "- {name: p, resource: r, kind: step, do: POST /p, no_return: true}\n\
         - {name: d, resource: r, kind: step, do: 'POST /{{q.a + q.b}}'}",
    ] {
        let output = r#"q={"a": "100", "b": "5", "c": "100.0"}"#;
        let (code, out) = test(&format!("{quote}{later}"), "", &["--output", output]);
        let is_undone = out.contains("DELETE /q/5") && out.contains("[caller_abort]");
        assert!(code == 0 && is_undone, "{later}: {code}\n{out}");
    }
}

#[test]
fn refusals_and_whole_responses_go_through_the_rules() {
    let saga = "name: s\nversion: 1\nbranches:\n\
        - {name: card, resource: r, kind: step, do: POST /card, \
           undo: 'DELETE /{{response(card).headers.etag}}', without_output: continue, \
           responses: {refused: [body.state == 'no'], retry: [body.state == 'later']}}\n\
        - {name: job, resource: r, kind: step, do: POST /job, undo: DELETE /job, \
           poll: {responses: {done: [200], refused: [body.state == 'failed']}}}";
    let tagged = r#"card={"status": 201, "headers": {"ETag": "e7"}, "body": {"state": "ok"}}"#;
    let long = format!("card={}", json!({ "state": "no", "text": "x".repeat(70_000) }));
    for (flags, code, words) in [
        (&["--refuse", "card"][..], 0, r#"refused {"state":"no"}"#),
        (&["--refuse", r#"card={"state": "later"}"#], 1, "[step_timeout]"),
        (&["--refuse", &long], 0, "is cut here"),
        (&["--output", r#"job={"state": "failed"}"#], 0, "aborted: job"),
        (&["--output", r#"job.poll={"state": "failed"}"#], 0, "aborted: job"),
        (&["--respond", tagged, "--refuse", "job"], 0, "DELETE /e7"),
        (&["--respond", "job=503", "--respond", "job.undo=404"], 1, "job needs an operator"),
        (&["--respond", "job=503", "--respond", "job.undo=[404, 204]"], 0, "; then done"),
        (&["--respond", "job=99"], 2, "from 200 to 599"),
        (&["--unmet", "job"], 2, "job has no `require`"),
        (&["--cases", "CASES"], 0, "1 passed"),
    ] {
        let cases = "cases: [{name: away, respond: {job: [503]}, \
                     expect: {outcome: aborted, reason: step_timeout}}]";
        let (ended, out) = test(saga, cases, flags);
        assert!(ended == code && out.contains(words), "{words}: {ended}\n{out}");
    }
}

#[test]
fn every_failure_finds_an_undo_that_lacks_its_output_and_a_step_without_undo() {
    let (saga, flags) = (block(REFERENCE, "yaml"), ["--every-failure"]);
    let (code, out) = test(saga, "", &flags);
    assert!(code == 0 && out.contains(" 0 with a flaw") && !out.contains("Not reached"), "{out}");
    let (code, out) =
        test(&saga.replace("{{ship.id}}\n    without_output: continue", "{{ship.id}}"), "", &flags);
    assert!(code == 1 && out.contains(block(GUIDE, "text")), "{out}");
    let undo = "    undo: DELETE /invoices/{{invoice.id}}\n    without_output: continue\n";
    let (code, out) = test(&saga.replace(undo, ""), "", &flags);
    let flaw = "FLAW  --refuse card --signal rejected\n  not undone: invoice\n";
    assert!(code == 1 && out.contains(flaw), "{out}");
}

#[test]
fn cases_fail_where_the_run_differs() {
    let (saga, cases) = (block(REFERENCE, "yaml"), block(GUIDE, "yaml"));
    for (old, new, code, words) in [
        ("", "", 0, "2 passed, 0 failed"),
        ("body: { sku: a }", "body: { sku: b }", 1, "the body of call 1"),
        ("        - POST /shipments\n", "", 1, "there is another call: `POST /shipments`"),
        ("after: 2d", "after: 4d", 1, "the reason is wait_timeout"),
        ("outcome: committed", "outcome: aborted", 1, "it is committed, and not aborted"),
        (", count: 2", "", 1, "it cannot begin"),
        ("expect:", "expects:", 2, "`cases[0].expects` is unknown"),
    ] {
        let (ended, out) = test(saga, &cases.replacen(old, new, 1), &["--cases", "CASES"]);
        assert!(ended == code && out.contains(words), "{new}: {ended}\n{out}");
    }
}

#[test]
fn statements_and_messages_are_played_too() {
    let pages = [
        (include_str!("../../../docs/reference/waiting.md"), "RETURNING price [1]"),
        (include_str!("../../../docs/reference/sagas.md"), "INSERT INTO trip"),
    ];
    let trip = r#"{"from": "2027-01-01", "to": "2027-01-02"}"#;
    for ((page, words), flags) in
        pages.into_iter().zip([["--signal", "payment"], ["--input", trip]])
    {
        let (code, out) = test(block(page, "yaml"), "", &flags);
        assert!(code == 0 && out.contains(words) && out.ends_with("committed\n"), "{out}");
    }
}
