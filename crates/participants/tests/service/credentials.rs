//! Credentials that a service repeats.

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use handfast_core::{plan::Verb, vote::Reply};
use handfast_participants::Participant;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::json;

use super::bed::{Bed, Said, call, settings};

const KEY: &str = "Zk9/q+Lm4&x<Tw7_Rb2?Vn5~8>=";

/// A service that answers with the status and the body that the request's body has.
async fn echo() -> Bed {
    Bed::start(|_, request| {
        let (head, body) = request.split_once("\r\n\r\n").unwrap().1.split_once('|').unwrap();
        Said::With(head.into(), body.into())
    })
    .await
}

fn with_headers(bed: &Bed, headers: &[(&str, &str)]) -> std::sync::Arc<dyn Participant> {
    let mut settings = settings(&bed.url("/"));
    settings.service.headers = headers.iter().map(|(a, b)| ((*a).into(), (*b).into())).collect();
    settings.service.signing_secret = Some("signing-0123456789".into());
    handfast_participants::open(settings).unwrap()
}

async fn shown(service: &dyn Participant, head: &str, body: &str) -> String {
    let mut call = call(Verb::Do);
    call.call.body = format!("{head}|{body}");
    match service.call(call).await {
        Reply::Broken(text) | Reply::Unknown(text) => text,
        Reply::Refused(refusal) => refusal.message,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_key_is_hidden_however_it_is_written() {
    let bed = echo().await;
    let service = with_headers(&bed, &[("X-Api-Key", KEY)]);
    let each = |write: &dyn Fn(u8) -> String| KEY.bytes().map(write).collect::<String>();
    let in_url = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
    let in_html = KEY.replace('&', "&amp;").replace('<', "&lt;").replace('/', "&#x2F;");
    for written in [
        KEY.into(),
        KEY.to_uppercase(),
        KEY[..14].into(),
        KEY.replace('/', "\\/"),
        KEY.replace('+', " "),
        each(&|byte| format!("\\u{byte:04x}")),
        each(&|byte| format!("&#{byte};")),
        each(&|byte| format!("{byte:02X}")),
        in_url(KEY),
        in_url(&in_url(KEY)),
        in_html.replace('&', "\\u0026"),
        in_html,
        STANDARD.encode(KEY),
        URL_SAFE_NO_PAD.encode(KEY),
        "signing-0123456789".into(),
    ] {
        let text = shown(&*service, "401", &format!("é ({written}) is wrong")).await;
        assert_eq!(text, "it answered 401 Unauthorized: é ([hidden]) is wrong", "{written}");
    }
    for before in ["a", "ab", "abc"] {
        let text = shown(&*service, "500", &STANDARD.encode(format!("{before}{KEY}z"))).await;
        assert!(text.contains("[hidden]") && text.len() < 64, "{text}");
    }
    let moved = format!("302\nlocation: /login/{}\r\n", in_url(KEY));
    assert!(shown(&*service, &moved, "").await.contains(" to /login/[hidden], "));
    let packed = format!("200\ncontent-encoding: {KEY}\r\n");
    assert!(shown(&*service, &packed, "x").await.contains("`[hidden]`"));
}

#[tokio::test]
async fn no_limit_leaves_the_beginning_of_a_key() {
    let bed = echo().await;
    let service = with_headers(&bed, &[("X-Api-Key", KEY)]);
    for (status, filler, length) in [("401", ".", 1024 - 30), ("422", " ", 64 * 1024)] {
        for left in [3, 11, 20] {
            let text = shown(&*service, status, &(filler.repeat(length - left) + KEY)).await;
            assert!(!text.contains(&KEY[..3]), "{status} {left}: {text}");
        }
    }
}

#[tokio::test]
async fn parts_and_earlier_values_are_hidden_but_not_what_describes_a_request() {
    let bed = echo().await;
    let basic = format!("Basic {}", STANDARD.encode("shop:open-sesame"));
    let service = with_headers(
        &bed,
        &[
            ("Authorization", &basic),
            ("Cookie", "theme=dark; sid=8f14e45fce"),
            ("X-Acme", "correct horse"),
            ("X-Pin-Key", "20261230"),
            ("X-Api-Version", "2024-06-20"),
        ],
    );
    service.set_headers(&[("X-Api-Key".into(), KEY.into())]).unwrap();
    let refusal = |[a, b, c, d]: [&str; 4], pin| json!([a, b, { c: d }, pin, 7, "2024-06-20"]);
    let sent = refusal(["open-sesame", "8f14e45fce", "correct horse", KEY], json!(20_261_230));
    let wanted = refusal(["[hidden]"; 4], json!("[hidden]"));
    assert_eq!(shown(&*service, "422", &sent.to_string()).await, wanted.to_string());
    assert!(shown(&*service, "401", &basic).await.ends_with(": Basic [hidden]"));
}

#[tokio::test]
async fn a_value_loses_only_what_is_certainly_a_credential() {
    let tenant = "3f2504e04f8911d39a0c0305";
    let headers = [
        ("X-Api-Key", KEY),
        ("X-Shop", "berlin-mitte"),
        ("X-Pass", "password"),
        ("X-Tenant", tenant),
    ];
    let service = with_headers(&echo().await, &headers);
    let service = service.as_service().unwrap();
    let plain = json!({ "shop": ["berlin-mitte", tenant], "password": &KEY[..20] }).to_string();
    assert_eq!(service.without_credentials(&plain), None);
    let hidden = service.without_credentials(&format!(r#"{{"n": 1.10, "key": "a {KEY}"}}"#));
    assert_eq!(hidden.as_deref(), Some(r#"{"n": 1.10, "key": "a [hidden]"}"#));
}

#[tokio::test]
async fn a_name_in_a_header_changes_no_output_and_no_refusal() {
    let (bed, account) = (echo().await, "AC0a1b2c3d0a1b2c3d0a1b2c3d0a1b2c3d");
    let basic = |login: &str| format!("Basic {}", STANDARD.encode(login));
    for (name, value, repeated) in [
        ("X-Source", "checkout", "checkout_closed"),
        ("X-Merchant-Id", "10000001", "10000001"),
        ("X-Auth-Email", "billing@example.com", "billing@example.com"),
        ("X-Routing-Key", "orders.created", "orders.created"),
        ("Authorization", &basic("billing@example.com:sesame-1"), "billing@example.com"),
        ("Authorization", &basic(&format!("{account}:9f8e7d6c9f8e7d6c9f8e7d6c9f8e7d6c")), account),
    ] {
        let service = with_headers(&bed, &[(name, value)]);
        let body = json!({ repeated: repeated }).to_string();
        assert_eq!(service.as_service().unwrap().without_credentials(&body), None);
        assert_eq!(shown(&*service, "422", &body).await, body);
        assert!(shown(&*service, "401", &body).await.contains("[hidden]"), "{name}");
    }
    let key_as_user = basic(&format!("{account}:api_token"));
    for header in [("X-Routing-Key", account), ("Authorization", &key_as_user)] {
        let hidden =
            with_headers(&bed, &[header]).as_service().unwrap().without_credentials(account);
        assert_eq!(hidden.as_deref(), Some("[hidden]"), "{header:?}");
    }
}

#[tokio::test]
async fn a_shard_s_token_is_hidden() {
    let bed = Bed::start(|_, request| Said::With("401".into(), request.into())).await;
    let settings = crate::http::settings(&bed.url(""), Some("shard-token-1"));
    let why = handfast_participants::open(settings).unwrap().in_doubt().await.unwrap_err().0;
    assert!(why.contains("Bearer [hidden]"), "{why}");
}
