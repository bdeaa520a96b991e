//! Texts as people and programs write them.

use handfast_saga::{Format, json, parse, parse_as, text};
use handfast_wire::{BeginTransaction, Branch, SagaDefinition};
use serde_json::{Value, json};

fn why<T: serde::de::DeserializeOwned>(text: &str) -> String {
    json::<T>(text).map(drop).unwrap_err().why
}

#[test]
fn a_wrong_type_is_told_with_its_place_what_it_is_and_what_it_may_be() {
    let branch =
        |rest: &str| format!(r#"{{"branches": [{{"name": "a", "resource": "r", {rest}}}]}}"#);
    for (text, said) in [
        (r#"{"wait": 300}"#.to_owned(), "`wait` is 300, and must be `outcome` or `none`"),
        (r#"{"wait": "no"}"#.into(), "`wait` is the text \"no\", and must be `outcome` or `none`"),
        (r#"{"gid": 7}"#.into(), "`gid` is 7, and must be a text"),
        (
            r#"{"timeout_ms": "5000"}"#.into(),
            "is the text \"5000\", and must be a whole number from 0",
        ),
        (r#"{"timeout_ms": -1}"#.into(), "`timeout_ms` is -1, and must be a whole number from 0"),
        (r#"{"timeout_ms": 1.5}"#.into(), "`timeout_ms` is 1.5, and must be a whole number from 0"),
        (r#"{"timeout_ms": 1e4}"#.into(), "`timeout_ms` has a point or an exponent, and must be"),
        (r#"{"hold": "yes"}"#.into(), "`hold` is the text \"yes\", and must be true or false"),
        (r#"{"branches": {}}"#.into(), "`branches` is an object, and must be a list"),
        (r#"{"branches": [{}]}"#.into(), "`branches[0]` lacks `name`"),
        (r#"{"branchs": []}"#.into(), "`branchs` is unknown; there may be `gid`"),
        (
            branch(r#""sql": ["SELECT 1"]"#),
            "`branches[0].sql[0]` is the text \"SELECT 1\", and must be a list: [\"text\"",
        ),
        (
            branch(r#""sql": [[]]"#),
            "`branches[0].sql[0]` has 0 items, and must be a list: [\"text\"",
        ),
        (branch(r#""sql": [["x", 1]]"#), "`branches[0].sql[0][1]` is 1, and must be a list"),
        (
            branch(r#""sql": [["x", [], {"row": 1}]]"#),
            "`branches[0].sql[0][2].row` is unknown; there may be `rows` and `returns`",
        ),
        (branch(r#""sql": [["x", [], {}, 4]]"#), "`branches[0].sql[0]` has 4 items"),
        (branch(r#""do": 5"#), "`branches[0].do` is 5, and must be `METHOD /path`, or an object"),
        (
            branch(r#""do": {"path": "/"}"#),
            "`branches[0].do.path` is unknown; there may be `call`, `headers`, `body` and \
             `responses`",
        ),
        (branch(r#""retry": {"attempts": "3"}"#), "`branches[0].retry.attempts` is the text"),
        (
            branch(r#""keys": [{"op": "add", "key": "k", "by": "1"}]"#),
            "`branches[0].keys[0].by` is the text \"1\"",
        ),
        (branch(r#""keys": [{"op": "add", "key": "k"}]"#), "`branches[0].keys[0]` lacks `by`"),
        (
            branch(r#""keys": [{"op": "ad", "key": "k"}]"#),
            "`branches[0].keys[0].op` is the text \"ad\"",
        ),
    ] {
        let why = why::<BeginTransaction>(&text);
        assert!(why.contains(said), "{text}\n{why}\n{said}");
        assert!(
            !why.contains("u64") && !why.contains("struct") && !why.contains("expected"),
            "{why}"
        );
        let yaml = parse_as::<BeginTransaction>(&text, Format::Yaml).unwrap_err().why;
        assert!(yaml.contains(said), "{text}\n{yaml}\n{said}");
    }
}

#[test]
fn of_two_equal_keys_none_wins_in_silence() {
    for text in [
        r#"{"gid": "g", "gid": "h"}"#,
        r#"{"input": {"a": 1, "b": {}, "a": 2}}"#,
        r#"{"input": [{"a": 1, "\u0061": 2}]}"#,
        "input: {a: 1, a: 2}",
        "gid: g\ninput:\n  a: 1\n  a: 2",
    ] {
        let error = parse::<BeginTransaction>(text).unwrap_err();
        assert!(error.why.ends_with("` is there twice"), "{text}: {error}");
    }
    let text = r#"{"input": {"a": {"a": 1}, "b": [{"a": 1}, {"a": ":\"a\":"}]}}"#;
    assert!(json::<BeginTransaction>(text).is_ok());
}

#[test]
fn a_key_is_found_again_among_many() {
    let keys: Vec<_> = (0..40).map(|number| format!(r#""k{number}": {{"k0": 1}}"#)).collect();
    let with = |last: &str| format!(r#"{{"input": {{{}, "{last}": 1}}}}"#, keys.join(", "));
    assert!(json::<BeginTransaction>(&with("input")).is_ok());
    for last in ["k0", "k15", "k16", "k39"] {
        let error = json::<BeginTransaction>(&with(last)).unwrap_err();
        assert_eq!(error.why, format!("the key `{last}` is there twice"));
    }
}

#[test]
fn a_number_that_would_be_rounded_is_refused() {
    for number in [
        "12345678901234567890123",
        "0.12345678901234567890123",
        "-18446744073709551617",
        "12345678901234.567",
        "1234567890123456789.5e1",
    ] {
        let error = parse::<Value>(&format!("{{\"a\": {number}}}")).unwrap_err();
        assert!(error.why.contains("write it as a text"), "{number}: {error}");
        let yaml = format!("a: {number}\nb: [{number}, 1] # {number}");
        assert_eq!(parse::<Value>(&yaml).unwrap(), json!({ "a": number, "b": [number, 1] }));
    }
    for number in [
        "18446744073709551615",
        "-9223372036854775808",
        "0.1",
        "19.99",
        "1.50",
        "1e300",
        "1E+2",
        // As C writes doubles, and as they are.
        "0.10000000000000001",
        "0.1000000000000000055511151231257827",
    ] {
        assert!(json::<Value>(&format!("[{number}]")).is_ok(), "{number}");
        assert!(parse::<Value>(&format!("a: {number}")).is_ok(), "{number}");
    }
    assert!(json::<Value>("100000000000000000000").is_ok(), "a double has that");
    let quoted = "{a: '12345678901234567890123', b: \"12345678901234567890123\"}";
    assert_eq!(parse::<Value>(quoted).unwrap()["a"], "12345678901234567890123");
}

#[test]
fn files_are_read_as_they_are_saved() {
    let yaml = "name: s\r\nversion: 1\r\nbranches: []\r\n";
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    for saved in [
        yaml.as_bytes().to_vec(),
        format!("\u{feff}{yaml}").into_bytes(),
        utf16(&format!("\u{feff}{yaml}")),
        format!("---\n{yaml}---\n").into_bytes(),
        format!("{yaml}...\n").into_bytes(),
        "\u{feff}{\"name\": \"s\", \"version\": 1, \"branches\": []}".into(),
    ] {
        let read = parse::<SagaDefinition>(&text(&saved).unwrap());
        assert_eq!(read.unwrap().name, "s", "{saved:?}");
    }
    for (saved, said) in [
        (utf16(yaml), "UTF-16"),
        (utf16("{\"a\": 1}"), "UTF-16"),
        (b"name: Zo\xeb".to_vec(), "not UTF-8"),
    ] {
        assert!(text(&saved).unwrap_err().contains(said), "{saved:?}");
    }
    assert!(parse::<SagaDefinition>(&format!("{yaml}---\nname: t\n")).is_err(), "two sagas");
}

#[test]
fn merge_keys_are_merged() {
    let yaml = "branches:\n  - &a { name: a, resource: r, sql: [[SELECT 1]] }\n  \
                - { <<: *a, name: b }\n";
    let read: BeginTransaction = parse(yaml).unwrap();
    assert_eq!((read.branches[1].name.as_str(), read.branches[1].resource.as_str()), ("b", "r"));
}

/// The words of YAML 1.2, as in the files that are there.
#[test]
fn a_text_in_yaml_needs_no_quotes() {
    let yaml = "{a: no, b: 010, c: 1_000, d: 0X1F, e: 2026-05-01, f: ~, g: true, h: 0x1F, i: 5}";
    let read: Value = parse(yaml).unwrap();
    let wanted = json!({ "a": "no", "b": "010", "c": "1_000", "d": "0X1F", "e": "2026-05-01",
                         "f": null, "g": true, "h": 31, "i": 5 });
    assert_eq!(read, wanted);
    let branch: Branch = parse("{name: 7, resource: yes, order_key: 1.50}").unwrap();
    assert_eq!((branch.name.as_str(), branch.resource.as_str()), ("7", "yes"));
    assert_eq!(branch.order_key.as_deref(), Some("1.50"));
}

#[test]
fn what_does_not_belong_into_json_is_named() {
    for (text, said) in [
        ("{\n  “gid”: \"g\"\n}", "line 2, column 3: a curly quote"),
        ("{\"gid\": “g”}", "a curly quote"),
        ("{\"gid\": \"g\" // mine\n}", "a comment"),
        ("{\"gid\": \"g\", /* mine */ \"hold\": true}", "a comment"),
        ("// mine\n{\"gid\": \"g\"}", "a comment"),
        ("{\"timeout_ms\": NaN}", "not a JSON literal"),
        ("{\"hold\": True}", "not a JSON literal"),
    ] {
        let json = json::<BeginTransaction>(text).unwrap_err();
        assert!(json.is_malformed && json.to_string().contains(said), "{text}: {json}");
        assert_eq!(parse::<BeginTransaction>(text), Err(json), "{text}");
    }
    let single = "{'gid': 'g'} # in YAML";
    assert!(json::<Value>(single).unwrap_err().why.contains("single quote"));
    assert_eq!(parse::<Value>(single).unwrap()["gid"], "g");
    assert_eq!(text("“".as_bytes()).unwrap(), "“");
}

#[test]
fn yaml_is_read_within_limits() {
    for (open, close) in
        [("[", "]"), ("{a: ", "}"), ("- ", ""), ("? ", ""), ("!a ", ""), ("&a ", "")]
    {
        for close in [close, ""] {
            let text = format!("{}1{}", open.repeat(40_000), close.repeat(40_000));
            assert!(parse::<SagaDefinition>(&text).is_err(), "{open}");
        }
    }
}

#[test]
fn broken_json_is_not_read_as_yaml() {
    for text in [
        r#"{"id": "20", "qty": 1,200}"#,
        r#"{"amount": 12,50}"#,
        r#"{"amount": NaN}"#,
        r#"[{"lines": [{"qty": 1,200, "a": 1}]}]"#,
        "{'coupon': None, 'gift': False, 'amount': nan}",
        "order: {qty: 1,200}",
    ] {
        for meant in [Format::Json, Format::Yaml] {
            let error = parse_as::<Value>(text, meant).unwrap_err();
            assert!(error.is_malformed && error.at.is_some(), "{text}: {error}");
        }
    }
    assert!(json::<Value>(r#"{"qty": 1,200}"#).unwrap_err().why.contains("comma in a number"));
    assert!(parse_as::<Value>("a: 1", Format::Json).is_err());
    let fine = json!({ "a": null, "b": [1, 200], "c": "None" });
    assert_eq!(parse::<Value>("{a: , b: [1,200], c: None, }").unwrap(), fine);
}

#[test]
fn a_text_keeps_its_spelling_beside_json_that_is_kept() {
    let yaml = "{name: 1.10, resource: events, events: [{stream: +49, type: 12e3, data: {a: 1}}]}";
    let branch = serde_json::to_value(parse::<Branch>(yaml).unwrap()).unwrap();
    assert_eq!(branch["name"], "1.10");
    assert_eq!(branch["events"], json!([{ "stream": "+49", "type": "12e3", "data": { "a": 1 } }]));
}

#[test]
fn a_whole_number_beyond_64_bits_is_not_kept_even_if_a_float_has_its_value() {
    for number in ["1000000000000000000000", "-1000000000000000000000", "18446744073709551616"] {
        assert!(!handfast_saga::is_kept(&format!("[{number}]")), "{number}");
    }
    for number in ["18446744073709551615", "-9223372036854775808", "1e21", "1.5"] {
        assert!(handfast_saga::is_kept(&format!("[{number}]")), "{number}");
    }
}
