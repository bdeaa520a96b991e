//! The node dies while a run begins or ends: the request is done once, and its answer is kept.

use handfast_client::{
    Handfast,
    wire::{BeginKey, BegunKey, CompleteKey, StoredResponse},
};

use super::{
    Result,
    node::{Node, Way},
    outlives::outlives,
    process::Process,
    said,
};

/// The begin of the run, then its end. Each is one sync and one answer.
pub const STOPS: [&str; 6] = [
    "before_sync:1",
    "after_sync:1",
    "before_key_reply:1",
    "before_sync:2",
    "after_sync:2",
    "before_key_reply:2",
];

#[test]
fn a_key_outlives_its_node() {
    outlives(&Way::Restart, &STOPS, dies_at);
}

pub async fn dies_at(node: &mut Node, stop: &str) -> Result<()> {
    node.start(&[("HANDFAST_KILL_AT", stop.to_owned())]).await?;
    let hf = Handfast::connect(&node.url).await.map_err(said)?;
    // It sends each command again until the node is back.
    let once = tokio::spawn(async move {
        let begun = hf.begin_key("pay", "k", &BeginKey::default()).await.map_err(said)?;
        let BegunKey::Running(run) = begun else { return Err(format!("{begun:?}")) };
        let response =
            StoredResponse { status: 201, body: run.owner.clone(), ..Default::default() };
        let complete =
            CompleteKey { owner: run.owner, response: Some(response), ..Default::default() };
        hf.complete_key("pay", "k", &complete).await.map_err(said)?;
        Result::Ok((hf, complete.owner))
    });
    node.died().await?;
    node.start(&[]).await?;
    let (hf, owner) = once.await.map_err(said)??;
    match hf.begin_key("pay", "k", &BeginKey::default()).await.map_err(said)? {
        BegunKey::Done(done) if done.response.body == owner => {}
        other => return Err(format!("not the answer of {owner}: {other:?}")),
    }
    let runs = hf.get_key("pay", "k").await.map_err(said)?.runs;
    if runs.len() == 1 { Ok(()) } else { Err(format!("more than one run: {runs:?}")) }
}

/// The node records a begin, dies before it answers, and stays away until the store has given up.
/// The request has not run, so it may be tried again, unless it was unknown before.
#[tokio::test(flavor = "multi_thread")]
async fn a_begin_without_an_answer_leaves_no_run_behind() {
    use std::time::{Duration, Instant};

    use handfast_client::{
        idempotency::{self, Begun, StoreError, system::KeySystem as _},
        wire::{KeyEnd, KeyState},
    };

    for (reply, wanted) in [(1, KeyState::Retry), (3, KeyState::Unknown)] {
        let directory = tempfile::tempdir().unwrap();
        let mut node = Process::new(directory.path(), "node", &["serve"]);
        node.start(&[("HANDFAST_KILL_AT", format!("before_key_reply:{reply}"))]).await.unwrap();
        let hf = Handfast::connect(&node.url).await.unwrap();
        let store = idempotency::Node::new(hf.clone().with_timeout(Duration::from_secs(3)), "pay");
        let begin = BeginKey { lease_ms: Some(600_000), ..BeginKey::default() };
        if wanted == KeyState::Unknown {
            let begun = store.begin("k", begin.clone()).await.unwrap();
            let Begun::Running(run) = begun else { panic!("{begun:?}") };
            store.complete("k", &run, KeyEnd::Unknown, None).await.unwrap();
        }
        assert!(matches!(store.begin("k", begin).await, Err(StoreError::Unavailable(_))));
        node.died().await.unwrap();
        node.start(&[]).await.unwrap();
        let until = Instant::now() + Duration::from_secs(30);
        let state = async || hf.get_key("pay", "k").await.unwrap().state;
        while state().await == KeyState::Running && Instant::now() < until {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        assert_eq!(state().await, wanted);
    }
}

/// Its caller sends it again, and then works on that run.
#[tokio::test(flavor = "multi_thread")]
async fn a_begin_that_its_caller_has_named_keeps_its_run() {
    use std::time::{Duration, Instant};

    use handfast_client::{
        idempotency::{self, Begun, system::KeySystem as _},
        wire::KeyState,
    };

    let directory = tempfile::tempdir().unwrap();
    let mut node = Process::new(directory.path(), "node", &["serve"]);
    node.start(&[("HANDFAST_KILL_AT", "before_key_reply:1".into())]).await.unwrap();
    let hf = Handfast::connect(&node.url).await.unwrap();
    let store = idempotency::Node::new(hf.clone().with_timeout(Duration::from_secs(3)), "pay");
    let begin = BeginKey { lease_ms: Some(600_000), ..BeginKey::default() };
    let named = BeginKey { request: Some("mine".into()), ..begin.clone() };
    assert!(store.begin("named", named.clone()).await.is_err());
    node.died().await.unwrap();

    // A later begin without a name shows when the store has followed up what it lost.
    node.start(&[("HANDFAST_KILL_AT", "before_key_reply:1".into())]).await.unwrap();
    assert!(store.begin("other", begin).await.is_err());
    node.died().await.unwrap();
    node.start(&[]).await.unwrap();
    let until = Instant::now() + Duration::from_secs(30);
    while hf.get_key("pay", "other").await.unwrap().state == KeyState::Running {
        assert!(Instant::now() < until);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let begun = store.begin("named", named).await.unwrap();
    assert!(matches!(&begun, Begun::Running(run) if run.attempt == 1), "{begun:?}");
}
