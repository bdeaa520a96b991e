//! Definitions, read and checked.

use handfast_flow::{DEFINITION_BYTES_MAX, TYPES_MAX, lint, mermaid, parse};
use handfast_wire::{FindingLevel, FlowDefinition, FlowExpectation, SagaFinding};

use crate::{ORDER, Random};

fn findings(text: &str) -> Vec<SagaFinding> {
    lint(&parse(text).unwrap())
}

/// The findings of the order flow with one change. Errors have a `!`.
fn changed(old: &str, new: &str) -> Vec<String> {
    assert!(ORDER.contains(old));
    let line = |it: SagaFinding| {
        let mark = if it.level == FindingLevel::Error { "!" } else { "" };
        format!("{mark}{} {}", it.code, it.branch.unwrap_or_default()).trim().to_owned()
    };
    findings(&ORDER.replacen(old, new, 1)).into_iter().map(line).collect()
}

#[test]
fn the_order_flow_is_clean_as_yaml_and_as_json() {
    let definition = parse(ORDER).unwrap();
    assert_eq!(lint(&definition), []);
    assert_eq!(parse(&serde_json::to_string(&definition).unwrap()), Ok(definition));
}

#[test]
fn an_unknown_field_has_its_place_and_the_known_names() {
    let error = parse(&ORDER.replace("all_of", "al_of")).unwrap_err();
    assert_eq!(error.at, Some((7, 33)));
    let advice = "there may be `one_of`, `all_of` and `within_ms`; did you mean `all_of`?";
    assert!(error.why.ends_with(advice), "{error}");
}

#[test]
fn a_deadline_that_is_no_number_is_told_its_range() {
    for wrong in ["-5", "30s"] {
        let error = parse(&ORDER.replace("3600000", wrong)).unwrap_err();
        assert!(error.why.contains("a whole number from 1"), "{error}");
    }
}

#[test]
fn an_action_that_publishes_the_start_type_is_doubtful() {
    let action = "on_overdue: {resource: events, message: {type: OrderCreated, to: a}}\nexpect:";
    assert_eq!(changed("expect:", action), ["starts_again OrderCreated"]);
}

#[test]
fn a_cycle_has_its_path() {
    let found = findings(&ORDER.replace("[OrderCancelled], within", "[OrderCreated], within"));
    let found: Vec<_> = found.iter().map(|it| (it.level, &*it.message)).collect();
    let path = "a cycle: OrderCreated → PaymentFailed → OrderCreated";
    assert_eq!(found, [(FindingLevel::Error, path)]);
}

#[test]
fn a_misspelt_type_has_the_nearest_one() {
    let found = findings(&ORDER.replace("  PaymentFailed:", "  PaymentFaild:"));
    let found: Vec<_> =
        found.iter().map(|it| (&*it.code, it.branch.as_deref(), &*it.better)).collect();
    assert_eq!(found[0], ("unreachable", Some("PaymentFaild"), "Is PaymentFailed meant?"));
    assert_eq!((found[1].0, found[1].1, found.len()), ("dead_end", Some("PaymentFailed"), 2));
}

#[test]
fn each_mistake_has_its_code() {
    let ends = "completed: [ShipmentCreated]\ncompensated: [OrderCancelled]";
    let (long, many) = ("x".repeat(DEFINITION_BYTES_MAX), Vec::from_iter(0..TYPES_MAX));
    let many: Vec<_> = many.iter().map(|number| format!("T{number}")).collect();
    let cases: &[(&str, &str, &[&str])] = &[
        ("flow: order", "flow: a/b", &["!bad_name"]),
        ("flow: order", "flow: ..", &["!bad_name"]),
        ("flow: order", &format!("flow: f\ndescription: {long}"), &["!too_large"]),
        ("PaymentRefunded", &many.join(", "), &["!too_large"]),
        ("PaymentRefunded", "''", &["!bad_type"]),
        ("PaymentRefunded", "OrderCancelled", &["!bad_expectation InventoryReservationFailed"]),
        ("one_of: [OrderCancelled],", "", &["!bad_expectation PaymentFailed"]),
        (
            "all_of",
            "one_of: [OrderCancelled], all_of",
            &["!bad_expectation InventoryReservationFailed"],
        ),
        (", within_ms: 3600000", "", &["!no_deadline InventoryReserved"]),
        ("3600000", "0", &["!bad_deadline InventoryReserved"]),
        ("3600000", "99999999999", &["!bad_deadline InventoryReserved"]),
        (ends, "", &["!no_end"]),
        (
            "completed: [",
            "completed: [Gone, OrderCancelled, ",
            &["!two_ends OrderCancelled", "unreachable Gone"],
        ),
        ("all_of", "one_of", &["dead_end PaymentRefunded"]),
        ("expect:", "expect:\n  X: {one_of: [X], within_ms: 1}", &["!cycle X", "unreachable X"]),
    ];
    for (old, new, wanted) in cases {
        assert_eq!(changed(old, new), *wanted, "{old}");
    }
}

#[test]
fn an_action_is_checked_with_its_templates() {
    let action = |text: &str| findings(&format!("{ORDER}on_overdue: {{{text}}}"));
    let message = |rest: &str| action(&format!("resource: events, message: {{type: Late{rest}}}"));
    assert_eq!(action("run: cancel"), []);
    let good = "['{{input}}', '{{input.data.a.b}}', '{{input.missing.0}}', '{{input.after}}']";
    assert_eq!(message(&format!(", to: 'o-{{{{input.correlationid}}}}', data: {good}")), []);
    for found in
        [action(""), action("run: a, resource: b"), message(""), message(", to: a, causationid: b")]
    {
        assert_eq!(found[0].code, "bad_action");
    }
    assert_eq!(message(", to: '{{input'")[0].code, "bad_template");
    assert_eq!(message(", to: '{{correlationid}}'")[0].better, "Write `{{input.correlationid}}`.");
    let deep = message(", to: a, data: {a: ['{{input.dta.id}}']}");
    assert_eq!(deep[0].better, "Write `{{input.data.id}}`.");
}

#[test]
fn any_graph_has_a_cycle_exactly_if_lint_says_so() {
    let (mut random, kinds) = (Random(3), ["A", "B", "C", "D", "E", "F", "G", "H"]);
    let mut cyclic = 0;
    for _ in 0..500 {
        let mut flow = FlowDefinition { start: "A".into(), ..Default::default() };
        for _ in 0..random.below(10) {
            let expectation = flow.expect.entry(random.pick(&kinds).into()).or_default();
            expectation.one_of.push(random.pick(&kinds).into());
        }
        // Without a cycle, nothing remains if what leads nowhere is taken away again and again.
        let mut rest = flow.expect.clone();
        for _ in kinds {
            let before = rest.clone();
            let leads_on =
                |it: &FlowExpectation| it.one_of.iter().any(|to| before.contains_key(to));
            rest.retain(|_, it| leads_on(it));
        }
        assert_eq!(lint(&flow).iter().all(|it| it.code != "cycle"), rest.is_empty(), "{flow:?}");
        cyclic += usize::from(!rest.is_empty());
    }
    assert!((100..400).contains(&cyclic), "{cyclic}");
}

#[test]
fn a_damaged_text_is_refused_or_read_as_what_it_writes() {
    let (mut random, mut read) = (Random(4), 0);
    for _ in 0..300 {
        let mut text = ORDER.to_owned();
        let at = random.below(text.len() as u64) as usize;
        text.replace_range(at..=at, random.pick(&["", "x", "é", "{", "]", ":", "\n", "'", "-1"]));
        if let Ok(definition) = parse(&text) {
            assert!(lint(&definition).iter().all(|it| !it.better.is_empty()));
            assert!(mermaid(&definition).starts_with("flowchart"));
            assert_eq!(parse(&serde_json::to_string(&definition).unwrap()), Ok(definition));
            read += 1;
        }
    }
    assert!((30..270).contains(&read), "{read}");
}
