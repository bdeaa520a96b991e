//! The flaws that `--every-failure` finds, its work, and the inputs that it makes up.

use handfast_node::saga_test::{DetailedScenario, FailureReport, RunEnd, SagaTest, Scenario};
use serde_json::{Value, json};

use super::{block, test};

const TRAVEL: &str = include_str!("../../../../docs/reference/sagas.md");

fn saga_test(yaml: &str) -> SagaTest {
    SagaTest::new(handfast_saga::parse(yaml).unwrap(), 1_800_000_000_000).unwrap()
}

fn every_failure(yaml: &str) -> FailureReport {
    saga_test(yaml).every_failure(&Scenario::default()).unwrap()
}

/// A definition with these branches, in which words in capitals stand for fields.
fn saga(branches: &str) -> String {
    let fields = [
        ("STEP", "resource: r, kind: step, do: POST /a"),
        ("UNDO", "undo: POST /u"),
        ("POLL", "poll: {responses: {done: [body.state == 'ok'], refused: [body.state == 'no']}}"),
        ("MAIL", "name: mail, DELIVERY, when: aborted"),
        ("DELIVERY", "resource: r, kind: deliver"),
        ("READS_BODY", "do: 'POST /{{reason.body.code}}'"),
    ];
    let branches = fields.iter().fold(branches.to_owned(), |all, (word, it)| all.replace(word, it));
    format!("name: s\nversion: 1\ndeadline: 1d\nbranches: [{branches}]")
}

/// Splits flags as a shell does.
fn words(flags: &[String]) -> Vec<&str> {
    let pairs = flags.iter().map(|flag| flag.split_once(' ').unwrap());
    pairs.flat_map(|(name, value)| [name, value.trim_matches('\'')]).collect()
}

/// Branches with a flaw, and on the next line the beginning of the flags of a path that shows it.
const FLAWS: &str = r#"
{name: a, STEP, UNDO, absent_is_undone: true}
--respond a=503
{name: a, STEP, UNDO}, {MAIL, READS_BODY}
--timeout a
{name: a, STEP, UNDO}, {MAIL, READS_BODY, if: "reason.code == 'deadline'"}
--expire a
{name: w, kind: wait, delay: 1h}, {MAIL, READS_BODY, if: "reason.code == 'deadline'"}
--expire w
{name: a, STEP, UNDO}, {name: b, kind: wait, require: a.ok}, {MAIL, READS_BODY}
--unmet b
{name: a, STEP, no_return: true}, {name: b, kind: wait, require: a.score > 700}
--output 'a={"score":701}' --unmet b
{name: a, STEP, UNDO, reply_within: 1h}, {MAIL, READS_BODY, if: "reason.code == 'reply_timeout'"}
--respond a=202
{name: a, STEP, undo: 'POST /{{result(a).id}}', POLL}
--respond 'a.poll=
{name: a, STEP, no_return: true}, {name: b, STEP, POLL}
--respond 'b.poll={"body":{"state":"no"}
{name: a, STEP, UNDO}, {name: b, STEP, if: "a.tier == 'gold'"}
--output 'a={"tier":"gold"}' --lose b
{name: a, STEP, UNDO}, {name: b, STEP, if: has(input.gift)}
--input '{"gift":
{name: a, STEP, UNDO}, {MAIL, READS_BODY, if: input.level > 5}
--input '{"level":6}' --timeout a
{name: w, kind: wait, signal: go, accept: data.paid}, {name: b, STEP, if: w.sum > 9}
--signal 'go={"paid":true,"sum":10}' --lose b
{name: a, STEP, UNDO, for_each: input.lines}, {name: b, DELIVERY, do: 'POST /{{a.0.id}}'}
--input '{"lines":[]}'
"#;

#[test]
fn each_way_to_get_stuck_is_found_and_its_flags_play_it() {
    let mut lines = FLAWS.trim().lines();
    while let Some((branches, flags)) = lines.next().zip(lines.next()) {
        let saga = saga(branches);
        let found = every_failure(&saga);
        let path = found.flawed.iter().find(|path| path.flags.join(" ").starts_with(flags));
        let path = path.unwrap_or_else(|| panic!("no {flags} for {saga}\n{found:#?}"));
        let (code, out) = test(&saga, "", &[words(&path.flags), vec!["--json"]].concat());
        let played: Value = serde_json::from_str(&out).unwrap_or_else(|_| panic!("{flags}: {out}"));
        let ends = |report: &Value| json!([report["stuck"], report["not_undone"]]);
        assert_eq!((code, ends(&played)), (1, ends(&json!(path))), "{flags}");
    }
}

#[test]
fn an_undo_that_needs_a_skipped_branch_lets_the_run_commit_and_is_a_flaw() {
    let yaml = saga(
        "{name: a, STEP, UNDO, if: 'false'}, {name: b, STEP, undo: 'POST /{{a.id}}'}, \
         {name: c, STEP, UNDO}",
    );
    assert_eq!(saga_test(&yaml).run(&Scenario::default()).unwrap().outcome, RunEnd::Committed);
    let found = every_failure(&yaml);
    assert!(found.flawed.iter().any(|path| json!(path)["stuck"][0]["branch"] == "b"), "{found:#?}");
}

#[test]
fn sound_definitions_have_no_flaw_and_all_their_steps_are_reached() {
    let travel = block(TRAVEL, "yaml");
    for yaml in [
        travel.into(),
        block(include_str!("../../../../docs/reference/waiting.md"), "yaml").into(),
        block(include_str!("../../../../docs/how-to/call-a-service.md"), "yaml").into(),
        block(include_str!("../../../../docs/guide/waiting.md"), "yaml").into(),
        include_str!("../../../../examples/order/order.yaml").into(),
        include_str!("../../../../examples/order/third-party/order.yaml").into(),
        saga(
            "{name: a, STEP, UNDO, if: input.gift}, \
              {name: b, STEP, if: input.gift, undo: 'POST /{{a.id}}'}",
        ),
        saga(
            "{name: a, STEP, UNDO, responses: {done: [\"body.ok && body.n > 3\"]}}, \
              {name: b, STEP, undo: 'POST /{{response(a).body.id}}{{response(a).location}}'}",
        ),
        saga(
            "{name: a, STEP, UNDO, on_refusal: continue}, \
              {name: b, STEP, if: refused(a), undo: 'POST /{{refusal(a).body.code}}'}",
        ),
    ] {
        let found = every_failure(&yaml);
        let is_clean = found.flawed.is_empty() && found.not_reached.is_empty();
        assert!(is_clean && found.is_complete, "{yaml}\n{found:#?}");
    }
    let forgetful = travel.replace("    compensation: easy", "    absent_is_undone: true");
    let found = every_failure(&forgetful);
    assert!(found.flawed.iter().any(|path| path.flags == ["--respond hotel=503"]), "{found:#?}");
}

/// Each input of the machine costs time in proportion to the steps, so their number must grow
/// linearly for the time to grow with the square.
#[test]
fn twice_the_steps_take_about_twice_the_inputs() {
    let plain = |at: usize| format!("{{name: s{at}, STEP, UNDO}}");
    let falls_back = |at: usize| format!("{{name: s{at}, STEP, UNDO, on_refusal: continue}}");
    let paired = |at: usize| match at % 2 {
        0 => falls_back(at),
        _ => format!("{{name: s{at}, STEP, UNDO, if: refused(s{})}}", at - 1),
    };
    let chained = |at: usize| match at {
        0 => plain(at),
        _ => format!("{{name: s{at}, STEP, UNDO, require: s{}.size > 5}}", at - 1),
    };
    for step in [&plain as &dyn Fn(usize) -> String, &falls_back, &paired, &chained] {
        let [few, many] = [8, 16].map(|steps| {
            let test = saga_test(&saga(&Vec::from_iter((0..steps).map(step)).join(", ")));
            let (scenario, mut inputs) = (DetailedScenario::default(), 0);
            let found = test.every_failure_with_progress(&scenario, &mut |it| inputs = it.inputs);
            assert!(found.is_ok_and(|it| it.is_complete && it.flawed.is_empty()));
            inputs
        });
        assert!(many <= few * 23 / 10, "{few} and {many} for {}", step(1));
    }
}

#[test]
fn the_made_up_input_fits_its_schema() {
    let formats = "date date-time time duration uuid email idn-email hostname idn-hostname ipv4 \
                   ipv6 uri uri-reference iri iri-reference uri-template json-pointer \
                   relative-json-pointer regex";
    let texts = formats.split(' ').map(|format| json!({ "type": "string", "format": format }));
    let others = [
        json!({ "type": "string", "pattern": "^[A-Z]{2}\\d{4}-(a|b)$" }),
        json!({ "type": "string", "minLength": 20 }),
        json!({ "type": "string", "maxLength": 1 }),
        json!({ "type": "integer", "exclusiveMinimum": 10, "multipleOf": 7 }),
        json!({ "type": "number", "exclusiveMinimum": 0, "exclusiveMaximum": 1 }),
        json!({ "type": "integer", "maximum": -3 }),
        json!({ "type": "array", "minItems": 3, "uniqueItems": true,
                "items": { "type": "integer" } }),
        json!({ "type": "array", "maxItems": 1, "items": { "$ref": "#/$defs/line" } }),
        json!({ "anyOf": [{ "type": "null" }, { "$ref": "#/$defs/line" }] }),
        json!({ "allOf": [{ "$ref": "#/$defs/line" }, { "required": ["note"] }] }),
        json!({ "type": "object", "minProperties": 1 }),
        json!({ "type": "string", "not": { "const": "a" }, "enum": ["a", "b"] }),
    ];
    let with_fields = |fields: Vec<Value>| {
        let names = Vec::from_iter((0..fields.len()).map(|at| format!("field_{at}")));
        let id = json!({ "type": "string", "format": "uuid" });
        let line = json!({ "type": "object", "required": ["id"], "properties": { "id": id } });
        let properties = Value::from_iter(names.iter().cloned().zip(fields));
        let schema =
            json!({ "required": names, "properties": properties, "$defs": { "line": line } });
        let yaml = format!("{}\ninput: {schema}", saga("{name: a, STEP}"));
        saga_test(&yaml).run(&Scenario::default())
    };
    with_fields(texts.chain(others).collect()).unwrap();
    let impossible = json!({ "type": "string", "format": "uuid", "maxLength": 3 });
    let error = with_fields(vec![impossible]).unwrap_err();
    assert!(error.contains("`input.field_0`") && error.contains("--input"), "{error}");
}
