//! Waits, statements of steps, conditions and the point of no return: read, checked and begun.

use handfast_saga::{Order, Schema, begin, foresee, parse, template, validate};
use handfast_wire::{Branch, Call, SagaDefinition};
use serde_json::json;

use crate::{saga, waits::example};

const A: &str = "{name: a, resource: r, kind: step, do: POST /a}";

/// The only error of a definition, as one line.
fn error(definition: &SagaDefinition) -> String {
    let found = validate(definition);
    let [only] = &found[..] else { panic!("{found:#?}") };
    format!("{} {}: {} {}", only.code, only.branch.as_ref().unwrap(), only.message, only.better)
}

fn refuses(cases: &[(&str, &str, &str)], before: &[&str]) {
    for (rest, code, said) in cases {
        let branch = format!("{{name: b, {rest}}}");
        let line = error(&saga(&[before, &[&branch]].concat()));
        assert!(line.starts_with(&format!("{code} b: ")) && line.contains(said), "{rest}: {line}");
    }
}

#[test]
fn a_wait_is_written_as_it_was_read_and_other_branches_as_before() {
    let wait = r#"{"name":"w","kind":"wait","if":"a.n > 1","signal":"go","within_ms":5}"#;
    let built = Branch::wait("w").only_if("a.n > 1").signal("go");
    let built = built.within(std::time::Duration::from_micros(4001));
    assert_eq!(parse::<Branch>(wait).unwrap(), built);
    assert_eq!(serde_json::to_string(&built).unwrap(), wait);
    let step = Branch::step("s", "r", Call::post("/a")).undo("DELETE /a").absent_is_undone();
    assert_eq!(
        serde_json::to_string(&step).unwrap(),
        r#"{"name":"s","resource":"r","kind":"step","do":{"call":"POST /a"},"#.to_owned()
            + r#""undo":{"call":"DELETE /a"},"absent_is_undone":true}"#
    );
    let sql = Branch::step("s", "db", Call::sql("DELETE", vec![])).expect_rows(1);
    let sql = serde_json::to_value(sql.require(("true", "why"))).unwrap();
    assert_eq!(sql["do"], json!({ "sql": [["DELETE", [], { "rows": 1 }]] }));
    assert_eq!(sql["require"], json!({ "that": "true", "reason": "why" }));
}

#[test]
fn yaml_is_read_as_people_write_it() {
    let text = "name: w\nkind: wait\nif: true\nrequire: false\nsignal: 2024\n\
                until: 2030-01-31T09:00:00+01:00\non_timeout: continue\n";
    let built = Branch::wait("w").only_if("true").require("false").signal("2024");
    assert_eq!(parse(text), Ok(built.until("2030-01-31T09:00:00+01:00").continue_on_timeout()));
    for (text, said) in [
        ("{name: s, kind: step, do: POST /a}", "lacks `resource`"),
        ("{name: s, resource: r, kind: step, do: {body: 1}}", "lacks `call`"),
        ("{name: w, kind: wait, dealy_ms: 1}", "did you mean `delay_ms`?"),
        ("{name: w, kind: wait, timeout_ms: 1}", "did you mean `within_ms`?"),
        ("{name: w, kind: wait, singal: go}", "did you mean `signal`?"),
        ("{name: s, resource: r, do: {query: x}}", "or only `sql`"),
        ("{name: w, kind: wait, if: null}", "null is no value"),
        ("{name: w, kind: wait, on_timeout: skip}", "`abort` or `continue`"),
        ("{name: w, kind: wait, delay_ms: 30m}", "a whole number"),
        ("name: w\nkind: wait\nuntil: {{input.at}}\n", "needs quotes"),
        ("name: w\nkind: wait\nif: !has(input.a) && input.b\n", "needs quotes"),
        ("name: w\nkind: wait\nif: !input.a\n", "needs quotes"),
        ("name: w\nkind: wait\nif: ! input.a\n", "needs quotes"),
        ("name: w\nkind: wait\nrequire: !input.a || input.b\n", "needs quotes"),
        ("{name: w, kind: wait, require: {that: ! input.a}}", "needs quotes"),
        ("name: w\nkind: wait\nif: input.a ? true : false\n", "needs quotes"),
    ] {
        let read = parse::<Branch>(text);
        assert!(read.as_ref().is_err_and(|error| error.why.contains(said)), "{text}: {read:?}");
    }
}

#[test]
fn a_wait_waits_for_one_thing_and_does_nothing() {
    let cases = [
        ("kind: wait", "bad_wait", "waits for nothing"),
        ("kind: wait, delay_ms: 1, resource: r", "bad_wait", "no `resource`"),
        ("kind: wait, delay_ms: 1, undo: GET /", "bad_wait", "`undo` goes with `signal`"),
        ("kind: wait, delay_ms: 1, signal: s", "bad_wait", "is `within`"),
        ("kind: wait, within_ms: 1", "bad_wait", "goes with `signal`"),
        ("kind: wait, signal: 'a b'", "bad_wait", "cannot be called"),
        ("kind: wait, signal: go", "bad_wait", "w waits for the signal \"go\", too"),
        ("kind: wait, signal: s, on_timeout: continue", "bad_wait", "no timeout"),
        ("kind: wait, signal: s, within_ms: 1, until: '{{a.t}}'", "bad_wait", "two timeouts"),
        ("kind: wait, delay_ms: 1, until: '{{a.t}}'", "bad_wait", "both"),
        ("kind: wait, signal: s, within_ms: 0", "bad_time", "`within` is 0; it must be longer"),
        ("kind: wait, delay_ms: 31622400001", "bad_time", "is 366d1ms; the limit is 366d"),
        ("kind: wait, until: 2030-01-31T09:00:00", "bad_time", "no zone"),
        ("kind: wait, until: '{{a.t'", "bad_template", "`until`"),
        ("kind: wait, until: '{{c.t}}'", "unknown_name", "`until`"),
        ("kind: step, resource: r, do: GET /, delay_ms: 1", "bad_wait", "`kind: wait`"),
        ("kind: deliver, resource: r, do: GET /, signal: s", "bad_wait", "only waits"),
        ("kind: deliver, resource: r, do: GET /, reply_within_ms: 1", "bad_wait", "only a step"),
    ];
    refuses(&cases, &[A, "{name: w, kind: wait, signal: go}"]);
}

#[test]
fn statements_go_into_do_and_undo_alone() {
    let cases = [
        ("do: {sql: []}", "bad_branch", "no statement"),
        ("do: {sql: [[x]], call: GET /}", "bad_branch", "both"),
        ("do: {sql: [[x]]}, undo: GET /", "bad_branch", "only one of"),
        ("do: {sql: [[x]]}, reply_within_ms: 1", "bad_wait", "at a service"),
        ("try: {sql: [[x]]}", "bad_branch", "cannot have `sql`"),
        ("do: {sql: [['x {{input.a}}']]}", "bad_template", "`do`"),
        ("do: {sql: [[x, ['{{b.id}}']]]}", "used_too_early", "its own output"),
        ("do: {sql: [[x]]}, undo: {sql: [[x, [{output: c.id}]]]}", "unknown_name", "`undo`"),
        ("do: 'GET /{{u.id}}'", "no_output", "`RETURNING`"),
    ];
    let update = "{name: u, resource: r, kind: step, do: {sql: [[update t set a = 1]]}}";
    for (rest, code, said) in cases {
        refuses(&[(&format!("kind: step, resource: r, {rest}"), code, said)], &[update]);
    }
    let rows = "{name: p, resource: r, sql: [[update t set a = 1 returning a]]}";
    let told = "{name: d, resource: r, kind: deliver, do: {sql: [[x, ['{{p.a}}']]]}}";
    assert_eq!(validate(&saga(&[rows, told])), []);
}

#[test]
fn a_condition_names_only_what_is_there_by_then() {
    let cases = [
        ("kind: wait, require: 'a.n >'", "bad_expression", "column 6"),
        ("kind: wait, require: 1 < inptu.n", "unknown_name", "column 5: no branch"),
        ("kind: wait, require: inptu.n > 1", "unknown_name", "Did you mean `input`?"),
        ("kind: wait, require: amount > 1", "unknown_name", "is `input.amount`"),
        ("kind: wait, require: book-hotel.n > 1", "unknown_name", "`outputs[\"book-hotel\"]`"),
        ("kind: wait, require: book-hotel.ok", "bad_expression", "`outputs["),
        ("kind: wait, require: a.ok, after: []", "used_too_early", "`after`"),
        ("kind: wait, signal: s, require: b.ok", "used_too_early", "its own output"),
        ("kind: wait, require: nap.ok", "no_output", "no signal"),
        ("kind: deliver, resource: r, do: GET /, require: a.ok", "bad_branch", "with `if`"),
    ];
    let hotel = "{name: book-hotel, resource: r, kind: step, do: GET /}";
    refuses(&cases, &[A, hotel, "{name: nap, kind: wait, delay_ms: 1}"]);

    let with = |test: &str| {
        let closed = |fields| json!({ "additionalProperties": false, "properties": fields });
        let items = json!({ "type": "array", "items": closed(json!({ "count": {} })) });
        let input = Some(closed(json!({ "amount": { "type": "number" }, "items": items })));
        SagaDefinition { input, ..saga(&[&format!("{{name: b, kind: wait, require: '{test}'}}")]) }
    };
    assert_eq!(validate(&with("input.amount > input.items[0].count")), []);
    assert!(error(&with("has(input.amuont)")).ends_with("Did you mean `amount`?"));
    assert!(error(&with("input.items[0].cuont > 1")).ends_with("Did you mean `count`?"));
    assert!(error(&with("input.amount.net > 1")).contains("allows no \"net\""));
}

#[test]
fn the_input_alone_can_skip_a_branch_or_refuse_a_run() {
    for (test, expected) in [
        ("input.n > 1", Ok(true)),
        ("a.ok && has(input.x)", Ok(false)),
        ("a.ok && input.x > 1", Ok(true)),
        ("input.x > 1 && a.ok", Ok(true)),
        ("a.n > input.x", Err("missing_input")),
        ("input.n == '2'", Err("bad_expression")),
    ] {
        let foreseen = foresee(&Branch::wait("w").only_if(test), r#"{"n": 2}"#);
        assert_eq!(foreseen.map_err(|fault| fault.code), expected, "{test}");
    }
    let required = Branch::wait("w").require("input.x > 1");
    assert_eq!(foresee(&required, "").unwrap_err().code, "missing_input");
    assert_eq!(foresee(&required, r#"{"x": 0}"#), Ok(true));
    assert_eq!(foresee(&required.only_if("a.ok"), ""), Ok(true));

    let definition = saga(&["{name: d, resource: r, kind: deliver, do: GET /, \
                             if: has(input.k), order_key: '{{input.k}}'}"]);
    assert!(begin(&definition, &Schema::compile_stored(&definition).unwrap(), None, None).is_ok());
}

#[test]
fn every_step_is_before_or_after_the_point_of_no_return() {
    let step = |rest: &str| format!("{{resource: r, kind: step, do: GET /, {rest}}}");
    let point = step("name: p, no_return: true, after: []");
    let definition = saga(&[A, &point, &step("name: later"), &step("name: free, after: []")]);
    let order = Order::of(&definition.branches).unwrap();
    assert_eq!(order.sequence(), [0, 3, 1, 2]);
    assert_eq!(order.before(2).collect::<Vec<_>>(), [0, 1, 3]);
    let cases = [
        ("kind: step, resource: r, do: GET /, no_return: true", "bad_no_return", "already"),
        (
            "kind: step, resource: r, do: GET /, undo: GET /, no_return: true",
            "bad_no_return",
            "undo",
        ),
        ("kind: wait, delay_ms: 1, no_return: true", "bad_no_return", "only a step"),
        ("resource: r, sql: [[x]]", "bad_no_return", "Make it a step"),
    ];
    refuses(&cases, &[&point]);
}

#[test]
fn a_run_has_the_parameters_and_names_of_its_definition() {
    let definition = example();
    let input = json!({ "item": 4 });
    let run = begin(&definition, &Schema::compile_stored(&definition).unwrap(), None, Some(input))
        .unwrap();
    let names = |at: usize| -> Vec<String> {
        let uses = template::uses(&run.branches[at]).unwrap();
        uses.iter().map(|used| format!("{} {}", used.field, used.name)).collect()
    };
    assert_eq!(names(0), ["do input.item", "undo input.item"]);
    assert_eq!(names(1), ["if reserve.price"]);
    assert_eq!(run.branches[1..], definition.branches[1..]);
}
