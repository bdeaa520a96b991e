//! The labels of definitions and runs, and the uses of the gid.

use handfast_saga::{gid_uses, labels::of_run, lint, parse, validate};
use handfast_wire::{FindingLevel, Labels, SagaDefinition};
use serde_json::json;

use crate::{codes, saga};

const STEP: &str = "{ name: a, resource: r, kind: step, do: POST /, undo: DELETE / }";

fn label(text: &str) -> Labels {
    Labels::from([("customer".into(), text.into())])
}

fn labelled(labels: Labels) -> SagaDefinition {
    SagaDefinition { labels, ..saga(&[STEP]) }
}

#[test]
fn a_definition_is_written_as_it_was_read() {
    let labels = label("{{input.customer}}");
    for mut written in [
        json!({}),
        json!({ "defaults": {} }),
        json!({ "labels": labels }),
        json!({ "labels": labels, "defaults": { "on_exhausted": "pause" } }),
    ] {
        written["name"] = json!("s");
        written["version"] = json!(1);
        written["branches"] = json!([]);
        assert_eq!(json!(parse::<SagaDefinition>(&written.to_string()).unwrap()), written);
    }

    let yaml =
        |more: &str| parse::<SagaDefinition>(&format!("name: s\nversion: 1\nbranches: []\n{more}"));
    assert_eq!(yaml("labels: { customer: 1.10 }").unwrap().labels, label("1.10"));
    let misplaced = yaml("defaults: { labels: {} }").unwrap_err();
    assert!(misplaced.why.contains("`defaults.labels` is unknown"), "{misplaced}");
}

#[test]
fn a_missing_value_leaves_the_whole_label_out() {
    let input = json!({ "name": "{{gid}}", "id": 7, "none": null, "empty": "" });
    for (template, text) in [
        ("{{input.name}}", Some("{{gid}}")),
        ("{{gid}}/{{input.id + 1}}", Some("g/8")),
        ("c-{{input.missing}}", None),
        ("c-{{input.missing?}}", None),
        ("c-{{input.none}}", None),
        ("c-{{input.empty}}", None),
        ("c-{{input.id / 0}}", None),
    ] {
        let definition = labelled(label(template));
        assert_eq!(validate(&definition), [], "{template}");
        let expected = text.map(label).unwrap_or_default();
        assert_eq!(
            of_run(&definition.clone(), &input, "g", Labels::new()),
            Ok(expected),
            "{template}"
        );
    }
}

#[test]
fn a_refusal_has_the_name_of_the_label_and_not_its_text() {
    let definition = labelled(label("{{input.customer}}"));
    for value in [json!(["hush"]), json!({ "a": "hush" }), json!("hush".repeat(64) + "!")] {
        let input = json!({ "customer": value });
        let why = of_run(&definition.clone(), &input, "g", Labels::new()).unwrap_err();
        assert!(why.contains("\"customer\"") && !why.contains("hush"), "{why}");
        let longest = label(&"é".repeat(128));
        assert_eq!(of_run(&definition.clone(), &input, "g", longest.clone()), Ok(longest));
    }
}

#[test]
fn lint_finds_labels_that_no_run_can_have() {
    for labels in [
        label("{{a.id}}"),
        label("{{input.customer"),
        label(&"é".repeat(129)),
        Labels::from([("a=b".into(), "x".into())]),
        (1..=9).map(|number| (number.to_string(), "x".to_owned())).collect(),
    ] {
        assert_eq!(codes(&lint(&labelled(labels)), FindingLevel::Error), [("bad_label", "")]);
    }
    let mut definition = labelled(label("{{input.customer}}"));
    definition.input = Some(json!({ "type": "object", "properties": { "customer": {} } }));
    assert_eq!(lint(&definition), []);
    definition.labels = label("{{input.custmer}}");
    assert_eq!(codes(&lint(&definition), FindingLevel::Warning), [("input_unchecked", "")]);
}

#[test]
fn each_place_that_uses_the_gid_is_listed_once() {
    let mut definition = saga(&[
        "{ name: charge, resource: r, kind: step, do: 'PUT /{{gid}}/{{gid}}', undo: DELETE / }",
        "{ name: rows, resource: db, sql: [['SELECT $1', ['{{gid}}']]] }",
        "{ name: mail, resource: r, kind: deliver, do: 'PUT /{{input.gid}}', order_key: '{{gid}}'}",
    ]);
    definition.locks = vec!["{{'order-' + gid}}".into()];
    assert_eq!(gid_uses(&definition), ["charge.do", "rows.sql", "mail.order_key", "locks"]);
    assert!(gid_uses(&labelled(label("{{gid}}"))).is_empty());
}
