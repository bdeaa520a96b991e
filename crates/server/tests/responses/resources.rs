//! What the settings of a service say about all its calls.

use std::sync::atomic::{AtomicUsize, Ordering};

use handfast_node::config::Config;
use serde_json::{Value as Json, json};

use super::{answering, expressions::apply, mail, run, step, until};
use crate::{requests::World, service::Service, services::ends};

#[tokio::test]
async fn the_rules_of_a_resource_apply_unless_a_call_has_its_own() {
    let service =
        Service::start(|heard| (if heard.call == "POST /card" { 402 } else { 409 }, Json::Null));
    let service = service.await;
    let world = World::new(&[
        ("resources.svc.url", &service.url),
        ("resources.svc.responses.refused", "402"),
        ("resources.svc.responses.done", "[409]"),
    ]);
    let own = step("card", json!({ "responses": { "done": [402] } }));
    assert_eq!(run(&world, "a", &[own]).await.status, 200);
    let answer = run(&world, "b", &[step("seat", json!({})), step("card", json!({}))]).await;
    assert_eq!(answer.code(), "service_refused");
    // What means "exists already" for the do is no success of the undo.
    until(&world, "b", |it| it["branches"][0]["state"] == "stuck").await;
}

#[tokio::test]
async fn a_lower_time_limit_of_the_operator_is_named() {
    let service = answering("", 200, Json::Null).await;
    let world = World::new(&[
        ("resources.svc.url", &service.url),
        ("resources.low.url", &service.url),
        ("resources.low.call_timeout_ms", "10000"),
    ]);
    let slow = |name| step(name, json!({ "resource": name, "retry": { "call_ms": 30_000 } }));
    let branches = [slow("svc"), slow("low")];
    let shown = run(&world, "a", &branches).await.body;
    assert_eq!(shown["branches"][0]["warning"], Json::Null);
    let warning = shown["branches"][1]["warning"].as_str().unwrap();
    assert!(warning.contains("`resources.low.call_timeout_ms` ends each after 10 s"), "{warning}");
    let findings = apply(&world, json!({ "deadline": "1d", "branches": branches })).await.body;
    let [finding] = &findings["findings"].as_array().unwrap()[..] else { panic!("{findings}") };
    assert_eq!((&finding["code"], &finding["branch"]), (&json!("call_cut_short"), &json!("low")));
}

#[tokio::test]
async fn a_service_that_fails_does_not_fill_the_node_for_others() {
    let failing = answering("POST /mail", 503, Json::Null).await;
    let well = answering("", 200, Json::Null).await;
    let world = World::new(&[
        ("resources.svc.url", &failing.url),
        ("resources.well.url", &well.url),
        ("open_max", "16"),
    ]);
    // Unlike deliveries, so few steps do not sleep.
    let waits = [step("mail", json!({ "retry": { "first": "1h", "within": "2h" } }))];
    let start = async |gid: &str| {
        let request = json!({ "gid": gid, "wait": "none", "branches": waits });
        world.post("/v1/transactions", request).await
    };
    for at in 0..8 {
        let answer = start(&format!("m{at}")).await;
        assert_eq!(answer.status, 202, "{}", answer.body);
        until(&world, &format!("m{at}"), |it| it["branches"][0]["last_answer"].is_string()).await;
    }
    let refused = start("more").await;
    assert_eq!((refused.status.as_u16(), refused.code()), (503, "busy"));
    assert_eq!(start("m0").await.status, 202, "a repeat gets its answer");
    assert_eq!(run(&world, "other", &[step("a", json!({ "resource": "well" }))]).await.status, 200);
}

#[tokio::test]
async fn a_429_pauses_other_calls_only_as_the_settings_say_and_never_an_undo_or_cancel() {
    const MAILS: usize = 8;
    for (settings, is_paused) in [
        (&[][..], false),
        (&[("resources.svc.rate", "1000/s"), ("resources.svc.pause_on_429", "call")], false),
        (&[("resources.svc.rate", "1000/s")], true),
        (&[("resources.svc.pause_on_429", "resource")], true),
    ] {
        let limited = json!({ "@headers": { "retry-after": "60" } });
        let service = answering("POST /mail", 429, limited).await;
        let gate = answering("POST /gate", 0, Json::Null).await;
        // One paused mail then takes the only place for a call.
        let one_call = ("resources.svc.connections_max", "1");
        let urls = [("resources.svc.url", &*service.url), ("resources.gate.url", &gate.url)];
        let world = World::new(&[&urls[..], &[one_call], settings].concat());
        let reservation = |name: &str, resource: &str| {
            json!({ "name": name, "resource": resource, "try": format!("POST /{name}"),
                "confirm": format!("PUT /{name}"), "cancel": format!("DELETE /{name}"),
                "retry": { "first": "10ms", "attempts": 2 } })
        };
        for (gid, branches) in [
            ("undo", [step("card", json!({})), step("gate", json!({ "resource": "gate" }))]),
            ("cancel", [reservation("seat", "svc"), reservation("gate", "gate")]),
        ] {
            let request = json!({ "gid": gid, "wait": "none", "branches": branches });
            let answer = world.post("/v1/transactions", request).await;
            assert!(answer.status.is_success(), "{}", answer.body);
        }
        service.hears(2).await;
        for at in 0..MAILS {
            let gid = format!("m{at}");
            assert_eq!(run(&world, &gid, &[mail(json!({}))]).await.status, 200);
            if at == 0 || !is_paused {
                until(&world, &gid, |it| it["branches"][0]["last_answer"].is_string()).await;
            }
        }
        gate.answer(|heard| (if heard.call == "POST /gate" { 422 } else { 200 }, Json::Null));
        gate.release();
        ends(&world, "undo", "aborted").await;
        ends(&world, "cancel", "aborted").await;
        let calls = service.calls();
        let count = |call: &str| calls.iter().filter(|it| *it == call).count();
        assert!(count("undo DELETE /card") > 0 && count("cancel DELETE /seat") > 0, "{calls:?}");
        assert_eq!(count("do POST /mail") < MAILS, is_paused, "{settings:?}: {calls:?}");
    }
}

#[tokio::test]
async fn an_abort_does_not_wait_for_its_step_that_another_calls_429_has_paused() {
    let limited = json!({ "@headers": { "retry-after": "60" } });
    let service = answering("POST /mail", 429, limited).await;
    let bank = answering("", 200, Json::Null).await;
    let world = World::new(&[
        ("resources.svc.url", &service.url),
        ("resources.svc.pause_on_429", "resource"),
        ("resources.svc.connections_max", "1"),
        ("resources.bank.url", &bank.url),
    ]);
    run(&world, "limited", &[mail(json!({}))]).await;
    until(&world, "limited", |it| it["branches"][0]["last_answer"].is_string()).await;
    let patient = json!({ "retry": { "call_ms": 60_000, "within": "10m" } });
    let branches = [step("card", json!({ "resource": "bank" })), step("seat", patient)];
    // The first waits for the pace, and the others in the queue behind it.
    for gid in ["first", "second", "third"] {
        let request = json!({ "gid": gid, "wait": "none", "branches": branches });
        let answer = world.post("/v1/transactions", request).await;
        assert!(answer.status.is_success(), "{}", answer.body);
        until(&world, gid, |it| it["branches"][1]["state"] == "working").await;
    }
    for gid in ["second", "first", "third"] {
        world.post(&format!("/v1/transactions/{gid}:abort"), json!({ "reason": "late" })).await;
        ends(&world, gid, "aborted").await;
    }
    assert_eq!(bank.calls()[3..], ["undo DELETE /card"; 3]);
    assert_eq!(service.calls(), ["do POST /mail"]);
}

#[tokio::test]
async fn a_token_is_fetched_once_and_renewed_once_after_a_401() {
    let issued = AtomicUsize::new(0);
    let issuer = Service::start(move |_| {
        let token = format!("TOKEN-{}", issued.fetch_add(1, Ordering::SeqCst));
        (200, json!({ "access_token": token, "token_type": "Bearer", "expires_in": "3600" }))
    });
    let (issuer, service) = (issuer.await, answering("", 200, Json::Null).await);
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, "s:ecret\n").unwrap();
    let token_url = issuer.url.replace("service+", "") + "/token?tenant=a";
    let world = World::new(&[
        ("resources.svc.url", &service.url),
        ("resources.svc.oauth2.token_url", &token_url),
        ("resources.svc.oauth2.client_id", "handfast"),
        ("resources.svc.oauth2.secret_file", secret.path().to_str().unwrap()),
        ("resources.svc.oauth2.scope", "pay refund"),
        ("resources.svc.oauth2.resource", "urn:a, urn:b"),
    ]);
    run(&world, "a", &[step("a", json!({})), step("b", json!({}))]).await;
    let [asked] = &issuer.heard()[..] else { panic!("{:?}", issuer.heard()) };
    let resources = "resource=urn%3Aa&resource=urn%3Ab";
    assert_eq!(asked.text, format!("grant_type=client_credentials&scope=pay%20refund&{resources}"));
    assert_eq!(asked.authorization, "Basic aGFuZGZhc3Q6cyUzQWVjcmV0");

    service
        .answer(|heard| (if heard.authorization.ends_with("-0") { 401 } else { 200 }, Json::Null));
    assert_eq!(run(&world, "b", &[step("a", json!({}))]).await.status, 200);
    assert_eq!(issuer.heard().len(), 2);

    service.answer(|_| (401, Json::Null));
    issuer.answer(|_| (400, json!({ "error": "invalid_client", "error_description": "s:ecret" })));
    run(&world, "c", &[mail(json!({}))]).await;
    let shown =
        until(&world, "c", |it| it["branches"][0]["last_answer"].is_string()).await.to_string();
    assert!(
        shown.contains("invalid_client") && !shown.contains("ecret") && !shown.contains("TOKEN")
    );
    service.answer(|_| (200, Json::Null));
    issuer.answer(|_| (200, json!({ "access_token": "new" })));
    ends(&world, "c", "committed").await;
}

#[tokio::test]
async fn a_token_that_an_error_quotes_is_hidden() {
    let service = Service::start(|heard| (401, json!({ "bad": heard.authorization }))).await;
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, "TOKEN-1\n").unwrap();
    let token = ("resources.svc.secret_file", secret.path().to_str().unwrap());
    let world = World::new(&[("resources.svc.url", &service.url), token]);
    // The condition fails on this body, which must not turn it into retries.
    let rules = json!({ "responses": { "refused": ["body.status == 'declined'"] } });
    run(&world, "a", &[step("a", rules)]).await;
    let shown = until(&world, "a", |it| it["stuck"] == true).await;
    assert!(shown["branches"][0]["cure"].as_str().unwrap().contains("credentials"), "{shown}");
    let shown = shown.to_string();
    assert!(shown.contains("Bearer [hidden]") && !shown.contains("TOKEN"), "{shown}");
}

#[tokio::test]
async fn a_key_in_an_output_is_shown_nowhere_but_later_steps_get_it() {
    const KEY: &str = "Zk9-Lm4-Tw7-Rb2";
    let long = format!("{}{KEY}", ".".repeat(240));
    let service = Service::start(move |_| (200, json!({ "a": long, "id": 7, "key": KEY }))).await;
    let header = format!("X-Api-Key: {KEY}");
    let settings = [("resources.svc.url", &*service.url), ("resources.svc.headers", &header)];
    let world = World::new(&settings);
    for (field, sent) in [("id", "POST /7".into()), ("key", format!("POST /{KEY}"))] {
        let user = step("b", json!({ "do": format!("POST /{{{{a.{field}}}}}") }));
        let answer = run(&world, field, &[step("a", json!({})), user]).await.body;
        assert_eq!(answer["branches"][0]["output"]["key"], "[hidden]", "{answer}");
        assert_eq!(service.calls().last().unwrap(), &format!("do {sent}"));
        let shown = world.get(&format!("/v1/transactions/{field}")).await.body;
        assert!(shown["branches"][1]["calls"][0]["sent"].is_object(), "{shown}");
        assert!(!format!("{answer}{shown}").contains(&KEY[..3]), "{shown}");
    }
}

#[tokio::test]
async fn a_response_of_the_outbound_proxy_matches_no_rule() {
    let proxy = Service::start(|_| (403, Json::Null)).await;
    let world = World::new(&[
        ("resources.svc.url", "service+http://127.0.0.1:1"),
        ("outbound_proxy.url", &proxy.url.replace("service+", "")),
    ]);
    run(&world, "a", &[mail(json!({ "responses": { "done": [403] } }))]).await;
    let is_denied = |text: &str| text.contains("outbound proxy") && text.contains("403");
    until(&world, "a", |it| it["branches"][0]["last_answer"].as_str().is_some_and(is_denied)).await;
}

#[test]
fn wrong_settings_of_the_outbound_proxy_are_named_once_without_its_password() {
    for (key, value, wrong) in [
        ("url", "socks5://a:hush@127.0.0.1:1", "url"),
        ("url", "http://a:hush", "url"),
        ("url", "http://a:hush@127.0.0.1:1/path", "url"),
        ("direct", "10.*", "direct"),
        ("secret_env", "PASSWORD", "url"),
    ] {
        let mut flags = vec![("resources.svc.url".into(), "service+http://127.0.0.1:1".into())];
        flags.push(("outbound_proxy.url".into(), "http://127.0.0.1:1".into()));
        flags.push((format!("outbound_proxy.{key}"), value.into()));
        let env = [("PASSWORD".into(), "hush".into())];
        let error = Config::load(None, env.into_iter(), &flags).unwrap_err();
        let [fault] = &error.0[..] else { panic!("{error}") };
        assert_eq!(fault.key, format!("outbound_proxy.{wrong}"));
        assert!(!error.to_string().contains("hush"), "{error}");
    }
}

#[test]
fn wrong_settings_of_a_service_are_all_named() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("handfast.toml");
    let settings = r#"
        [resources."pay.eu"]
        url = "service+http://127.0.0.1:1"
        rate = "25/fortnight"
        pause_on_429 = "path"
        responses = { refused = [402, "body.a in [1, 2]"], done = [402] }
        oauth2 = { token_url = "http://127.0.0.1:1" }
        [resources.db]
        url = "postgres://127.0.0.1:1/db"
        rate = 5
        pause_on_429 = "call"
    "#;
    std::fs::write(&file, settings).unwrap();
    let faults = Config::load(Some(&file), std::iter::empty(), &[]).unwrap_err().0;
    let mut keys = Vec::from_iter(faults.iter().map(|fault| fault.key.replace("resources.", "")));
    keys.sort();
    let of_pay =
        ["oauth2.client_id", "oauth2.secret_file", "pause_on_429", "rate", "responses.done"];
    assert_eq!(
        keys[..],
        [
            &["db.pause_on_429".into(), "db.rate".into()],
            &of_pay.map(|it| format!("pay.eu.{it}"))[..]
        ]
        .concat()
    );
}

#[tokio::test]
async fn settings_say_which_headers_are_secret() {
    let output = json!(["/north-shop-eu/pay/17", "open-sesame", "Zk9-Lm4-Tw7"]);
    let service = Service::start(move |_| (200, output.clone())).await;
    let headers = "X-Project-Key: north-shop-eu\nX-Access-Code: open-sesame\nX-Key: Zk9-Lm4-Tw7";
    let world = World::new(&[
        ("resources.svc.url", &service.url),
        ("resources.svc.headers", headers),
        ("resources.svc.public_headers", "x-project-key"),
        ("resources.svc.secret_headers", "X-Other, X-Access-Code"),
    ]);
    let answer = run(&world, "a", &[step("a", json!({}))]).await.body;
    let shown = json!(["/north-shop-eu/pay/17", "[hidden]", "[hidden]"]);
    assert_eq!(answer["branches"][0]["output"], shown, "{answer}");
}

#[test]
fn wrong_lists_of_headers_are_refused_and_show_no_secret() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("handfast.toml");
    for (lists, cure) in [
        ("secret_headers = ['X-Code: hush']", "`headers_file`"),
        ("secret_headers = ['X-Code']\npublic_headers = ['x-code']", "remove one"),
    ] {
        let settings = format!("[resources.s]\nurl = 'service+http://127.0.0.1:1'\n{lists}");
        std::fs::write(&file, settings).unwrap();
        let said = Config::load(Some(&file), std::iter::empty(), &[]).unwrap_err().to_string();
        assert!(said.contains(cure) && !said.contains("hush"), "{said}");
    }
}
