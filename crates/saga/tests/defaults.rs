//! What a definition gets, and what is refused, without any option.

use handfast_saga::{lint, pausing_steps};
use handfast_wire::{FindingLevel, SagaDefinition};
use serde_json::json;

/// The step `b` with these fields follows the step `a`, which may be refused.
fn definition(head: &str, fields: &str) -> SagaDefinition {
    let text = format!(
        "name: s\nversion: 1\ndeadline: 7d\n{head}\nbranches:\n\
         - {{name: a, resource: r, kind: step, do: POST /, undo: DELETE /, on_refusal: continue}}\n\
         - {{name: b, resource: r, kind: step, {fields}}}"
    );
    let mut definition: SagaDefinition = handfast_saga::parse(&text).unwrap();
    let text = json!({ "type": "string", "default": "" });
    let properties = json!({ "x": text, "y": text, "n": { "type": "number", "default": 1 } });
    definition.input = Some(json!({ "properties": properties }));
    definition
}

fn errors(head: &str, fields: &str) -> Vec<String> {
    let found = lint(&definition(head, fields)).into_iter();
    let errors = found.filter(|it| it.level == FindingLevel::Error);
    errors.map(|it| format!("{}: {}", it.code, it.message)).collect()
}

#[test]
fn each_guessed_form_is_an_error_and_its_cure_is_none() {
    let body = |body: &str| format!("do: {{call: POST /, body: {body}}}");
    let rule = |rule: &str| format!("do: POST /, responses: {{refused: [\"{rule}\"]}}");
    let undone = |undo: &str| {
        format!("do: POST /, responses: {{refused: [body.state == 'no']}}, undo: {undo}")
    };
    let when = |condition: &str| format!("do: POST /, if: \"{condition}\"");
    for (code, guessed, explicit) in [
        ("ambiguous_strings", when("input.x < input.y"), when("string(input.x) < string(input.y)")),
        ("ambiguous_strings", when("a.sum == a.paid"), when("double(a.sum) == double(a.paid)")),
        ("ambiguous_strings", when("a.sum + input.x > 1"), when("a.sum + input.n > 1")),
        (
            "ambiguous_strings",
            rule("body.id != input.x"),
            rule("string(body.id) != string(input.x)"),
        ),
        (
            "value_between_quotes",
            "do: \"GET /p?$filter=name eq '{{input.x}}'\"".into(),
            "do: \"GET /p?$filter=name eq {{singleQuoted(input.x)}}\"".into(),
        ),
        (
            "value_between_quotes",
            body(r#"{q: 'up{job="{{input.x}}"}'}"#),
            body("{q: 'up{job={{json(input.x)}}}'}"),
        ),
        (
            "value_in_guessed_syntax",
            body(r#"{q: '{"n": {{input.x}}}'}"#),
            body(r#"{q: '{"n": {{json(input.x)}}}'}"#),
        ),
        (
            "value_in_guessed_syntax",
            body("{ids: '[{{input.x}}]'}"),
            body("{ids: '[{{raw(input.x)}}]'}"),
        ),
        (
            "value_in_guessed_syntax",
            body("{query: 'query { order(id: {{input.x}}) { id } }'}"),
            body("{query: 'query { order(id: {{json(input.x)}}) { id } }'}"),
        ),
        (
            "undo_without_done",
            undone("POST /"),
            undone("{call: POST /, responses: {done: [200, 204]}}"),
        ),
        ("rule_without_status", rule("status >= 400 && body.no"), rule("status == 400 && body.no")),
        (
            "rule_without_null",
            rule("has(body.error) && body.error != ''"),
            rule("has(body.error) && body.error != null && body.error != ''"),
        ),
        ("step_compared_with_null", when("a == null"), when("refused(a) == ran(a)")),
    ] {
        let found = errors("", &guessed);
        assert!(matches!(&found[..], [only] if only.starts_with(code)), "{guessed}: {found:?}");
        assert_eq!(errors("", &explicit), [""; 0], "{explicit}");
    }
}

#[test]
fn only_a_value_within_single_quotes_is_named_and_no_apostrophe() {
    let is_named = |text: &str| {
        let fields = format!("do: {{call: POST /, body: {{text: {}}}}}", json!(text));
        lint(&definition("", &fields)).iter().any(|it| it.code == "value_between_quotes")
    };
    for quoted in [
        "name eq '{{input.x}}'",
        "startswith(name,'Dr. {{input.x}}')",
        "id eq guid'{{input.x}}'",
        "name%20eq%20%27{{input.x}}%27",
        "a eq 'it''s' and b eq '%{{input.x}}%'",
    ] {
        assert!(is_named(quoted), "{quoted}");
    }
    for plain in [
        "It's {{input.x}}'s order, isn't it",
        "a eq 'b' and n eq {{input.n}} and c eq 'd'",
        "'{{raw(input.x)}}'",
        "the '90s: {{input.x}}",
        "La commande d'{{input.x}} n'est pas prête",
        "Your 27\" monitor ships to {{input.x}}",
    ] {
        assert!(!is_named(plain), "{plain}");
    }
}

#[test]
fn brackets_in_a_text_for_people_and_joined_lists_need_no_explicit_form() {
    for text in ["[{{input.x}}] Order {{input.n}} [shop]", "[1] {{input.x}}"] {
        let fields = format!("do: {{call: POST /, body: {{text: '{text}'}}}}");
        assert_eq!(errors("", &fields), [""; 0], "{text}");
    }
    assert_eq!(errors("", "do: 'GET /{{item}}', for_each: a.new + a.old"), [""; 0]);
}

#[test]
fn steps_pause_unless_they_say_otherwise() {
    let pausing =
        |head: &str, own: &str| pausing_steps(&definition(head, &format!("do: GET /{own}")));
    assert_eq!(pausing("", ""), [0, 1]);
    assert_eq!(pausing("", ", on_exhausted: abort"), [0]);
    assert_eq!(pausing("defaults: {on_exhausted: abort}", ""), [0; 0]);
}

#[test]
fn a_deadline_excuses_the_locks_of_a_pause() {
    let warns = |has_deadline: bool| {
        let mut definition = definition("locks: [seat]", "do: GET /");
        definition.deadline = definition.deadline.take().filter(|_| has_deadline);
        lint(&definition).iter().any(|it| it.code == "pause_holds_locks")
    };
    assert!(warns(false) && !warns(true));
}

#[test]
fn an_unknown_edition_is_refused() {
    let found = errors("edition: 2026", "do: GET /");
    assert!(found[0].starts_with("bad_edition"), "{found:?}");
    assert_eq!(errors("edition: 2027", "do: GET /"), [""; 0]);
}
