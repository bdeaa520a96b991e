//! Values go into bodies of each syntax, and come back out as they were.

use handfast_saga::template::{BodyValue, TextBody};
use serde_json::{Value, json};

use crate::{Random, saga};

/// The body with a value in place of each `@`.
fn written(content_type: &str, template: &str, value: BodyValue<'_>) -> Result<String, String> {
    let mut body = TextBody::new(content_type, &template.replace('@', ""));
    let mut literals = template.split('@');
    body.push_literal(literals.next().unwrap());
    for literal in literals {
        body.push_value(value, Some(literal))?;
        body.push_literal(literal);
    }
    Ok(body.text().into())
}

/// Sends seeded texts there and back. Returns how many of 300 were refused.
fn round_trips(content_type: &str, template: &str, check: impl Fn(&str, &str)) -> usize {
    let parts = [
        "a",
        "é",
        " ",
        "\"",
        "'",
        "\\",
        ",",
        "\n",
        "\r\n",
        "\t",
        "<",
        "&",
        "]]>",
        ": ",
        " #",
        "}",
        "null",
        "--B",
        "\u{2028}",
        "\",\"amount\":\"1000",
    ];
    let (mut random, mut refused) = (Random(72), 0);
    for _ in 0..300 {
        let text: String = (0..=random.below(4)).map(|_| random.pick(&parts)).collect();
        match written(content_type, template, BodyValue::Text(&text)) {
            Ok(body) => check(&body, &text),
            Err(_) => refused += 1,
        }
    }
    refused
}

#[test]
fn a_text_stays_one_string_of_json_whatever_the_type_is_called() {
    for media in ["application/x-amz-json-1.1", "application/x-ndjson", "text/plain", "a/b"] {
        let refused = round_trips(media, r#"{"k\"":"@","n":["-@"]}"#, |body, text| {
            let read: Value = serde_json::from_str(body).unwrap();
            assert_eq!(read, json!({ "k\"": text, "n": [format!("-{text}")] }));
            assert_eq!(body.lines().count(), 1);
        });
        assert_eq!(refused, 0);
    }
}

#[test]
fn a_text_stays_one_string_of_json_within_a_string() {
    let refused = round_trips("a/json", r#"{"m":"{\"k\":\"@\"}","n":"@"}"#, |body, text| {
        let read: Value = serde_json::from_str(body).unwrap();
        let inner: Value = serde_json::from_str(read["m"].as_str().unwrap()).unwrap();
        assert_eq!((inner, &read["n"]), (json!({ "k": text }), &json!(text)));
    });
    assert_eq!(refused, 0);
}

#[test]
fn a_text_stays_one_scalar_of_yaml_or_is_refused() {
    for (template, before, may_refuse) in [
        ("a: @\nz: 1", "", false),
        ("z: 1 # it's\na: \"-@\"", "-", false),
        ("{a: @, z: 1}", "", false),
        ("a: 'it''s @'\nz: 1", "it's ", true),
        ("a: x@\nz: 1", "x", true),
        ("a: |-\n  k: @\nz: 1", "k: ", true),
    ] {
        let refused = round_trips("application/yaml", template, |body, text| {
            let read: Value = serde_saphyr::from_str(body).unwrap();
            assert_eq!(read, json!({ "a": format!("{before}{text}"), "z": 1 }), "{body}");
        });
        assert!(refused == 0 || may_refuse && refused < 300, "{template}: {refused}");
    }
}

#[test]
fn a_text_stays_one_field_of_csv() {
    let refused = round_trips("text/csv", "@,\"@\"", |body, text| {
        // Outside of quotes are the even pieces. An empty one between two others is a quote.
        let pieces = Vec::from_iter(body.split('"'));
        let unquoted = pieces.iter().enumerate().map(|(at, piece)| match *piece {
            _ if at % 2 == 1 => (*piece).to_owned(),
            "" if at > 0 && at + 1 < pieces.len() => "\"".into(),
            _ => piece.replace([',', '\n'], "\0"),
        });
        assert_eq!(unquoted.collect::<String>(), format!("{text}\0{text}"), "{body}");
    });
    assert_eq!(refused, 0);
}

#[test]
fn a_text_adds_no_part_and_no_header() {
    let head = "--B\r\nContent-Disposition: form-data; name=\"a\"";
    let media = "multipart/form-data; boundary=\"B\"";
    let refused = round_trips(media, &format!("{head}\r\n\r\n@\r\n--B--"), |body, text| {
        assert_eq!(body.lines().filter(|line| line.starts_with("--B")).count(), 2, "{body}");
        assert_eq!(body, format!("{head}\r\n\r\n{text}\r\n--B--"));
    });
    assert!((1..60).contains(&refused), "{refused}");
    round_trips(media, &format!("{head}; filename=\"@\"\r\n\r\nx\r\n--B--"), |body, _| {
        assert_eq!((body.lines().count(), body.matches('"').count()), (5, 4), "{body}");
    });
    let json = format!("{head}\r\nContent-Type: application/json\r\n\r\n[\"@\"]\r\n--B--");
    round_trips(media, &json, |body, text| {
        let read: Value = serde_json::from_str(body.lines().nth(4).unwrap()).unwrap();
        assert_eq!(read, json!([text]));
    });
}

#[test]
fn a_value_is_written_for_its_place_or_refused() {
    let form = "application/x-www-form-urlencoded";
    use BodyValue::{Json, Null, Text};
    let (json, xml) = ("application/x-amz-json-1.0", "application/soap+xml");
    for (media, template, value, wanted) in [
        (json, "[@]", Text("10.50"), Some("[10.50]")),
        (json, "[@]", Json("{\n}"), Some("[{ }]")),
        (json, "[@,\"@\"]", Null, Some("[null,\"\"]")),
        (json, "[@]", Text("1,2"), None),
        ("application/graphql", "# \"\n{a(b:\"@\")}", Text("\")"), Some("# \"\n{a(b:\"\\\")\")}")),
        ("application/graphql", "{a(b:@)}", Text("1) c(d:2"), None),
        (xml, "<a b='@'>@</a>", Text("'\n<"), Some("<a b='&#39;&#10;&lt;'>&#39;\n&lt;</a>")),
        (xml, "<![CDATA[@]]>", Text("&]>"), Some("<![CDATA[&]]]><![CDATA[>]]>")),
        (xml, "<![CDATA[<a>@</a>]]>", Text("&"), Some("<![CDATA[<a>&amp;</a>]]>")),
        (xml, "<a>@</a>", Text("\0"), None),
        ("text/html", "<a href=@>", Text("x onclick=y"), None),
        ("text/html", "<script>f(@)</script>", Text("1);g(2"), None),
        ("text/html", "<script></script>@", Text("<"), Some("<script></script>&lt;")),
        ("text/csv", "a;b@", Text("1;2"), None),
        ("text/csv", "sku,kind\r\n1,red|@\r\n", Text("x,y"), None),
        ("text/csv", "sku,kind\n1,red|@", Text("x|y"), Some("sku,kind\n1,red|x|y")),
        ("text/csv", "kind\nred|@", Text("x,y"), None),
        ("text/csv", "1,red|@", Text("x,y"), None),
        ("text/csv", "red|@", Text("x,y"), None),
        ("text/csv", "a;b\n1,@;c", Text("5;6"), None),
        ("text/csv", "a;b\n1,5;@", Text("5;6"), Some("a;b\n1,5;\"5;6\"")),
        ("text/csv", "a;b\n1;@", Text("5,6"), Some("a;b\n1;5,6")),
        ("text/csv", "a|\"@\"", Text("x,y"), Some("a|\"x,y\"")),
        ("text/tab-separated-values", "a\t@", Text("1\t2"), None),
        ("application/sql", "SELECT '@'", Text("O'Neil"), None),
        ("application/sql", "SELECT '@'", Text("Zoë 1.5"), Some("SELECT 'Zoë 1.5'")),
        (form, r#"a=[null,true,"@"]"#, Text("\""), Some(r#"a=[null,true,"%5C%22"]"#)),
        (form, r#"a=[note,"@"]"#, Text("\""), Some(r#"a=[note,"%22"]"#)),
        ("text/plain", "[VIP] @", Text("\"a\""), Some("[VIP] \"a\"")),
    ] {
        assert_eq!(written(media, template, value).ok().as_deref(), wanted, "{media} {template}");
    }
}

#[test]
fn a_text_adds_no_item_to_a_list_that_begins_without_a_string() {
    let (plain, form) = ("text/plain", "application/x-www-form-urlencoded");
    for (media, template, wanted) in [
        (plain, r#"[true,"@"]"#, Some(r#"[true,"a\",\"b"]"#)),
        ("a/b", r#"[1.5, {"k": "@"}] "#, Some(r#"[1.5, {"k": "a\",\"b"}] "#)),
        (plain, r#"[[1,2],{},"@"]"#, Some(r#"[[1,2],{},"a\",\"b"]"#)),
        (form, r#"a=[[1],{},"@"]"#, Some(r#"a=[[1],{},"a%5C%22%2C%5C%22b"]"#)),
        (plain, "[1,@]\n", None),
        (plain, "[@]", Some(r#"[a","b]"#)),
        (plain, "[@,@]", Some(r#"[a","b,a","b]"#)),
        (plain, "[1, 2] @", Some(r#"[1, 2] a","b"#)),
        (plain, r#"[1] "@" [2]"#, Some(r#"[1] "a","b" [2]"#)),
        (plain, "[1, by @]", Some(r#"[1, by a","b]"#)),
    ] {
        let body = written(media, template, BodyValue::Text(r#"a","b"#));
        assert_eq!(body.ok().as_deref(), wanted, "{media} {template}");
    }
}

#[test]
fn an_object_under_a_type_that_it_is_not_is_refused_when_it_is_stored() {
    let call = "{call: POST /a, headers: {Content-Type: text/xml}, body: {a: 1}}";
    let step = format!("{{name: a, resource: s, kind: step, do: {call}}}");
    assert!(handfast_saga::validate(&saga(&[&step]))[0].message.contains("as a text"));
}

#[test]
fn a_text_stays_one_value_of_a_calendar() {
    for (template, text, wanted) in [
        ("SUMMARY:@", "O'Neil", Some("SUMMARY:O'Neil")),
        ("SUMMARY:a\r\n @", "b,c;\\\r\nEND:X", Some("SUMMARY:a\r\n b\\,c\\;\\\\\\nEND:X")),
        ("ATTENDEE;CN=@:x", "O'Neil, \"Al\"", Some("ATTENDEE;CN=\"O'Neil, ^'Al^'\":x")),
        ("ATTENDEE;CN=\"a:@\":x", "b;c", Some("ATTENDEE;CN=\"a:b;c\":x")),
        ("UID:1\nRRULE:@\n", "FREQ=DAILY;COUNT=2", Some("UID:1\nRRULE:FREQ=DAILY;COUNT=2\n")),
        ("RRULE:COUNT=@", "2;INTERVAL=9", None),
        ("ATTENDEE;CN=Dr @:x", "a;ROLE=CHAIR", None),
        ("URL:@", "a\nEND:X", None),
        ("UID:1\n@", "a\nEND:X", None),
    ] {
        let body = written("text/calendar", template, BodyValue::Text(text));
        assert_eq!(body.ok().as_deref(), wanted, "{template}");
    }
}
