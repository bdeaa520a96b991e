//! The defaults of the edition. The conformance suite has a saga's keys and pauses, and the start
//! without a node.

use std::sync::Arc;

use bytes::Bytes;
use handfast_client::{
    Builder, ServiceError,
    barrier::{self, CallKind, Dialect},
    prelude::*,
};
use http_body_util::{BodyExt as _, Full};
use hyper::{Request, Response};
use hyper_util::{client::legacy::Client, rt::TokioExecutor};
use parking_lot::Mutex;
use serde_json::{Value, json};
use sqlx::sqlite::SqlitePoolOptions;

use crate::{
    barrier::beds::server,
    decider::name,
    logs::Logs,
    script::{Script, answer, problem, transaction},
};

#[tokio::test]
async fn an_explicit_option_wins_in_any_order() {
    let node = Script::new(vec![answer(200, transaction("committed", "committed"))]).await;
    let new = || Handfast::builder(&node.url);
    let cases = [
        (new(), false),
        (new().edition(2027), true),
        (new().edition(2027).literal_strings(false), false),
        (new().literal_strings(false).edition(2027), false),
    ];
    for (builder, is_literal) in cases {
        let note = Call::post("/notes").body("{{gid}}");
        let sent = builder.build().unwrap().transaction("t-1").deliver("note", "shop", note);
        assert!(sent.run().await.unwrap().is_committed());
        let body = node.heard().pop().unwrap().body.to_string();
        assert_eq!(!body.contains("{{gid}}"), is_literal, "{body}");
    }
}

#[test]
fn an_unknown_edition_is_refused_with_the_known_one() {
    let of_client = Handfast::builder("http://127.0.0.1:1").edition(2026).build().unwrap_err();
    let of_saga = Saga::<()>::new("order", 1).edition(2026).full_definition().unwrap_err();
    for error in [of_client, of_saga] {
        assert!(error.to_string().contains("2026 is unknown: use 2027"), "{error}");
    }
}

#[tokio::test]
async fn only_a_sagas_edition_reaches_its_definition() {
    let mut saga = Saga::<Value>::new("order", 1).edition(2027);
    saga.external("charge", async |_| Ok(()));
    assert!(saga.definition().unwrap_err().to_string().contains("use `full_definition`"));
    let definition = saga.full_definition().unwrap();
    assert_eq!((definition.edition, &definition.defaults), (Some(2027), &None));

    let node = Script::new(vec![answer(403, problem(403, "forbidden"))]).await;
    let hf = Handfast::builder(&node.url).edition(2027).build().unwrap();
    hf.sagas().store(&definition).await.unwrap_err();
    assert_eq!(node.heard()[0].body, json!(definition));
}

#[test]
fn a_call_and_its_undo_have_the_uuid_of_all_sdks() {
    for kind in [CallKind::Do, CallKind::Undo] {
        assert_eq!(
            barrier::Call::new("order-1", "b-1", kind).unwrap().uuid_key(),
            "6b5f021e-4f04-4d3e-a703-0096a769d7a6"
        );
    }
}

/// The bodies of the requests that ask which of the barrier's rows may be removed.
type Queries = Arc<Mutex<Vec<Value>>>;

/// A client of the real node, whose retention seems too short for any removal of rows.
fn with_short_retention(url: &str, queries: &Queries) -> Builder {
    let (url, queries) = (url.to_owned(), Arc::clone(queries));
    Handfast::in_process(move |request| forward(url.clone(), Arc::clone(&queries), request))
}

async fn forward(
    url: String,
    queries: Queries,
    mut request: Request<Bytes>,
) -> Result<Response<Full<Bytes>>, ServiceError> {
    let path = request.uri().path_and_query().unwrap().to_string();
    if path.ends_with("/ended-steps") {
        let query: Value = serde_json::from_slice(request.body()).unwrap();
        let mut refusal = problem(400, "bad_time");
        refusal["detail"] = format!("too short for {}", query["sagas"][0].as_str().unwrap()).into();
        queries.lock().push(query);
        return Ok(Response::builder().status(400).body(refusal.to_string().into()).unwrap());
    }
    *request.uri_mut() = format!("{url}{path}").parse().unwrap();
    let client = Client::builder(TokioExecutor::new()).build_http();
    let (head, body) = client.request(request.map(Full::new)).await.unwrap().into_parts();
    Ok(Response::from_parts(head, Full::new(body.collect().await.unwrap().to_bytes())))
}

#[tokio::test]
async fn only_the_edition_removes_rows_and_a_worker_says_once_what_lacks_it() {
    let Some(url) = server("HANDFAST_TEST_NODE", "node", "editions") else { return };
    let (logs, queries) = (Logs::capture(), Queries::default());
    let pool = SqlitePoolOptions::new().max_connections(1).connect(":memory:").await.unwrap();
    let row = "INSERT INTO handfast_barrier (gid, branch, seen_ms) VALUES ('g', 'b', 0)";
    for sql in [barrier::schema(Dialect::Sqlite), row] {
        sqlx::raw_sql(sql).execute(&pool).await.unwrap();
    }
    let [old, keeping, new] = [(); 3].map(|()| name());
    let with_step = |mut saga: Saga<Value>| {
        saga.transaction("book", &pool, async |_, _| Ok(()));
        saga
    };
    let plain = with_short_retention(&url, &queries).build().unwrap();
    let hf = with_short_retention(&url, &queries).edition(2027).build().unwrap();
    let mut workers = Vec::new();
    for worker in [
        plain.worker().saga(&with_step(Saga::new(&old, 1))),
        hf.worker().saga(&with_step(Saga::new(&keeping, 1))).keep_barrier_rows(),
        hf.worker().saga(&with_step(Saga::new(&new, 1).edition(2027))),
    ] {
        workers.push(worker.start().await.unwrap());
    }
    let line = logs.first_line_with(&format!("too short for {new}")).await;
    assert!(line.contains("INFO") && line.contains("old rows stay"), "{line}");
    for worker in workers {
        worker.stop().await.unwrap();
    }
    let times = Vec::from_iter(queries.lock().iter().map(|query| query["ended_for_ms"].clone()));
    assert_eq!(times, [3 * 86_400_000]);

    let notes = |part: String| logs.lines_with(&part).len();
    assert_eq!(notes(format!("{old}@1 and the worker's client have no edition")), 1);
    assert_eq!(notes(format!("{keeping}@1 has no edition")), 1);
    assert!(!logs.lines_with(&new).iter().any(|line| line.contains("no edition")));
}
