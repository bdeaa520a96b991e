//! Inputs and outputs that JSON or their types would change.

use std::{
    collections::{BTreeMap, HashSet},
    time::Duration,
};

use handfast_client::{prelude::*, wire::RawJson, worker::Data};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::mpsc::unbounded_channel;
use uuid::Uuid;

use super::runs::ONCE;
use crate::{
    decider::{name, node},
    script::{Script, answer, transaction},
};

#[tokio::test]
async fn a_generated_default_is_refused_and_the_order_of_a_set_is_none() {
    #[derive(Serialize, Deserialize)]
    struct Order {
        #[serde(default = "new_id")]
        id: String,
        tags: HashSet<u32>,
    }
    fn new_id() -> String {
        Uuid::new_v4().to_string()
    }
    let Some(hf) = node() else { return };
    let name = name();
    let mut saga = Saga::<Order>::new(&name, 1);
    saga.external("charge", async |_| Ok(()));
    let worker = hf.worker().saga(&saga).start().await.unwrap();
    let run = async |input: Value| {
        let run = RunSaga { input: Some(input), ..RunSaga::default() };
        hf.sagas().run(&name, &run, Duration::from_secs(60)).await.unwrap()
    };
    let tags = Vec::from_iter(0..30);
    assert!(run(json!({ "id": "a", "tags": tags })).await.is_committed());
    let Outcome::Aborted(abort) = run(json!({ "tags": tags })).await else { panic!("it ran") };
    let body = abort.body.unwrap();
    assert!(body["code"] == "bad_input" && body.to_string().contains("input.id"), "{body}");
    worker.stop().await.unwrap();
}

#[tokio::test]
async fn an_item_that_does_not_fit_pauses_the_run() {
    let Some(hf) = node() else { return };
    let mut saga = Saga::<Value>::new(&name(), 1);
    saga.external("ship", async |cx| cx.item::<u8>())
        .compensation(Compensation::Easy)
        .retry(ONCE)
        .for_each("input.lines");
    let worker = hf.worker().saga(&saga).start().await.unwrap();
    let outcome = saga.run(&hf, None, &json!({ "lines": ["one"] })).await.unwrap();
    worker.stop().await.unwrap();
    let Outcome::Unknown(paused) = outcome else { panic!("{outcome:?}") };
    assert!(paused.why.contains("item does not fit"), "{}", paused.why);
    assert!(hf.abort(&paused.gid, "the test is over").await.unwrap().is_aborted());
}

async fn the_undo_is_stuck<O: Data + Clone>(hf: &Handfast, output: O) {
    let (mut saga, (undos, seen)) = (Saga::<Value>::new(&name(), 1), unbounded_channel());
    saga.external("charge", async move |_| Ok(output)).undo(async move |_, _| Ok(undos.send(())?));
    saga.external("ship", async |_| Err::<(), _>(Failure::refusal("sold out")));
    let worker = hf.worker().saga(&saga).start().await.unwrap();
    let Outcome::Aborted(abort) = saga.run(hf, None, &json!({})).await.unwrap() else { panic!() };
    // It waits for the undo.
    worker.stop().await.unwrap();
    let run = hf.get(&abort.transaction.gid).await.unwrap();
    let cause = json!(run)["branches"][0]["not_called"].to_string();
    assert!(seen.is_empty() && run.stuck && cause.contains("was not kept"), "{run:?}");
}

#[tokio::test]
async fn an_output_without_json_does_not_reach_its_undo_as_none() {
    let Some(hf) = node() else { return };
    the_undo_is_stuck(&hf, f64::NAN).await;
    the_undo_is_stuck(&hf, BTreeMap::from([((1, 2), 3)])).await;
}

#[tokio::test]
async fn an_input_leaves_with_all_its_digits() {
    #[derive(Serialize, Deserialize)]
    struct Payment {
        amount: RawJson,
    }
    let node = Script::new(vec![answer(200, transaction("committed", "committed"))]).await;
    let payment = Payment { amount: RawJson::try_from("99999999999999.99".to_owned()).unwrap() };
    let outcome = Saga::new("pay", 1).start(&node.client(), "t-1", &payment).await.unwrap();
    assert!(outcome.is_committed());
    assert!(node.heard()[0].text.contains(r#"{"amount":99999999999999.99}"#));
}
