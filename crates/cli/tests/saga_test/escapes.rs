//! A value changes neither the GraphQL nor the list of JSON that is written into a field.

use serde_json::{Value, json};

use super::test;

/// The first call of a run; null if the run is refused before it.
fn first_call(act: &Value, undo: &Value, text: &str) -> Value {
    let step = json!({ "name": "a", "resource": "r", "kind": "step", "do": act, "undo": undo });
    let saga = json!({ "name": "s", "version": 1, "defaults": { "on_exhausted": "abort" },
        "branches": [step] });
    let saga = saga.to_string();
    let input = json!({ "x": text }).to_string();
    let (_, out) = test(&saga.replace('@', "{{input.x}}"), "", &["--input", &input, "--json"]);
    let report: Value = serde_json::from_str(&out).unwrap_or_else(|_| panic!("{out}"));
    let call = report["entries"][0].clone();
    assert!(!call.is_null() || out.contains("a text that would"), "{out}");
    call
}

#[test]
fn a_text_stays_one_value_in_a_query_and_a_form() {
    let other = json!("POST /b");
    for (fields, text, written) in [
        ("query=%7Border(id:@)%7Bid%7D%7D", "7", Some("7")),
        ("query=%7Border(id:@)%7Bid%7D%7D", "7,all:true", None),
        ("v=1&query=query+%7Border(id:%22@%22)%7Bid%7D%7D&w=2", "a\"", Some("a%5C%22")),
        ("query=shoes+@", "a\"", Some("a%22")),
        ("ids=[@]", "7", Some("7")),
        ("ids=[@]&v=1", "7,8", None),
        ("ids=%5B1,@%5D", "7,\"a\"", None),
        ("tag=[@]", "Doe, J", Some("Doe%2C%20J")),
        ("subject=[@]+paid", "7,8", Some("7%2C8")),
    ] {
        let wanted = written.map(|it| fields.replace('@', it));
        let sent = first_call(&json!(format!("GET /a?{fields}")), &other, text);
        assert_eq!(sent["call"], json!(wanted.as_ref().map(|it| format!("GET /a?{it}"))));
        let form = json!({ "call": "POST /a", "body": fields,
            "headers": { "Content-Type": "application/x-www-form-urlencoded" } });
        assert_eq!(first_call(&form, &other, text)["body"], json!(wanted), "{fields}");
    }
    let joined = json!("GET /a?ids=[{{input.x.split('-').join(',')}}]");
    assert_eq!(first_call(&joined, &other, "7-8")["call"], "GET /a?ids=[7%2C8]");
}

#[test]
fn a_step_does_not_run_if_a_text_would_add_items_to_a_list_in_its_undo() {
    for undo in [
        json!("DELETE /a?ids=[@]"),
        json!({ "call": "POST /b", "body": { "ids": "[@]" } }),
        json!({ "call": "POST /b", "headers": { "X-Ids": "[@]" } }),
    ] {
        assert_eq!(first_call(&json!("POST /a"), &undo, "7,8"), Value::Null, "{undo}");
    }
}
