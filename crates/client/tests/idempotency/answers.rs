//! Which answers are stored, what of them is, and what callers are told if the store is away.

use std::time::{Duration, SystemTime};

use axum::{
    http::HeaderValue,
    response::{AppendHeaders, IntoResponse as _},
};
use handfast_client::{
    idempotency::{Memory, Rule},
    wire::KeyEnd,
};

use super::kit::{Count, Mood, Moody, app, counter, in_memory, post, reaches, status};

/// Sends a request twice to a service that answers with this status. Returns whether it ran twice.
async fn runs_again(code: u16, rule: Rule, said: Option<KeyEnd>) -> bool {
    let count = Count::default();
    let counted = count.clone();
    let app = app(Memory::new(), rule, move |_| {
        counted.add();
        async move {
            let mut response = (status(code), "text").into_response();
            if let Some(said) = said {
                response.extensions_mut().insert(said);
            }
            response
        }
    });
    for _ in 0..2 {
        let answer = post(&app, "k", "").await;
        assert_eq!((answer.status, answer.text()), (code, "text"));
    }
    count.get() == 2
}

#[tokio::test]
async fn the_status_decides_whether_a_request_runs_again() {
    let again = [
        308, 400, 401, 403, 405, 406, 408, 409, 411, 413, 414, 415, 421, 422, 423, 425, 426, 428,
        429, 431,
    ];
    for code in (200..=208).chain(300..=308).chain(400..=431).chain(500..=511) {
        if code != 204 && code != 304 && code != 205 {
            assert_eq!(
                runs_again(code, Rule::default(), None).await,
                again.contains(&code),
                "{code}"
            );
        }
    }
    let rule = || Rule { keep: vec![409], retry: vec![503], ..Rule::default() };
    assert!(!runs_again(409, rule(), None).await);
    assert!(runs_again(503, rule(), None).await);
    assert!(!runs_again(400, rule(), Some(KeyEnd::Failed)).await);
    assert!(runs_again(200, rule(), Some(KeyEnd::Retry)).await);
}

/// After a refusal that is not stored, the corrected request has the same key.
#[tokio::test]
async fn a_refused_request_can_be_corrected() {
    let app = app(Memory::new(), Rule::default(), async |request: axum::extract::Request| {
        let body = axum::body::to_bytes(request.into_body(), 100).await.unwrap();
        if body == "good" { status(200) } else { status(400) }
    });
    assert_eq!(post(&app, "k", "bad").await.status, 400);
    assert_eq!(post(&app, "k", "good").await.status, 200);
    assert_eq!(post(&app, "k", "bad").await.code(), "key_reused");
}

#[tokio::test]
async fn a_replay_has_the_headers_but_no_secrets() {
    let rule = Rule { secret_headers: vec!["X-Voucher".into()], ..Rule::default() };
    let app = app(Memory::new(), rule, async |_| {
        let headers = [
            ("x-voucher", "secret"),
            ("x-auth-token", "secret"),
            ("x-api-key", "secret"),
            ("location", "/payments/1"),
            ("vary", "a"),
            ("vary", "b"),
            ("set-cookie", "session=secret"),
            ("authorization", "secret"),
            ("connection", "x-hop"),
            ("x-hop", "1"),
            ("date", "Thu, 01 Jan 1970 00:00:00 GMT"),
        ];
        let mut token = HeaderValue::from_static("secret");
        token.set_sensitive(true);
        let headers = (AppendHeaders(headers), [("x-token", token)]);
        (status(201), headers.0, headers.1, vec![0, 255])
    });
    let first = post(&app, "k", "").await;
    assert_eq!(first.header("set-cookie"), Some("session=secret"));
    let replay = post(&app, "k", "").await;
    assert_eq!((replay.status, &*replay.body), (201, &[0, 255][..]));
    let expires = httpdate::parse_http_date(replay.header("idempotency-expires").unwrap()).unwrap();
    let left = expires.duration_since(SystemTime::now()).unwrap();
    assert!(left.abs_diff(Duration::from_secs(24 * 3600)) < Duration::from_secs(60), "{left:?}");
    let mut names: Vec<_> = replay.headers.keys().map(|name| name.as_str()).collect();
    names.sort_unstable();
    let expected = [
        "content-length",
        "content-type",
        "idempotency-expires",
        "idempotency-replayed",
        "location",
        "vary",
    ];
    assert_eq!(names, expected);
    assert_eq!(replay.header("vary"), Some("a, b"));
}

#[tokio::test(start_paused = true)]
async fn an_answer_expires() {
    let (app, count) = in_memory(Rule { retain_ms: Some(60_000), ..Rule::default() });
    post(&app, "k", "").await;
    tokio::time::advance(Duration::from_secs(59)).await;
    assert!(post(&app, "k", "").await.is_replay());
    tokio::time::advance(Duration::from_secs(2)).await;
    assert_eq!((post(&app, "k", "other").await.text(), count.get()), ("2", 2));
}

#[tokio::test]
async fn without_the_store_nothing_runs_unless_the_rule_says_so() {
    let store = Moody::new(Mood::Away);
    let (app, count) = counter(store.clone(), Rule::default());
    let refused = post(&app, "k", "").await;
    assert_eq!((refused.status, &*refused.code(), count.get()), (503, "keys_away", 0));
    assert_eq!(refused.header("retry-after"), Some("1"));
    let (app, count) = counter(store, Rule { run_without_store: true, ..Rule::default() });
    assert_eq!(post(&app, "k", "").await.header("idempotency-stored"), Some("false"));
    assert_eq!((post(&app, "k", "").await.text(), count.get()), ("2", 2));
}

/// The caller gets the answer, because the work is done. It is stored when the store is back.
#[tokio::test(start_paused = true)]
async fn an_answer_that_cannot_be_stored_is_given_all_the_same() {
    let store = Moody::new(Mood::Well);
    let mood = store.mood.clone();
    let app = app(store.clone(), Rule::default(), move |_| {
        mood.send_replace(Mood::Away);
        async { "done" }
    });
    let answer = post(&app, "k", "").await;
    assert_eq!((answer.text(), answer.header("idempotency-stored")), ("done", Some("false")));
    store.mood.send_replace(Mood::Well);
    reaches(&store.ends, 2).await;
    let replay = post(&app, "k", "").await;
    assert_eq!((replay.text(), replay.is_replay()), ("done", true));
}

/// The store is away when a request ends that may be tried again. It can be tried later.
#[tokio::test(start_paused = true)]
async fn a_run_is_given_back_when_the_store_is_there_again() {
    let store = Moody::new(Mood::Well);
    let mood = store.mood.clone();
    let app = app(store.clone(), Rule::default(), move |_| {
        let is_first = mood.send_replace(Mood::Away) == Mood::Well;
        async move { status(if is_first { 429 } else { 200 }) }
    });
    assert_eq!(post(&app, "k", "").await.status, 429);
    store.mood.send_replace(Mood::Slow);
    reaches(&store.ends, 2).await;
    // Its lease has ended long ago, but the run still exists.
    tokio::time::sleep(Duration::from_secs(300)).await;
    store.mood.send_replace(Mood::Narrow);
    assert_eq!(post(&app, "k", "").await.status, 200);
}

#[tokio::test]
async fn a_run_that_has_lost_its_key_gives_no_answer() {
    let (app, _) = counter(Moody::new(Mood::GivenAway), Rule::default());
    let answer = post(&app, "k", "").await;
    assert_eq!((answer.status, &*answer.code()), (409, "key_running"));
}

/// The store's limit is lower than the rule's.
#[tokio::test]
async fn an_answer_that_the_store_refuses_is_given_once() {
    let (app, _) = counter(Moody::new(Mood::Narrow), Rule::default());
    let first = post(&app, "k", "").await;
    assert_eq!((first.text(), first.header("idempotency-stored")), ("1", Some("false")));
    assert_eq!(post(&app, "k", "").await.code(), "answer_omitted");
}

#[tokio::test]
async fn a_redirect_frees_the_key_only_if_it_spells_the_same_address_in_another_way() {
    for (location, is_stored) in [
        ("/payments/", false),
        ("https://shop.example/Payments", false),
        ("/payments/7", true),
        ("/payments?paid=7", true),
    ] {
        let redirect = move |_| async move { (status(307), [("location", location)]) };
        let app = app(Memory::new(), Rule::default(), redirect);
        post(&app, "k", "").await;
        assert_eq!(post(&app, "k", "").await.is_replay(), is_stored, "{location}");
    }
}

#[tokio::test]
async fn a_replay_has_a_header_that_is_not_ascii() {
    const NAME: &[u8] = "Müller".as_bytes();
    let app = app(Memory::new(), Rule::default(), async |_| {
        [("x-customer", HeaderValue::from_bytes(NAME).unwrap())]
    });
    post(&app, "k", "").await;
    let replay = post(&app, "k", "").await;
    assert!(replay.is_replay());
    assert_eq!(replay.headers["x-customer"].as_bytes(), NAME);
}
