//! A block in an open transaction, when answers are lost.

use std::time::Duration;

use handfast_client::prelude::*;
use serde_json::json;

use crate::script::{Script, Step, answer, problem, transaction};

async fn run(hf: &Handfast) -> Ran<(), ()> {
    hf.transaction("t-1").run_with(async |_| Ok(())).await.unwrap()
}

fn opened() -> Step {
    answer(202, transaction("unknown", "running"))
}

fn committed() -> Step {
    answer(200, transaction("committed", "committed"))
}

#[tokio::test]
async fn a_retry_keeps_its_owner_and_another_run_has_another() {
    let script = Script::new(vec![Step::HangUp, opened(), committed()]).await;
    let (first, second) = (run(&script.client()).await, run(&script.client()).await);
    assert!(first.outcome.is_committed() && second.outcome.is_committed());
    assert_eq!((first.returned, second.returned), (Some(Ok(())), None));
    let owners: Vec<_> = script.heard().iter().map(|one| one.body["owner"].clone()).collect();
    assert!(owners[0].is_string() && owners[3].is_string());
    assert!(owners[0] == owners[1] && owners[0] != owners[3], "{owners:?}");
}

#[tokio::test]
async fn a_used_gid_is_waited_for_also_after_a_lost_answer() {
    let used = answer(422, problem(422, "other_content"));
    let script = Script::new(vec![Step::HangUp, used, opened(), committed()]).await;
    let ran = run(&script.client()).await;
    assert!(ran.outcome.is_committed() && ran.returned.is_none(), "{ran:?}");
    assert!(script.heard()[2..].iter().all(|one| one.line.starts_with("GET ")));
}

#[tokio::test]
async fn the_gid_of_other_work_is_refused_also_after_a_lost_answer() {
    let mut refusal = problem(422, "other_content");
    refusal["differs"] = serde_json::json!(["content"]);
    let script = Script::new(vec![Step::HangUp, answer(422, refusal)]).await;
    let ran = script.client().transaction("t-1").run().await;
    assert!(matches!(&ran, Err(Error::BadRequest(it)) if it.code == "other_content"), "{ran:?}");
}

#[tokio::test]
async fn no_block_runs_without_an_answer() {
    let ran = run(&Script::new(vec![Step::HangUp]).await.client_with_ms(0)).await;
    assert!(matches!(ran, Ran { outcome: Outcome::Unknown(_), returned: None, .. }), "{ran:?}");
}

#[tokio::test]
async fn a_commit_that_is_refused_is_unknown_and_no_error() {
    let script = Script::new(vec![opened(), answer(401, problem(401, "unauthorized"))]).await;
    let ran = run(&script.client()).await;
    assert!(matches!(ran, Ran { outcome: Outcome::Unknown(_), returned: Some(Ok(())), .. }));
}

#[tokio::test]
async fn a_block_takes_no_ask() {
    let script = Script::new(vec![opened()]).await;
    let message = script.client().message("t-1").ask("orders", "GET /ask");
    let refused = message.run_with(async |_| Ok::<(), ()>(())).await;
    assert!(matches!(refused, Err(Error::Setup(_))) && script.heard().is_empty());
}

#[tokio::test]
async fn a_trace_goes_with_every_request_of_its_client() {
    const TRACE: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    let script = Script::new(vec![opened(), committed()]).await;
    let hf = script.client();
    for client in [&hf.with_traceparent(TRACE), &hf, &hf.with_traceparent("a\nb")] {
        assert!(run(client).await.outcome.is_committed());
    }
    let header = format!("traceparent: {TRACE}\r\n");
    let traced: Vec<_> = script.heard().iter().map(|one| one.head.contains(&header)).collect();
    assert_eq!(traced, [true, true, false, false]);
}

#[tokio::test]
async fn a_direct_start_in_a_block_is_refused_unless_it_is_outside_the_transaction() {
    let script = Script::new(vec![opened(), committed()]).await;
    let hf = script.client();
    let by_name = async || hf.sagas().start("ship", &RunSaga::default()).await;
    let block = async |_: &Open| {
        let in_code = Saga::new("ship", 1).start(&hf, None, &json!({})).await;
        for why in [by_name().await, in_code].map(|start| start.unwrap_err().to_string()) {
            let cures = ["`tx.start_saga`", "`with_commit`", "`outside_transaction`"];
            assert!(cures.iter().all(|cure| why.contains(cure)), "{why}");
        }
        assert_eq!(script.heard().len(), 1);
        outside_transaction(by_name()).await
    };
    let ran = hf.transaction("t-1").run_with(block).await.unwrap();
    assert!(ran.into_result().unwrap().is_committed());
    assert!(by_name().await.unwrap().is_committed());
}

#[tokio::test]
async fn only_the_users_wait_follows_a_later_try() {
    let mut first = transaction("aborted", "aborted");
    first["later_try"] = "t-1:try2".into();
    let script = Script::new(vec![answer(200, first.clone()), committed()]).await;
    assert!(script.client().wait("t-1", Duration::ZERO).await.unwrap().is_committed());
    assert!(script.heard()[1].line.starts_with("GET /v1/transactions/t-1:try2 "));

    let used = answer(422, problem(422, "other_content"));
    let script = Script::new(vec![used, answer(200, first), committed()]).await;
    assert!(run(&script.client()).await.outcome.is_aborted());
}
