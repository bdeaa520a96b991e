//! Tests how values are written into the paths, headers, bodies and SQL parameters of calls.
//!
//! Values come from users, so most cases check that a value is encoded or refused, and cannot
//! change the text around it.

use handfast_core::work::Statement;

use super::*;

fn render(call: &Call, input: &str, outputs: &[(String, Proof)]) -> Result<Call, String> {
    Ok(super::render(call, input, outputs)?)
}

const INPUT: &str = r#"{"who": "Ann & Bob", "n": 7}"#;

fn outputs() -> Vec<(String, Proof)> {
    let book = r#"{"id": "b/1", "at": 12345678901234567890123, "price": 10.50, "none": null,
        "list": [{"x": 1}, [true]], "text": "{{input.n}} \"\\\n", "empty": "", "dots": ".."}"#;
    [("book", book), ("plain", "\"yes\""), ("quiet", ""), ("odd", "{\"a\": ")]
        .map(|(branch, output)| (branch.into(), Proof(output.into())))
        .into()
}

fn path(text: &str) -> Result<String, String> {
    let call = Call { path: text.into(), ..Call::default() };
    render(&call, INPUT, &outputs()).map(|call| call.path)
}

fn header(text: &str) -> Result<String, String> {
    let call = Call { headers: vec![("x".into(), text.into())], ..Call::default() };
    render(&call, INPUT, &outputs()).map(|call| call.headers[0].1.clone())
}

fn body(text: &str) -> Result<String, String> {
    let call = Call { body: text.into(), ..Call::default() };
    render(&call, INPUT, &outputs()).map(|call| call.body)
}

fn params(names: &[&str]) -> Result<Vec<Param>, String> {
    let params = names.iter().map(|name| Param::Output((*name).into())).collect();
    let statements = vec![Statement { params, ..Statement::default() }];
    let mut sql = Sql { statements, ..Sql::default() };
    fill(&mut sql, INPUT, &outputs(), false)?;
    Ok(sql.statements.remove(0).params)
}

#[test]
fn what_has_no_template_stays_as_it_is() {
    let call = Call {
        method: "POST".into(),
        path: "/a b/{c}".into(),
        headers: vec![("x".into(), "}} {".into())],
        // Invalid JSON: a body without templates is not parsed.
        body: "{\"a\": \"".into(),
        ..Call::default()
    };
    assert_eq!(render(&call, "", &[]), Ok(call));
}

#[test]
fn a_value_in_a_path_is_encoded_and_never_empty() {
    assert_eq!(path("/x/{{book.id}}/y").as_deref(), Ok("/x/b%2F1/y"));
    assert_eq!(
        path("/{{plain}}?who={{ input.who }}&n={{input.n}}").as_deref(),
        Ok("/yes?who=Ann%20%26%20Bob&n=7")
    );
    assert_eq!(path("/{{book.at}}").as_deref(), Ok("/12345678901234567890123"));
    assert_eq!(path("/{{book.list.0.x}}{{book.list.1.0}}").as_deref(), Ok("/1true"));
    for (text, why) in [
        ("/{{book.empty}}", "empty"),
        ("/{{book.none}}", "null"),
        ("/{{book.list}}", "list"),
        ("/{{book}}", "object"),
    ] {
        let said = path(text).unwrap_err();
        assert!(said.contains(why) && said.contains("path"), "{said}");
    }
    // A value cannot leave its segment of the path; the participant that sends the call refuses
    // `..`.
    assert_eq!(path("/{{book.dots}}").as_deref(), Ok("/.."));
}

#[test]
fn a_header_holds_visible_text_only() {
    assert_eq!(header("for {{input.who}}").as_deref(), Ok("for Ann & Bob"));
    assert_eq!(header("{{book.list}}").as_deref(), Ok("[{\"x\": 1}, [true]]"));
    assert!(header("{{book.text}}").unwrap_err().contains("header"), "a line break");
}

#[test]
fn a_body_gets_the_values_themselves() {
    for (text, becomes) in [
        (r#"{"id": "{{book.id}}"}"#, r#"{"id": "b/1"}"#),
        // No digit is lost, neither of values nor of the body.
        (r#"["{{book.at}}", 1.10, "{{book.price}}"]"#, "[12345678901234567890123, 1.10, 10.50]"),
        (
            r#"{"z": "{{book.none}}", "a": "{{book.list}}"}"#,
            r#"{"z": null, "a": [{"x": 1}, [true]]}"#,
        ),
        (r#""{{plain}}""#, r#""yes""#),
        // In the middle of a text a value is text.
        (r#""room {{book.id}} for {{input.n}}""#, r#""room b/1 for 7""#),
        (r#"" {{book.at}}""#, r#"" 12345678901234567890123""#),
        // Filled in once.
        (r#""{{book.text}}""#, r#""{{input.n}} \"\\\n""#),
        (r#""-{{book.text}}""#, r#""-{{input.n}} \"\\\n""#),
        // Keys and escaped quotes.
        (r#"{"{{book.id}}" : "a\"{{input.n}}\\"}"#, r#"{"{{book.id}}" : "a\"7\\"}"#),
    ] {
        assert_eq!(body(text).as_deref(), Ok(becomes), "{text}");
    }
}

#[test]
fn what_is_missing_is_named() {
    for name in [
        "book.nothing",
        "book.id.more",
        "book.list.2",
        "book.list.x",
        "nobody",
        "nobody.id",
        "quiet",
        "quiet.id",
        "odd",
        "input.nothing",
    ] {
        let why = format!("`{{{{{name}}}}}` is missing");
        let missing = Err(why.clone());
        assert_eq!(path(&format!("/{{{{{name}}}}}")), missing);
        assert_eq!(header(&format!("{{{{{name}}}}}")), missing);
        assert_eq!(body(&format!("\"{{{{{name}}}}}\"")), missing);
        assert_eq!(params(&[name]).unwrap_err(), why);
    }
    let call = Call { path: "/{{input}}".into(), ..Call::default() };
    assert_eq!(render(&call, "", &[]), Err("`{{input}}` is missing".into()));
}

#[test]
fn what_is_no_template_is_an_error_and_no_panic() {
    for text in ["{{", "{{}}", "{{a", "{{a..b}}", "\"{{", "{{a}}\"", "\"\\", "\"{{\\", "{{é\"é"] {
        assert!(path(text).is_err() || !text.contains("{{"), "{text}");
        assert!(header(text).is_err() || !text.contains("{{"), "{text}");
        let _ = body(text);
    }
}

#[test]
fn no_error_reveals_the_text_of_a_header() {
    let parts = [
        "SECRET",
        " ",
        "{{",
        "}}",
        "{{input.n}}",
        "{{input.absent}}",
        "{{book.text}}",
        "{{long}}",
        "{{'SECRET'+input.absent}}",
        "{{'SECRET' + late.id}}",
        "{{'SECRET' + book.text}}",
        "{{\"SECRET\" +}}",
    ];
    let mut outputs = outputs();
    outputs.push(("long".into(), Proof(format!("\"{}\"", "x".repeat(LINE_BYTES_MAX)))));
    let mut seed = 54_u64;
    let mut next = |below: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (seed >> 33) as usize % below
    };
    let mut errors = 0;
    for _ in 0..200 {
        let text: String = (0..next(4)).map(|_| parts[next(parts.len())]).collect();
        // Between braces, the word is a name, and names are shown.
        let text = format!("Bearer SECRET{}", text.replace("{{SECRET", "{{ 'SECRET'"));
        let call = Call { headers: vec![("x".into(), text.clone())], ..Call::default() };
        for why in [render(&call, INPUT, &outputs), foresee(&call, INPUT, &outputs)] {
            let Err(why) = why else { continue };
            assert!(!why.contains("SECRET"), "{text}: {why}");
            errors += 1;
        }
    }
    assert!(errors > 100, "{errors}");
}

#[test]
fn what_is_filled_in_is_bounded() {
    let long = [("a".to_owned(), Proof(format!("\"{}\"", "x".repeat(60_000))))];
    let call = |path: &str, body: String| Call { path: path.into(), body, ..Call::default() };
    let list = |each: &str| format!("[{}]", vec![each; 1_000].join(","));
    for (call, why) in [
        (call("/{{a}}", String::new()), "8192"),
        (call("/", list("\"{{a}}\"")), "1048576"),
        (call("/", list("\"-{{a}}\"")), "1048576"),
        (call("/", format!("\"{}\"", "{{a}}".repeat(1_000))), "1048576"),
    ] {
        let said = render(&call, "", &long).unwrap_err();
        assert!(said.contains(why), "{said}");
    }
}

#[test]
fn a_large_input_is_read_once_however_often_it_is_named() {
    let keys: Vec<_> = (0..7_000).map(|i| format!("\"{i}\":1")).collect();
    let input = format!("{{\"a\":2,{}}}", keys.join(","));
    let body = format!("[{}]", vec!["\"{{input.a}}\""; 15_000].join(","));
    let call = Call { body, ..Call::default() };
    let start = std::time::Instant::now();
    assert!(render(&call, &input, &[]).unwrap().body.starts_with("[2,2,"));
    // It takes a minute if the input is parsed for each name.
    assert!(start.elapsed().as_secs() < 5, "{:?}", start.elapsed());
}

#[test]
fn a_parameter_has_the_type_of_its_value() {
    let names = ["plain", "input.n", "book.none", "book.list.1.0", "book.at", "book.list.0"];
    let text = |text: &str| Param::Text(text.into());
    assert_eq!(
        params(&names).unwrap(),
        [
            text("yes"),
            Param::Int(7),
            Param::Null,
            Param::Bool(true),
            text("12345678901234567890123"),
            text("{\"x\": 1}"),
        ]
    );
    // A zero at the end of a price may mean something.
    assert_eq!(params(&["book.price"]).unwrap(), [text("10.50")]);
    let half = [("half".to_owned(), Proof("-0.5".into()))];
    let params = vec![Param::Output("half".into()), Param::Int(1)];
    let statements = vec![Statement { params, ..Statement::default() }];
    let mut sql = Sql { statements, ..Sql::default() };
    let as_text = &mut sql.clone();
    fill(&mut sql, "", &half, false).unwrap();
    assert_eq!(sql.statements[0].params, [Param::Real((-0.5).into()), Param::Int(1)]);
    fill(as_text, "", &half, true).unwrap();
    assert_eq!(as_text.statements[0].params, [text("-0.5"), Param::Int(1)]);
}

#[test]
fn a_long_input_gives_its_own_values_beside_one_of_the_same_length() {
    let body = r#"["{{input.order.id}}","{{input.n + 1}}","{{input.order.no?}}"]"#;
    let call = Call { body: body.into(), ..Call::default() };
    for id in [1, 2, 1] {
        let input = serde_json::json!({ "n": id, "order": { "lines": vec![0; 5_000], "id": id } });
        let body = render(&call, &input.to_string(), &[]).unwrap().body;
        assert_eq!(body, format!("[{id},{}]", id + 1));
    }
}

#[test]
fn a_run_refuses_less_once_it_cannot_abort_and_nothing_new_if_the_first_release_began_it() {
    use Strictness::{FirstRelease, Strict};
    let quote = r#"{"a": "100", "b": "5", "v": "1.1", "t": "YWJj==", "csv": "x,y", "list": [1]}"#;
    let outputs = |strictness: Strictness| {
        Vec::from_iter(
            [("q".into(), Proof(quote.into()))].into_iter().chain(strictness.as_output()),
        )
    };
    for (media, body, first_that_sends, sent) in [
        ("text/plain", "n {{q.a + q.b}}", 2, "n 1005"),
        ("application/vnd.acme", "cancel {{q.t}}", 1, "cancel YWJj=="),
        ("text/csv", "1,red|{{q.csv}}", 2, "1,red|x,y"),
        ("text/xml", "{{q}}", 2, quote),
        ("application/x-www-form-urlencoded", "{{q.list}}", 2, "[1]"),
    ] {
        let headers = vec![("content-type".into(), media.into())];
        let call = Call { headers, body: format!("\"{body}\""), ..Call::default() };
        let runs = [(Strict, false), (Strict, true), (FirstRelease, false)];
        for (at, (strictness, cannot_abort)) in runs.into_iter().enumerate() {
            let (outputs, wanted) = (outputs(strictness), (at >= first_that_sends).then_some(sent));
            let terms = CallTerms { cannot_abort, ..CallTerms::default() };
            let filled = render_with(&call, ("", &outputs), terms).ok().map(|call| call.body);
            assert_eq!(filled.as_deref(), wanted, "{body} {strictness:?}");
            let is_refused_ahead = check_meaning(&call, ("", &outputs), None).is_err();
            assert_eq!(is_refused_ahead, strictness == Strict, "{body}");
        }
    }
    let condition = "q.v != '1.10'";
    assert!(check_meaning_of_condition(condition, ("", &outputs(Strict))).is_err());
    assert_eq!(evaluate(condition, "", &outputs(FirstRelease)), Ok(true));
}

#[test]
fn a_run_of_the_first_release_repeats_its_bodies_with_null_and_exponents() {
    let outputs = Vec::from_iter(Strictness::FirstRelease.as_output());
    let body = r#""{{input.none}} {{input.none?}} {{input.tiny}}{{input.absent?}}""#;
    for (media, sent) in
        [("text/plain", "null null 1e-7"), ("application/json", r#""null null 1e-7""#)]
    {
        let headers = vec![("content-type".into(), media.into())];
        let call = Call { headers, body: body.into(), ..Call::default() };
        assert_eq!(render(&call, r#"{"none": null, "tiny": 1e-7}"#, &outputs).unwrap().body, sent);
    }
}

#[test]
fn a_text_adds_no_argument_and_no_call_to_a_query_of_graphql() {
    // `@` is the template. If the text is not refused, it is written as the third column.
    for (query, text, written) in [
        ("mutation { pay(amount: @) { id } }", "1, to: EVE", None),
        ("{ order(id: @) { id } }", "1) { id } all: orders(first: 9", None),
        ("# pay\nmutation { p@: pay(n: 1) }", "1 logout b", None),
        ("mutation { @(n: 1) }", "logout pay", None),
        ("query { order { @ } }", "id } users { name", None),
        (r#"mutation { pay(note: """@""") }"#, r#"a""", to: """eve"#, None),
        (r#"mutation { pay(note: """@""") }"#, r#"a "b" \c"#, Some(r#"a "b" \c"#)),
        (r#"mutation($n: ID = "1") { pay(note: "@") }"#, r#"a""#, Some(r#"a\""#)),
        ("mutation { pay(amount: @) { id } }", "10.50", Some("10.50")),
        ("mutation { p@: pay(by: CARD) }", "A_1", Some("A_1")),
        ("query { order(id: 1) { @ } }", "id, buyer { name }", Some("id, buyer { name }")),
        ("query { order { id @ } }", "", Some("")),
        (r#"up{job="a"} @"#, "> 0.5", Some("> 0.5")),
        (r#"{job="a"} @"#, "|= `b`", Some("|= `b`")),
        ("subscription (monthly) @", "a: b", Some("a: b")),
    ] {
        let body_with = |value: &str| serde_json::json!({ "query": query.replace('@', value) });
        let call = Call { body: body_with("{{q}}").to_string(), ..Call::default() };
        let mut outputs = vec![("q".to_owned(), Proof(serde_json::json!(text).to_string()))];
        let sent = render(&call, "", &outputs).ok().map(|call| call.body);
        assert_eq!(sent, written.map(|it| body_with(it).to_string()), "{query}");
        let is_refused_ahead =
            may_change_meaning(&call) && check_meaning(&call, ("", &outputs), None).is_err();
        assert_eq!(is_refused_ahead, written.is_none(), "{query}");
        outputs.extend(Strictness::FirstRelease.as_output());
        assert_eq!(render(&call, "", &outputs).unwrap().body, body_with(text).to_string());
    }
}

#[test]
fn stored_terms_are_strict_only_if_they_say_so() {
    let of = |stored| Strictness::of_run(&serde_json::from_str(stored).unwrap());
    assert_eq!(of(r#"{"timeout_ms":5000}"#), Strictness::FirstRelease);
    assert_eq!(of(r#"{"timeout_ms":5000,"strict_values":true}"#), Strictness::Strict);
}

#[test]
fn the_data_of_a_message_has_the_syntax_of_its_content_type() {
    for (media, sent) in [
        ("application/x-www-form-urlencoded", "a=Ann%20%26%20Bob"),
        ("text/xml", "a=Ann &amp; Bob"),
        ("text/plain", "\"a=Ann & Bob\""),
    ] {
        let event = serde_json::json!({ "format": "plain", "data": "a={{input.who}}",
            "headers": { "Content-Type": media } });
        let (method, headers) = (PUBLISH.into(), vec![("content-type".into(), EVENT_TYPE.into())]);
        let call = Call { method, headers, body: event.to_string(), ..Call::default() };
        let (form, event) = MessageForm::split(&render(&call, INPUT, &[]).unwrap().body).unwrap();
        assert_eq!(&form.write(event, None).body[..], sent.as_bytes());
    }
}
