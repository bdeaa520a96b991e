//! A function's key, which comes from the node, also for a version that 0.6.0 has stored.

use std::sync::Arc;

use bytes::Bytes;
use handfast_client::{
    ServiceError,
    barrier::{self, CallKind},
    prelude::*,
};
use http_body_util::{BodyExt as _, Full};
use hyper::{Request, Response};
use hyper_util::{client::legacy::Client, rt::TokioExecutor};
use serde_json::{Value, json};

use super::runs::ONCE;
use crate::{
    barrier::beds::server,
    decider::{name, node},
};

/// Its step returns its key, and that key as a UUID.
fn declare() -> (Saga<Value>, Output<[String; 2]>) {
    let mut saga = Saga::new(&name(), 1);
    let step = saga.external("charge", async |cx| Ok([cx.key(), cx.uuid_key()].map(String::from)));
    let keys = step.retry(ONCE).output();
    (saga, keys)
}

async fn play(hf: &Handfast, saga: &Saga<Value>, gid: &str) -> Outcome {
    let worker = hf.worker().saga(saga).start().await.unwrap();
    let outcome = saga.run(hf, gid, &json!({})).await.unwrap();
    worker.stop().await.unwrap();
    outcome
}

#[tokio::test]
async fn a_new_version_has_uuids() {
    let Some(hf) = node() else { return };
    let (saga, keys) = declare();
    let [key, uuid] = keys.of(&play(&hf, &saga, &name()).await).unwrap();
    assert_eq!(key, uuid);
}

#[tokio::test]
async fn a_version_without_an_edition_matches_and_its_open_run_keeps_its_key() {
    let Some(hf) = node() else { return };
    let ((saga, keys), gid) = (declare(), name());
    let mut definition = saga.definition().unwrap();
    definition.edition = None;
    let stored = hf.sagas().apply(&definition).await.unwrap().definition;
    let _running = saga.start(&hf, gid.as_str(), &json!({})).await.unwrap();
    let [key, _] = keys.of(&play(&hf, &saga, &gid).await).unwrap();
    assert!(key.starts_with(&format!("{gid}/")), "{key}");
    assert_eq!(hf.sagas().get(&stored.name, None).await.unwrap().definition.edition, None);
}

/// Passes a request to the node, and removes the key from each call in its response.
async fn as_old_node(
    url: Arc<str>,
    mut request: Request<Bytes>,
) -> Result<Response<Full<Bytes>>, ServiceError> {
    let path = request.uri().path_and_query().unwrap().to_string();
    *request.uri_mut() = format!("{url}{path}").parse().unwrap();
    let client = Client::builder(TokioExecutor::new()).build_http();
    let (head, body) = client.request(request.map(Full::new)).await.unwrap().into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    let body = String::from_utf8_lossy(&body).replace(r#""key":"#, r#""yek":"#);
    Ok(Response::from_parts(head, body.into()))
}

#[tokio::test]
async fn a_call_without_a_key_runs_nothing() {
    let Some(url) = server("HANDFAST_TEST_NODE", "node", "keys") else { return };
    let url = Arc::<str>::from(url);
    let hf = Handfast::in_process(move |request| as_old_node(Arc::clone(&url), request));
    let hf = hf.build().unwrap();
    let outcome = play(&hf, &declare().0, &name()).await;
    let Outcome::Unknown(paused) = outcome else { panic!("{outcome:?}") };
    assert!(paused.why.contains("upgrade the nodes"), "{}", paused.why);
    assert!(hf.abort(&paused.gid, "the test is over").await.unwrap().is_aborted());
}

#[test]
fn only_the_edition_2027_is_accepted_and_it_changes_nothing() {
    let of_client = Handfast::builder("http://127.0.0.1:1").edition(2026).build().unwrap_err();
    let (saga, _) = declare();
    let of_saga = saga.clone().edition(2026).definition().unwrap_err();
    for error in [of_client, of_saga] {
        assert!(error.to_string().contains("2026 is unknown: use 2027"), "{error}");
    }
    let definition = saga.definition().unwrap();
    assert_eq!((definition.edition, &definition.defaults), (Some(2027), &None));
    assert_eq!(saga.edition(2027).definition().unwrap(), definition);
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
