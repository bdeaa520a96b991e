//! How often a node reads from its store for transactions that have their callers' gids.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::SeqCst},
};

use futures_util::future::join_all;
use handfast_testkit::Relay;
use serde_json::{Value as Json, json};

use super::{nodes::Store, pair::is_even};
use crate::{deadlocks::Database, sessions::application::POSTGRES};

const CALLERS: usize = 40;

/// A relay to the store, and the number of statements there that only read records.
fn counting_reads(url: &str) -> (Relay, Arc<AtomicUsize>) {
    let (relay, reads) = (Relay::to(url), Arc::<AtomicUsize>::default());
    let counted = Arc::clone(&reads);
    relay.observe(move |request| {
        if request.contains(".pages(") && !request.contains(".add_batch(") {
            counted.fetch_add(1, SeqCst);
        }
    });
    (relay, reads)
}

#[tokio::test(flavor = "multi_thread")]
async fn new_gids_that_wait_for_their_turn_cost_no_read_each() {
    for is_spread in [false, true] {
        let Some(store) = Store::new() else { return };
        let Some(database) = Database::new(POSTGRES.0, POSTGRES.1).await else { return };
        let (relay, reads) = counting_reads(&store.url);
        let flags = [("resources.d.url", &*database.url), ("store.url", &relay.url)];
        if is_spread {
            store.spread(&flags).await;
        }
        let node = store.node("a", &flags).await;
        node.shows("/v1/cluster", |answer| !is_spread || is_even(&answer.body, 1)).await;
        let add = async |gid: String, hold: bool| {
            let branches = [database.add("add", "d", 1, 1)];
            let body =
                json!({ "gid": gid, "hold": hold, "timeout_ms": 60_000, "branches": branches });
            node.post("/v1/transactions", body).await.body
        };
        assert_eq!(add("first".into(), true).await["state"], "held");

        let before = reads.load(SeqCst);
        let gids = || (0..CALLERS).map(|number| format!("t{number}"));
        let (answers, ()) = tokio::join!(join_all(gids().map(|gid| add(gid, false))), async {
            for gid in gids() {
                node.shows(&format!("/v1/transactions/{gid}"), |answer| answer.status == 200).await;
            }
            node.post("/v1/transactions/first:commit", Json::Null).await;
        });
        assert!(answers.iter().all(|answer| answer["outcome"] == "committed"), "{answers:?}");
        let new = reads.load(SeqCst) - before;
        assert!(new < CALLERS / 4, "{new} reads");

        let repeated = join_all(gids().map(|gid| add(gid, false))).await;
        assert!(repeated.iter().all(|answer| answer["outcome"] == "committed"), "{repeated:?}");
        node.stop().await;
        assert_eq!(database.holds().await, i32::try_from(CALLERS).unwrap() + 1, "none ran twice");
    }
}
