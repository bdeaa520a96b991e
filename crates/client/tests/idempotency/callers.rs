//! Keys, and to whom they belong.

use handfast_client::idempotency::{Idempotency, Memory, Rule};

use super::kit::{Count, in_memory, request, send, service};

const KEY: &str = "idempotency-key: k";

#[tokio::test]
async fn keys_with_and_without_quotes_are_the_same() {
    let (app, count) = in_memory(Rule::default());
    for key in ["a-1", "\"a-1\"", "\"a-1\";version=2"] {
        let key = format!("idempotency-key: {key}");
        let answer = send(&app, request("POST /", &[&key], "")).await;
        assert_eq!((answer.status, answer.text()), (200, "1"), "{key}");
    }
    let long = format!("idempotency-key: {}", "k".repeat(255));
    assert_eq!(send(&app, request("POST /", &[&long], "")).await.text(), "2");
    assert_eq!(count.get(), 2);
}

#[tokio::test]
async fn bad_keys_are_refused() {
    let (app, count) = in_memory(Rule { docs: "https://a.test/keys".into(), ..Rule::default() });
    let long = "k".repeat(256);
    for key in ["", "\"\"", "\"a", "a\"b", "a b", "é", "\"a\"b", ".", "\"..\"", &long] {
        let key = format!("idempotency-key: {key}");
        let answer = send(&app, request("POST /", &[&key], "")).await;
        assert_eq!((answer.status, &*answer.code()), (400, "key_invalid"), "{key}");
        let link = "<https://a.test/keys>; rel=\"describedby\"; type=\"text/html\"";
        assert_eq!(answer.header("link"), Some(link));
    }
    let twice = send(&app, request("POST /", &[KEY, "idempotency-key: l"], "")).await;
    assert_eq!((twice.status, &*twice.code()), (400, "key_invalid"));
    assert_eq!(count.get(), 0);
}

#[tokio::test]
async fn only_requests_that_change_something_need_a_key() {
    let rule = Rule { route: "/payments".into(), key_required: true, ..Rule::default() };
    let (app, count) = in_memory(rule);
    for line in ["GET /payments", "HEAD /payments", "OPTIONS /payments", "POST /other"] {
        assert_eq!(send(&app, request(line, &[], "")).await.status, 200, "{line}");
    }
    for _ in 0..2 {
        // A key changes nothing for a safe method.
        assert!(!send(&app, request("GET /payments", &[KEY], "")).await.is_replay());
    }
    assert_eq!(count.get(), 6);
    let missing = send(&app, request("POST /payments", &[], "")).await;
    assert_eq!((missing.status, &*missing.code()), (400, "key_missing"));
    assert_eq!(count.get(), 6);
}

#[tokio::test]
async fn a_joined_response_is_repeated_only_for_its_own_call() {
    let (app, count) = in_memory(Rule::default());
    let call = |ticket| send(&app, request("POST /payments", &[KEY, ticket], ""));
    for _ in 0..2 {
        assert_eq!(call("handfast-join: t/5ec2e7/call1").await.status, 200);
    }
    assert_eq!(call("handfast-join: t:try2/7e2ce5/call1").await.code(), "key_reused");
    assert_eq!(count.get(), 1);
}

#[tokio::test]
async fn keys_of_different_callers_never_meet() {
    let (app, _) = in_memory(Rule::default());
    for (headers, number) in [
        (&[][..], "1"),
        (&["authorization: Bearer a"], "2"),
        (&["authorization: Bearer b"], "3"),
        (&["cookie: s=a; t=b"], "4"),
        (&["cookie: t=b;s=a"], "4"),
        (&["cookie: t=b", "cookie: s=a"], "4"),
        (&["cookie: s=b; t=b"], "5"),
        (&["cookie: s=b; t=b", "authorization: Bearer a"], "6"),
        (&["x-api-key: a"], "1"),
        (&["authorization: Bearer a"], "2"),
    ] {
        let headers = [&[KEY], headers].concat();
        assert_eq!(send(&app, request("POST /", &headers, "")).await.text(), number, "{headers:?}");
    }
}

#[tokio::test]
async fn a_rule_names_what_tells_the_caller() {
    let caller = vec!["x-api-key".into(), "cookie:session".into()];
    let (app, count) = in_memory(Rule { caller, caller_required: true, ..Rule::default() });
    for (headers, number) in [
        (&["x-api-key: a"][..], "1"),
        (&["cookie: session=a"], "2"),
        (&["cookie: shown=9; session=a", "authorization: Bearer new"], "2"),
        (&["cookie: session=b"], "3"),
    ] {
        let headers = [&[KEY], headers].concat();
        assert_eq!(send(&app, request("POST /", &headers, "")).await.text(), number, "{headers:?}");
    }
    let unknown = send(&app, request("POST /", &[KEY, "cookie: sessions=a"], "")).await;
    assert_eq!((unknown.status, &*unknown.code()), (400, "caller_missing"));
    assert_eq!(count.get(), 3);
}

#[tokio::test]
async fn spaces_around_the_name_of_a_cookie_do_not_count() {
    let (app, _) = in_memory(Rule { caller: vec!["Cookie: session ".into()], ..Rule::default() });
    for (cookie, number) in [("cookie: session=alice", "1"), ("cookie: session=bob", "2")] {
        assert_eq!(send(&app, request("POST /", &[KEY, cookie], "")).await.text(), number);
    }
}

#[test]
fn a_wrong_rule_says_what_is_wrong() {
    let texts = |text: &str| vec![text.to_owned()];
    let bad = |rule: Rule| Idempotency::new(Memory::new()).rule(rule).err().unwrap().to_string();
    for (rule, field) in [
        (Rule { route: "payments".into(), ..Rule::default() }, "route"),
        (Rule { route: "GET /payments".into(), ..Rule::default() }, "route"),
        (Rule { route: "* /payments".into(), ..Rule::default() }, "route"),
        (Rule { route: "ANY /payments".into(), ..Rule::default() }, "route"),
        (Rule { route: "POST|PUT /payments".into(), ..Rule::default() }, "route"),
        (Rule { route: "PSOT /payments".into(), ..Rule::default() }, "route"),
        (Rule { route: "POST /{*all}/x".into(), ..Rule::default() }, "route"),
        (Rule { route: "POST /a{b}".into(), ..Rule::default() }, "route"),
        (Rule { route: "POST /a/:id".into(), ..Rule::default() }, "route"),
        (Rule { route: "POST /a/*".into(), ..Rule::default() }, "route"),
        (Rule { route: "POST /a/<id>".into(), ..Rule::default() }, "route"),
        (Rule { caller: texts("a b"), ..Rule::default() }, "caller"),
        (Rule { caller: texts("cookie: "), ..Rule::default() }, "caller"),
        (Rule { caller: texts("cookie:a b"), ..Rule::default() }, "caller"),
        (Rule { caller: texts("cookie:session="), ..Rule::default() }, "caller"),
        (Rule { caller: texts("cookie:a;b"), ..Rule::default() }, "caller"),
        (Rule { caller: texts("cookie:a,b"), ..Rule::default() }, "caller"),
        (Rule { caller: vec!["nobody".into(), "cookie".into()], ..Rule::default() }, "caller"),
        (Rule { headers: texts("ä"), ..Rule::default() }, "headers"),
        (Rule { fields: texts("amount"), ..Rule::default() }, "fields"),
        (Rule { secret_headers: texts("x-a "), ..Rule::default() }, "secret_headers"),
        (Rule { keep: vec![42], ..Rule::default() }, "keep"),
        (Rule { keep: vec![503], retry: vec![503], ..Rule::default() }, "retry"),
    ] {
        let text = bad(rule);
        assert!(text.contains(&format!("`{field}` is wrong")), "{text}");
    }
}

#[tokio::test]
async fn the_first_rule_that_applies_counts() {
    let layer = Idempotency::new(Memory::new()).caller(["nobody"]).unwrap();
    let rule = |route: &str, docs: &str| Rule {
        route: route.into(),
        docs: docs.into(),
        key_required: true,
        ..Rule::default()
    };
    let layer = layer.rule(rule("POST /a/{id}", "one")).unwrap();
    let layer = layer.rule(rule("/a/{*rest}", "two")).unwrap().rule(rule("PUT", "three")).unwrap();
    let app = axum::Router::new().fallback(async || "done").layer(layer);
    for (line, docs) in [
        ("POST /a/1", "one"),
        ("PUT /a/1", "two"),
        ("POST /a/1/b", "two"),
        ("PUT /b", "three"),
        ("POST /a", ""),
        ("POST /b", ""),
    ] {
        let answer = send(&app, request(line, &[], "")).await;
        let problem = serde_json::from_slice::<serde_json::Value>(&answer.body).unwrap_or_default();
        assert_eq!(problem["type"].as_str().unwrap_or_default(), docs, "{line}");
    }
}

#[test]
fn a_rule_that_never_applies_is_refused() {
    let rule = |route: &str| Rule { route: route.into(), ..Rule::default() };
    for (earlier, later, is_refused) in [
        ("", "POST /pay", true),
        ("", "", true),
        ("POST", "POST /pay", true),
        ("/pay", "POST /pay/", true),
        ("/a/{id}", "/a/new", true),
        ("/a/{*rest}", "PUT /a/{id}/b", true),
        ("POST /pay", "", false),
        ("POST /pay", "/pay", false),
        ("/a/new", "/a/{id}", false),
        ("/a/{id}", "/a/{*rest}", false),
        ("/a/{*rest}", "/a", false),
    ] {
        let layer = Idempotency::new(Memory::new()).rule(rule(earlier)).unwrap();
        let refusal = layer.rule(rule(later)).err().map(|why| why.to_string());
        assert_eq!(refusal.is_some(), is_refused, "{earlier}, {later}");
        assert!(refusal.is_none_or(|why| why.contains("never applies") && !why.contains("``")));
    }
}

#[tokio::test]
async fn a_rule_applies_to_each_spelling_of_its_path() {
    for (route, path, applies) in [
        ("POST /pay", "/pay/", true),
        ("POST /pay", "//pay", true),
        ("POST /pay", "/p%61y", true),
        ("POST /pay/", "/pay", true),
        ("POST /pay", "/Pay", true),
        ("POST /Pay", "/%50AY", true),
        ("POST /a%20b/c:d", "/a%20b/c%3Ad", true),
        ("POST /{*all}", "/", true),
        ("POST /pay", "/pay/1", false),
        ("POST /pay/{id}", "/pay//", false),
    ] {
        let (app, _) =
            in_memory(Rule { route: route.into(), key_required: true, ..Rule::default() });
        let answer = send(&app, request(&format!("POST {path}"), &[], "")).await;
        assert_eq!(answer.status == 400, applies, "{route}, {path}");
    }
}

/// A service whose callers name their user in a header, as a layer that authenticates would.
fn with_users() -> axum::Router {
    let count = Count::default();
    let keys = Idempotency::new(Memory::new())
        .user(|request| Some(request.headers.get("user")?.to_str().ok()?.into()))
        .exempt("POST /login")
        .and_then(|keys| keys.rule(Rule { key_required: true, ..Rule::default() }));
    axum::Router::new().fallback(async move || count.add().to_string()).layer(keys.unwrap())
}

#[tokio::test]
async fn only_the_user_tells_callers_apart_if_there_is_one() {
    let app = with_users();
    let cases: [(&[&str], &str); 7] = [
        (&["user: ann", "authorization: old"], "1"),
        (&["user: ann", "authorization: renewed", "cookie: theme=dark"], "1"),
        (&["user: bob", "authorization: old"], "2"),
        (&["authorization: ann"], "3"),
        (&["authorization: old"], "4"),
        (&["user: ", "authorization: old"], "4"),
        (&["authorization: old", "cookie: theme=dark"], "4"),
    ];
    for (headers, response) in cases {
        let answer = send(&app, request("POST /pay", &[headers, &[KEY]].concat(), "")).await;
        assert_eq!(answer.text(), response, "{headers:?}");
    }
}

#[tokio::test]
async fn an_exempt_route_runs_each_time_and_needs_no_key() {
    let app = with_users();
    let cases: [(&[&str], &str); 3] = [(&[KEY], "1"), (&[KEY], "2"), (&[], "3")];
    for (headers, response) in cases {
        assert_eq!(send(&app, request("POST /login", headers, "")).await.text(), response);
    }
    assert_eq!(send(&app, request("POST /pay", &[], "")).await.status, 400);
    for route in ["", "login"] {
        assert_eq!(Idempotency::new(Memory::new()).exempt(route).unwrap_err().field, "route");
    }
}

#[test]
fn every_request_needs_a_declared_caller() {
    let rule = |route: &str, caller: &[&str]| Rule {
        route: route.into(),
        caller: caller.iter().map(|&name| name.into()).collect(),
        ..Rule::default()
    };
    let layer = |rules: &[Rule]| {
        rules.iter().cloned().try_fold(Idempotency::new(Memory::new()), Idempotency::rule).unwrap()
    };
    for (rules, lacking) in [
        (vec![], Some("")),
        (vec![rule("/pay", &["x-api-key"])], Some("")),
        (vec![rule("/pay", &[]), rule("", &["nobody"])], Some("/pay")),
        (vec![rule("/pay", &["x-api-key"]), rule("", &["nobody"])], None),
    ] {
        assert_eq!(layer(&rules).check().err().map(|bad| bad.route).as_deref(), lacking);
        assert_eq!(layer(&rules).user(|_| None).check(), Ok(()));
        assert_eq!(layer(&rules).caller(["nobody"]).unwrap().check(), Ok(()));
    }
    let why = layer(&[]).check().unwrap_err().to_string();
    assert!(["headers", "nobody", "`user`"].iter().all(|cure| why.contains(cure)), "{why}");
    let required = Rule { caller_required: true, ..rule("", &["nobody"]) };
    assert_eq!(layer(&[required]).check().unwrap_err().field, "caller");
}

#[test]
#[should_panic(expected = "`caller` is wrong: it is missing")]
fn a_layer_without_a_caller_does_not_start() {
    let routes = axum::Router::new().route("/pay", axum::routing::post(async || "paid"));
    let _app: axum::Router = routes.layer(Idempotency::new(Memory::new()));
}

#[tokio::test]
async fn a_request_does_not_run_again_when_its_service_declares_the_caller() {
    let (store, count) = (Memory::new(), Count::default());
    let before = service(store.clone(), Rule::default(), count.clone());
    let rule = Rule { caller: vec!["x-api-key".into()], ..Rule::default() };
    let after = service(store, rule, count.clone());
    let signed_in = [KEY, "x-api-key: a", "authorization: a", "cookie: theme=dark"];
    assert_eq!(send(&before, request("POST /", &signed_in, "")).await.text(), "1");
    assert!(send(&after, request("POST /", &signed_in, "")).await.is_replay());
    assert_eq!(send(&before, request("POST /", &[KEY, "x-api-key: b"], "")).await.text(), "2");
    let of_other = send(&after, request("POST /", &[KEY, "x-api-key: c"], "")).await;
    assert_eq!((of_other.status, &*of_other.code()), (500, "key_unknown"));
    assert_eq!(count.get(), 2);
}
