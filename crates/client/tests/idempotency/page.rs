//! The page for users: its code compiles, and it names every field and code.

mod service;
mod steps;

use handfast_client::idempotency::Rule;

const PAGE: &str = include_str!("../../../../docs/reference/idempotency.md");

#[test]
fn the_code_on_the_page_compiles() {
    for file in [include_str!("page/service.rs"), include_str!("page/steps.rs")] {
        let (_, code) = file.split_once("// On the page:\n").unwrap();
        assert!(PAGE.contains(&format!("```rust\n{code}```")), "the page lacks:\n{code}");
    }
}

#[test]
fn the_page_names_every_field_and_code() {
    let rule = Rule { retain_ms: Some(1), lease_ms: Some(1), docs: "a".into(), ..Rule::default() };
    let rule = serde_json::to_value(rule).unwrap();
    let fields = rule.as_object().unwrap().keys().map(String::as_str);
    let refusals = include_str!("../../src/idempotency/refusal.rs");
    let quoted = refusals.split('"').skip(1).step_by(2);
    let codes: Vec<_> = quoted.filter(|text| text.contains('_') && !text.contains(' ')).collect();
    assert!(codes.len() > 10, "{codes:?}");
    for name in fields.chain(codes) {
        assert!(PAGE.contains(&format!("`{name}`")), "the page does not explain `{name}`");
    }
}
