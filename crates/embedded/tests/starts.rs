//! Sagas that start with a commit.

use std::{sync::Arc, time::Duration};

use axum::http::{Method, StatusCode};
use handfast_client::{
    Error, Handfast, Open, Outcome, start_branch, template,
    wire::{Branch, RunSaga, SagaDefinition, State, Wait},
};
use handfast_embedded::Settings;
use serde_json::json;

use crate::{service::Service, until};

const PATIENCE: Duration = Duration::from_secs(60);

async fn store(hf: &Handfast, name: &str, version: u32, branch: Branch) {
    let branches = vec![branch];
    let saga = SagaDefinition { name: name.into(), version, branches, ..Default::default() };
    hf.sagas().apply(&saga).await.unwrap();
}

async fn node() -> Handfast {
    let settings = Settings::in_memory().participant("shop", Arc::new(Service::default()));
    let hf = handfast_embedded::open(settings).await.unwrap();
    store(&hf, "booking", 1, Branch::deliver("book", "shop", "POST /book")).await;
    hf
}

fn named(gid: &str) -> RunSaga {
    RunSaga { gid: Some(gid.into()), ..RunSaga::default() }
}

async fn reaches(hf: &Handfast, gid: &str, state: State) {
    until(async || hf.get(gid).await.is_ok_and(|run| run.state == state)).await;
}

#[tokio::test]
async fn the_input_arrives_unchanged_and_a_direct_start_finds_the_same_run() {
    let hf = node().await;
    let input = |id| {
        let texts = ["{{input.x}}", "a\\b", "{{{", "{{'{{'}}", r#"{"a": "{{b}}"}"#];
        Some(json!({ "texts": texts, "number": 9_007_199_254_740_993_123_u64, "id": id }))
    };
    for (gid, hf) in [("literal", hf.with_literal_strings()), ("plain", hf)] {
        let run = RunSaga { input: input(json!(template("{{pay.id}}"))), ..named(gid) };
        let block = async |tx: &Open| {
            tx.step("pay", "shop", "POST /pay").undo("POST /refund").await?;
            tx.start_saga("start", "booking", &run).await
        };
        let ran = hf.new_transaction().run_with(block).await.unwrap();
        assert!(ran.outcome.is_committed(), "{ran:?}");
        reaches(&hf, gid, State::Committed).await;
        let same = RunSaga { input: input(json!(7)), ..named(gid) };
        assert_eq!(hf.get(gid).await.unwrap().input, same.input);
        assert!(hf.sagas().run("booking", &same, PATIENCE).await.unwrap().is_committed());
    }
}

#[tokio::test]
async fn a_failed_block_starts_nothing_and_its_gid_keeps_that_answer() {
    let hf = node().await;
    let block = async |tx: &Open| {
        tx.start_saga("start", "booking", &named("run")).await.unwrap();
        Err::<(), _>("sold out")
    };
    assert!(hf.transaction("g").run_with(block).await.unwrap().outcome.is_aborted());
    reaches(&hf, "g", State::Aborted).await;
    assert!(matches!(hf.get("run").await, Err(Error::NotFound(_))));
    let again = hf.transaction("g").run_with(block).await.unwrap();
    let Outcome::Aborted(abort) = again.outcome else { panic!("{again:?}") };
    assert!(abort.cure.unwrap().contains("`run_with_retries`"));

    let open = hf.transaction("open").open().await.unwrap();
    assert!(open.abort("sold out").await.unwrap().is_aborted());
    let error = hf.transaction("open").open().await.err().unwrap();
    assert!(error.to_string().contains("earlier answer"), "{error}");
}

#[tokio::test]
async fn a_refused_start_aborts_the_block_that_ignores_it() {
    let hf = node().await;
    let waiting = RunSaga { wait: Some(Wait::None), ..named("run") };
    let cases = [("other", named("run")), ("booking", RunSaga::default()), ("booking", waiting)];
    for (saga, run) in cases {
        let block = async |tx: &Open| Ok::<_, ()>(tx.start_saga("start", saga, &run).await);
        let ran = hf.new_transaction().run_with(block).await.unwrap();
        assert!(ran.outcome.is_aborted() && matches!(ran.returned, Some(Ok(Err(_)))), "{ran:?}");
    }
}

#[tokio::test]
async fn a_called_service_starts_a_saga_that_starts_the_next() {
    let hf = node().await;
    store(&hf, "order", 1, start_branch("next", "booking", &named("after-{{gid}}"))).await;
    let block = async |tx: &Open| {
        let headers = tx.headers_for(&Method::POST).unwrap();
        let called = hf.join(&headers, async |tx| tx.start_saga("s", "order", &named("o")).await);
        tx.joined(StatusCode::OK, &called.await.unwrap().0)
    };
    assert!(hf.transaction("g").run_with(block).await.unwrap().outcome.is_committed());
    reaches(&hf, "after-o", State::Committed).await;
}

#[tokio::test]
async fn a_start_by_name_skips_a_withdrawn_version() {
    let hf = node().await;
    store(&hf, "booking", 2, Branch::deliver("book", "shop", "POST /other")).await;
    assert_eq!(hf.sagas().dry_withdraw("booking", 2).await.unwrap().versions, [2]);
    assert_eq!(hf.sagas().list().await.unwrap()[0].versions, [1, 2]);
    assert_eq!(hf.sagas().withdraw("booking", 2).await.unwrap().versions, [2]);
    let request = hf.transaction("g").start_saga("start", "booking", &named("run"));
    assert!(request.run().await.unwrap().is_committed());
    reaches(&hf, "run", State::Committed).await;
    assert_eq!(hf.get("run").await.unwrap().saga.as_deref(), Some("booking@1"));
}

#[tokio::test]
async fn a_block_has_a_result_only_if_its_value_has_committed() {
    use handfast_client::BlockError::{Aborted, AlreadyCommitted, Failed};
    let hf = node().await;
    let run = async |gid: &str, saga: &'static str, result: Result<u8, &'static str>| {
        let block = async |tx: &Open| {
            let _ = tx.start_saga("start", saga, &named("run")).await;
            result
        };
        hf.transaction(gid).run_with(block).await.unwrap().into_result()
    };
    assert_eq!(run("a", "booking", Ok(7)).await.unwrap(), 7);
    assert!(matches!(run("a", "booking", Ok(8)).await, Err(AlreadyCommitted(_))));
    assert!(matches!(run("b", "booking", Err("sold out")).await, Err(Failed("sold out"))));
    assert!(matches!(run("c", "unknown", Ok(9)).await, Err(Aborted(_))));
}
