//! What makes two requests the same.

use handfast_client::idempotency::Rule;

use super::kit::{in_memory, request, send};

const KEY: &str = "idempotency-key: k";
const JSON: &str = "content-type: application/json";

/// Sends two requests, and returns the parts in which they differ.
async fn differ(
    rule: Rule,
    (line, headers, body): (&str, &[&str], &[u8]),
    (other_line, other_headers, other_body): (&str, &[&str], &[u8]),
) -> Option<String> {
    let (app, count) = in_memory(rule);
    let first = send(&app, request(line, &[&[KEY], headers].concat(), body.to_vec())).await;
    assert_eq!((first.status, first.text()), (200, "1"));
    let headers = [&[KEY], other_headers].concat();
    let second = send(&app, request(other_line, &headers, other_body.to_vec())).await;
    assert_eq!(count.get(), 1);
    if second.status == 200 {
        assert!(second.is_replay());
        return None;
    }
    assert_eq!((second.status, &*second.code()), (422, "key_reused"));
    let problem: serde_json::Value = serde_json::from_slice(&second.body).unwrap();
    let parts: Vec<String> = serde_json::from_value(problem["differs"].clone()).unwrap();
    Some(parts.join(", "))
}

/// Whether two bodies with these headers are the same.
async fn same(one: (&[&str], &[u8]), other: (&[&str], &[u8])) -> bool {
    let line = "POST /payments";
    let one = (line, one.0, one.1);
    match differ(Rule::default(), one, (line, other.0, other.1)).await.as_deref() {
        None => true,
        Some("body") => false,
        Some(other) => panic!("{other}"),
    }
}

#[tokio::test]
async fn method_path_and_query_make_the_request() {
    let first = ("POST /payments?a=1", &[][..], &b""[..]);
    assert_eq!(differ(Rule::default(), first, first).await, None);
    for (line, part) in [
        ("PUT /payments?a=1", "method"),
        ("POST /payments/1?a=1", "path"),
        ("POST /payments?a=2", "query"),
        ("PATCH /payments", "method, query"),
    ] {
        assert_eq!(differ(Rule::default(), first, (line, &[], b"")).await.as_deref(), Some(part));
    }
}

#[tokio::test]
async fn json_is_compared_by_value() {
    let first = (&[JSON][..], &br#"{"amount": 1, "to": "\u00e9"}"#[..]);
    for (headers, body) in [
        (JSON, "{\"to\":\"é\",\n\"amount\":1.0}"),
        ("content-type: application/json; charset=utf-8", r#"{"amount":1e0,"to":"é"}"#),
        ("content-type: Application/JSON;charset=UTF-8", "\u{feff}{\"amount\":1,\"to\":\"é\"}"),
        ("content-type: application/vnd.bank.v1+json", r#"{"amount":1,"to":"é"}"#),
    ] {
        assert!(same(first, (&[headers], body.as_bytes())).await, "{headers} {body}");
    }
    for body in [r#"{"amount":2,"to":"é"}"#, r#"{"amount":"1","to":"é"}"#, r#"{"amount":1}"#, ""]
    {
        assert!(!same(first, (&[JSON], body.as_bytes())).await, "{body}");
    }
    let big = |digits: &str| format!("[{digits}]").into_bytes();
    let (one, other) = (big("9007199254740993"), big("9007199254740992"));
    assert!(!same((&[JSON], &one), (&[JSON], &other)).await);
}

#[tokio::test]
async fn other_bodies_are_compared_by_their_bytes() {
    let text = &["content-type: text/plain"][..];
    assert!(same((text, b"{ }"), (text, b"{ }")).await);
    assert!(!same((text, b"{ }"), (text, b"{}")).await);
    // JSON that is not UTF-8, is compressed, or is broken.
    assert!(!same((&[JSON], b"\"\xe9\""), (&[JSON], b"\"\xe8\"")).await);
    assert!(same((&[JSON], b"\"\xe9\""), (&[JSON], b"\"\xe9\"")).await);
    let packed = &[JSON, "content-encoding: gzip"][..];
    assert!(!same((packed, b"{ }"), (packed, b"{}")).await);
    assert!(!same((&[JSON], b"{ "), (&[JSON], b"{")).await);
}

/// Clients choose another boundary for each attempt.
#[tokio::test]
async fn forms_with_files_are_compared_without_their_boundary() {
    let form = |boundary: &str, value: &str| {
        let kind = format!("content-type: multipart/form-data; boundary=\"{boundary}\"");
        let name = "Content-Disposition: form-data; name=\"a\"";
        (kind, format!("--{boundary}\r\n{name}\r\n\r\n{value}\r\n--{boundary}--\r\n"))
    };
    let (kind, body) = form("x1", "1");
    for (boundary, value, is_same) in [("x1", "1", true), ("yy2", "1", true), ("yy2", "2", false)] {
        let (other_kind, other) = form(boundary, value);
        let is = same((&[&kind], body.as_bytes()), (&[&other_kind], other.as_bytes())).await;
        assert_eq!(is, is_same, "{boundary} {value}");
    }
}

#[tokio::test]
async fn a_rule_chooses_headers_and_fields() {
    let rule = || Rule {
        headers: vec!["X-Tenant".into()],
        fields: vec!["/order/id".into(), "/sum".into()],
        ..Rule::default()
    };
    let line = "POST /payments";
    let first =
        (line, &[JSON, "x-tenant: a"][..], &br#"{"order":{"id":7},"sum":1,"sent":"12:00"}"#[..]);
    let later = &br#"{"order":{"id":7},"sum":1,"sent":"12:01"}"#[..];
    assert_eq!(differ(rule(), first, (line, &[JSON, "x-tenant: a"], later)).await, None);
    let other = differ(rule(), first, (line, &[JSON, "x-tenant: b"], later)).await;
    assert_eq!(other.as_deref(), Some("header x-tenant"));
    for (body, parts) in [
        (r#"{"order":{"id":8},"sum":1}"#, "body /order/id"),
        (r#"{"order":{"id":7}}"#, "body /sum"),
        (r#"{"order":{"id":7},"sum":null}"#, "body /sum"),
        ("no JSON", "body"),
    ] {
        let other = (line, &[JSON, "x-tenant: a"][..], body.as_bytes());
        assert_eq!(differ(rule(), first, other).await.as_deref(), Some(parts), "{body}");
    }
}

#[tokio::test]
async fn a_body_with_none_of_the_fields_counts_as_a_whole() {
    let rule = || Rule { fields: vec!["/amount".into(), "/to".into()], ..Rule::default() };
    let with = |body: &'static str| ("POST /payments", &[JSON][..], body.as_bytes());
    let first = with(r#"{"sum":1}"#);
    assert_eq!(differ(rule(), first, with(r#"{ "sum": 1.0 }"#)).await, None);
    for other in [r#"{"sum":2}"#, "[]"] {
        assert_eq!(differ(rule(), first, with(other)).await.as_deref(), Some("body"), "{other}");
    }
}
