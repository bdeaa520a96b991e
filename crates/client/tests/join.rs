//! Both sides of a call, and sessions that are named at the opening, against a scripted node.

use std::future::pending;

use axum::{
    Router,
    body::Body,
    routing::{any, post},
};
use futures_util::FutureExt as _;
use handfast_client::{
    Message, NotDone, Open, Outcome,
    join::{Callee, Error, JoinLayer},
};
use hyper::{HeaderMap, Method, Request, StatusCode};
use serde_json::{Value, json};
use tower::ServiceExt as _;

use crate::script::{Script, Step, aborted, answer, problem, transaction};

fn headers(lines: &[(&'static str, &str)]) -> HeaderMap {
    lines.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect()
}

fn call() -> HeaderMap {
    headers(&[("handfast-join", "t-1/5ec2e7/call1")])
}

fn open(status: u16) -> Step {
    answer(status, transaction("unknown", "running"))
}

fn opened_with(sessions: Value) -> Step {
    let mut opened = transaction("unknown", "running");
    (opened["join"], opened["sessions"]) = (json!("t-1/5ec2e7"), sessions);
    answer(202, opened)
}

fn session(id: &str) -> Value {
    json!({ "id": id, "database": "postgres", "begin": [], "prepare": [], "rollback": [],
        "close": false })
}

async fn tell(tx: &Callee, name: &str) -> Result<Value, NotDone> {
    tx.message(name, "mail", Message::new("Told", 1)).await
}

/// The last part of the path of each request.
fn verbs(script: &Script) -> Vec<String> {
    let verb = |line: &str| line.split(' ').nth(1)?.rsplit(['/', ':']).next().map(String::from);
    script.heard().iter().map(|one| verb(&one.line).unwrap()).collect()
}

/// Runs a block that catches every error, and returns the request that ends it.
async fn end_of(block: impl FnOnce(&Open)) -> (String, Value) {
    let script = Script::new(vec![opened_with(json!({})), answer(200, aborted())]).await;
    let run = script.client().transaction("t-1").run_with(async |tx| {
        block(tx);
        Ok::<_, ()>(())
    });
    run.await.unwrap().returned.unwrap().unwrap();
    (verbs(&script).remove(1), script.heard().remove(1).body)
}

#[tokio::test]
async fn the_commit_names_each_reported_branch_once() {
    let (verb, body) = end_of(|tx| {
        for (number, names) in [(1, "call1:a, call1.1:b"), (2, "none"), (3, "call1:a,call3:c")] {
            let sent = tx.headers_for(&Method::POST).unwrap();
            assert_eq!(sent["handfast-join"], format!("t-1/5ec2e7/call{number}"));
            assert!(!format!("{sent:?}").contains("5ec2e7"));
            tx.joined(StatusCode::OK, &headers(&[("handfast-joined", names)])).unwrap();
        }
    })
    .await;
    assert_eq!((verb.as_str(), &body["ack"]), ("commit", &json!("applied")));
    assert_eq!(body["joined"], json!(["call1.1:b", "call1:a", "call3:c"]));
    assert!(body["owner"].as_str().unwrap().len() >= 16);
}

#[tokio::test]
async fn a_call_without_a_report_aborts() {
    let unseen = end_of(|tx| drop(tx.headers_for(&Method::POST))).await;
    let ignored = end_of(|tx| assert!(tx.joined(StatusCode::OK, &HeaderMap::new()).is_err())).await;
    for ((verb, body), cure) in [(unseen, "`joined`"), (ignored, "middleware")] {
        assert!(verb == "abort" && body["reason"].as_str().unwrap().contains(cure), "{body}");
    }
}

#[tokio::test]
async fn each_call_needs_its_own_response() {
    // A status of 0 stands for the headers of a new call, and an empty text for no header.
    let call = (0, "");
    for (events, reason) in [
        (vec![call, call, (200, "call1:a"), (200, "call1:a")], Some("`call2`")),
        (vec![call, call, (200, "call2.1:a")], Some("`call1`")),
        (vec![call, (200, "none"), (200, "none"), call], Some("`call2`")),
        (vec![call, (200, "call1:a"), call, (307, "")], Some("`call2`")),
        (vec![call, (307, "none")], Some("`call1`")),
        (vec![call, (422, "call1:a")], Some("422")),
        (vec![call, (200, "call1:a"), (502, "")], Some("502")),
        (vec![call, (409, ""), (200, "call1:a")], Some("409")),
        (vec![call, (503, ""), (200, "call1:a")], None),
        (vec![call, call, (409, "none"), (200, "none")], None),
        (vec![call, (303, "call1:a")], None),
    ] {
        let (verb, body) = end_of(|tx| {
            for (status, names) in &events {
                match StatusCode::from_u16(*status) {
                    Ok(status) => {
                        tx.joined(status, &headers(&[("handfast-joined", names)])).unwrap()
                    }
                    Err(_) => drop(tx.headers_for(&Method::POST).unwrap()),
                }
            }
        })
        .await;
        assert_eq!(verb, if reason.is_some() { "abort" } else { "commit" }, "{events:?}");
        assert!(reason.is_none_or(|it| body["reason"].as_str().unwrap().contains(it)), "{body}");
    }
}

#[tokio::test]
async fn a_response_without_branches_counts_only_for_the_call_that_it_names() {
    for (named, expected) in [("call2", "abort"), ("call2.1", "abort"), ("call1", "commit")] {
        let (verb, _) = end_of(|tx| {
            drop([tx.headers_for(&Method::POST).unwrap(), tx.headers_for(&Method::POST).unwrap()]);
            let busy = headers(&[("handfast-joined", "none"), ("handfast-joined-call", named)]);
            tx.joined(StatusCode::TOO_MANY_REQUESTS, &busy).unwrap();
            tx.joined(StatusCode::OK, &headers(&[("handfast-joined", "call2:a")])).unwrap();
        })
        .await;
        assert_eq!(verb, expected, "{named}");
    }
}

#[tokio::test]
async fn two_responses_of_a_plain_block_do_not_hide_a_lost_call() {
    let service = Script::new(vec![open(200)]).await.client();
    let (verb, body) = end_of(|tx| {
        let (_lost, sent) =
            (tx.headers_for(&Method::POST).unwrap(), tx.headers_for(&Method::POST).unwrap());
        for _ in 0..2 {
            let joined = service.join(&sent, async |_| Ok::<_, ()>(())).now_or_never().unwrap();
            tx.joined(StatusCode::OK, &joined.unwrap().0).unwrap();
        }
    })
    .await;
    assert!(verb == "abort" && body["reason"].as_str().unwrap().contains("`call1`"), "{body}");
}

#[tokio::test]
async fn a_lost_response_is_retryable_unless_the_service_has_aborted_first() {
    let own = "the call that has added `call1:a` got 502 Bad Gateway (by shop)";
    for (message, expected) in [(own, ("unreported_branch", true)), ("no", ("caller_abort", false))]
    {
        let mut ended = aborted();
        ended["reason"] = json!({ "code": "caller_abort", "message": message, "retryable": false });
        ended["branches"] = json!([{ "name": "call1:a", "resource": "shop", "id": "1",
            "state": "prepared", "joined_by": "call1" }]);
        let script = Script::new(vec![opened_with(json!({})), answer(200, ended)]).await;
        let run = script.client().transaction("t-1").run_with(async |tx| {
            drop(tx.headers_for(&Method::POST));
            tx.joined(StatusCode::BAD_GATEWAY, &headers(&[("handfast-joined", "call1:a")]))
        });
        let Outcome::Aborted(abort) = run.await.unwrap().outcome else { panic!("not aborted") };
        assert_eq!((abort.code.as_str(), abort.retryable), expected);
    }
}

#[tokio::test]
async fn a_block_that_has_ended_has_no_headers() {
    let mut kept = None;
    end_of(|tx| kept = Some(tx.clone())).await;
    assert!(
        kept.unwrap().headers_for(&Method::POST).unwrap_err().to_string().contains("has ended")
    );
}

#[tokio::test]
async fn only_a_block_has_headers() {
    let script = Script::new(vec![open(202)]).await;
    let open = script.client().transaction("t-1").open().await.unwrap();
    assert!(open.headers_for(&Method::POST).unwrap_err().to_string().contains("run_with"));
}

#[tokio::test]
async fn a_named_session_needs_a_request_only_if_it_is_missing_and_must_be_joined() {
    let opened = opened_with(json!({ "a": session("first"), "c": session("third") }));
    let steps = vec![opened, open(202), answer(200, session("second")), answer(200, aborted())];
    let script = Script::new(steps).await;
    let named = script.client().transaction("t-1").sessions(["a", "b"]).session("c", "shop");
    let ran = named.run_with(async |tx| {
        Ok::<_, NotDone>([tx.session("a", "a").await?.id, tx.session("b", "b").await?.id])
    });
    assert_eq!(ran.await.unwrap().returned.unwrap().unwrap(), ["first", "second"]);
    assert_eq!(verbs(&script), ["transactions", "branches", "branches", "abort"]);
    let heard = script.heard();
    assert_eq!(heard[0].body["sessions"], json!({ "a": "a", "b": "b", "c": "shop" }));
    assert!(heard[3].body["reason"].as_str().unwrap().contains("`c` at `shop`"));
}

#[tokio::test]
async fn a_called_service_repeats_an_addition_and_reports_nested_branches() {
    let script = Script::new(vec![open(202), open(200)]).await;
    let mut incoming = call();
    incoming.extend(headers(&[("traceparent", "p"), ("tracestate", "a=1"), ("tracestate", "b=2")]));
    let hf = script.client();
    let joined = hf.join(&incoming, async |tx| {
        tell(tx, "mail").await.unwrap();
        let passed_on = tx.headers_for(&Method::POST);
        tx.joined(StatusCode::OK, &headers(&[("handfast-joined", "call1.1:x")])).unwrap();
        passed_on
    });
    let (response, passed_on) = joined.await.unwrap();
    assert_eq!(response, headers(&[("handfast-joined", "call1.1:x, call1:mail")]));
    let ticket = ("handfast-join", "t-1/5ec2e7/call1.1");
    let method = ("handfast-join-method", "POST");
    let expected = [ticket, method, ("traceparent", "p"), ("tracestate", "a=1,b=2")];
    assert_eq!(passed_on, headers(&expected));
    assert_eq!(verbs(&script), ["branches", "branches"]);
    for heard in script.heard() {
        assert!(heard.head.contains("handfast-join: t-1/5ec2e7/call1\r\n"));
        assert!(heard.head.contains("handfast-owner: ") && heard.body["name"] == "call1:mail");
    }
}

#[tokio::test]
async fn a_caught_refusal_fails_the_call_and_aborts_only_after_a_possible_addition() {
    let refusal = |status, code| answer(status, problem(status, code));
    let mut late = problem(409, "aborted");
    late["transaction"] = aborted();
    for (steps, status, aborts) in [
        (vec![refusal(409, "repeated_call")], 409, false),
        (vec![Step::HangUp, refusal(409, "repeated_call")], 409, false),
        (vec![refusal(403, "bad_ticket")], 403, false),
        (vec![answer(409, late)], 409, false),
        (vec![refusal(409, "wrong_state")], 409, false),
        (vec![refusal(409, "resource_locked")], 500, false),
        (vec![refusal(403, "out_of_scope")], 500, false),
        (vec![Step::HangUp, refusal(403, "out_of_scope")], 500, true),
    ] {
        let script = Script::new(steps).await;
        let catches = async |tx: &Callee| Ok::<_, ()>(tell(tx, "mail").await.unwrap_err());
        let error = script.client().join(&call(), catches).await.unwrap_err();
        let has_aborted = verbs(&script).contains(&"abort".into());
        assert_eq!((error.status().as_u16(), has_aborted), (status, aborts), "{error:?}");
    }
}

#[tokio::test]
async fn a_handler_that_is_dropped_aborts() {
    let script = Script::new(vec![open(200)]).await;
    let (hf, incoming, (arrive, arrived)) =
        (script.client(), call(), tokio::sync::oneshot::channel());
    let joined = hf.join(&incoming, async |tx| {
        arrive.send(tell(tx, "mail").await).unwrap();
        pending::<Result<(), ()>>().await
    });
    tokio::select! {
        ended = joined => panic!("{ended:?}"),
        _ = arrived => {}
    }
    script.hears(2).await;
    assert_eq!(verbs(&script), ["branches", "abort"]);
}

#[tokio::test]
async fn the_name_of_a_call_has_a_limit() {
    let hf = Script::new(vec![open(200)]).await.client();
    let deep = headers(&[("handfast-join", &format!("t-1/5ec2e7/{}", "c".repeat(31)))]);
    let error = hf
        .join(&deep, async |tx| tx.headers_for(&Method::POST))
        .now_or_never()
        .unwrap()
        .unwrap_err();
    assert!(matches!(error, Error::Block(_)) && !error.to_string().contains("5ec2e7"), "{error}");
}

#[tokio::test]
async fn the_layer_reports_only_for_a_success_or_refusal_of_its_handler() {
    let script = Script::new(vec![open(200)]).await;
    let handler = async |_: Callee, status: String| {
        (status.parse::<StatusCode>().unwrap(), [("handfast-joined", "call1.1:stray")])
    };
    let bare = Router::new().route("/", post(handler));
    let layered = bare.clone().layer(JoinLayer::new(script.client()));
    let elsewhere = Router::new().route("/a", post(handler)).layer(JoinLayer::new(script.client()));
    for (routes, sent, asked, expected) in [
        (&layered, call(), "201", (201, Some("none"))),
        (&layered, call(), "422", (422, Some("none"))),
        (&layered, call(), "307", (307, None)),
        (&layered, call(), "500", (500, None)),
        (&elsewhere, call(), "200", (404, None)),
        (&layered, HeaderMap::new(), "200", (400, None)),
        (&layered, headers(&[("handfast-join", "t-1/5ec2e7")]), "200", (400, None)),
        (&bare, call(), "200", (500, None)),
    ] {
        let mut request = Request::post("/").body(Body::from(asked)).unwrap();
        *request.headers_mut() = sent;
        let response = routes.clone().oneshot(request).await.unwrap();
        let joined = response.headers().get("handfast-joined").map(|it| it.to_str().unwrap());
        assert_eq!((response.status().as_u16(), joined), expected);
        let named = response.headers().get("handfast-joined-call").map(|it| it.to_str().unwrap());
        assert_eq!(named, joined.map(|_| "call1"));
    }
    assert!(script.heard().is_empty());
}

#[tokio::test]
async fn a_call_that_a_redirect_has_turned_into_a_get_does_not_join() {
    let layer = JoinLayer::new(Script::new(vec![open(200)]).await.client());
    let routes = Router::new().route("/", any(async |_: Callee| "a list")).layer(layer);
    for (method, expected) in [(Method::POST, "abort"), (Method::GET, "commit")] {
        let (verb, _) = end_of(|tx| {
            let mut request = Request::get("/").body(Body::empty()).unwrap();
            *request.headers_mut() = tx.headers_for(&method).unwrap();
            let response = routes.clone().oneshot(request).now_or_never().unwrap().unwrap();
            tx.joined(response.status(), response.headers()).unwrap();
        })
        .await;
        assert_eq!(verb, expected);
    }
}
