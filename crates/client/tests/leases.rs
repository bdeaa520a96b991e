//! When a block without a gid takes a lease, and what it does if it gets none.

use futures_util::future::join_all;
use handfast_client::{Error, Handfast};
use serde_json::json;

use crate::script::{Heard, Script, Step, aborted, answer, problem, transaction};

/// Runs a block that aborts, and returns its gid.
async fn run(hf: &Handfast) -> Result<String, Error> {
    let ran = hf.new_transaction().run_with(async |tx| Err::<(), _>(tx.gid().to_owned())).await?;
    Ok(ran.returned.unwrap().unwrap_err())
}

fn take_lease() -> Step {
    answer(409, problem(409, "take_lease"))
}

fn lease(prefix: &str, usable_ms: u64) -> Step {
    let terms = json!({
        "gid_prefix": prefix, "first_number": 1, "last_number": 9, "usable_ms": usable_ms,
        "deadline_ms": 60_000, "secret": "s", "sessions": {},
    });
    answer(201, terms)
}

fn ended() -> Step {
    answer(200, aborted())
}

/// A node and a client whose lease has ended, after three requests.
async fn after_a_lease(next: &[Step]) -> (Script, Handfast) {
    let script = Script::new([&[take_lease(), lease("a-", 0), ended()], next].concat()).await;
    let hf = script.client();
    assert_eq!(run(&hf).await.unwrap(), "a-1");
    (script, hf)
}

fn accepts_lease(request: &Heard) -> bool {
    request.head.contains("handfast-lease: accept")
}

#[tokio::test]
async fn concurrent_blocks_wait_for_one_lease() {
    let (script, hf) = after_a_lease(&[lease("b-", 600_000), ended()]).await;
    let gids = join_all((0..3).map(|_| run(&hf))).await;
    assert_eq!(Vec::from_iter(gids.into_iter().map(Result::unwrap)), ["b-1", "b-2", "b-3"]);
    let heard = script.heard();
    assert_eq!(heard[3].body, json!({ "resources": [], "deadline_ms": 60_000 }));
    assert!(accepts_lease(&heard[0]) && !heard[1..].iter().any(accepts_lease));
}

#[tokio::test]
async fn blocks_share_a_failed_request_and_the_next_block_asks_again() {
    let busy = Step::Answer(503, "retry-after: 60\r\n", problem(503, "busy").to_string());
    let (_script, hf) = after_a_lease(&[busy, lease("b-", 0), ended()]).await;
    let both = tokio::join!(run(&hf), run(&hf));
    assert!(matches!(both, (Err(Error::Busy(_)), Err(Error::Busy(_)))), "{both:?}");
    assert_eq!(run(&hf).await.unwrap(), "b-1");
}

#[tokio::test]
async fn a_waiting_block_asks_if_the_asking_one_is_dropped() {
    let (script, hf) = after_a_lease(&[Step::Silence, lease("b-", 0), ended()]).await;
    let dropped = async {
        tokio::select! {
            ran = run(&hf) => panic!("{ran:?}"),
            _ = script.hears(4) => {}
        }
    };
    let ((), gid) = tokio::join!(dropped, run(&hf));
    assert_eq!(gid.unwrap(), "b-1");
}

#[tokio::test]
async fn a_block_opens_at_the_node_after_a_refusal() {
    let refusal = answer(409, problem(409, "no_session_lease"));
    let opened = answer(202, transaction("unknown", "running"));
    let (script, hf) = after_a_lease(&[refusal, opened, ended()]).await;
    assert_eq!(run(&hf).await.unwrap(), "t-1");
    assert!(!accepts_lease(&script.heard()[4]));
}
