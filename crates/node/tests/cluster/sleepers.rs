//! More waiting runs than stay in memory: their limits, their timers, and the next owner.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use handfast_node::Node;
use handfast_storage::{Directory, Memory, Storage};
use handfast_wire::{self as wire, Outcome};
use serde_json::{Value, json};

use super::{begin, code, config, from, open, saga, until};

pub(super) const DAY_MS: u64 = 86_400_000;
/// More than a start loads before it is ready.
const MANY: usize = 2_600;

/// Waits a day for a signal and goes on without it, then waits for three more days.
fn waits(gid: &str) -> Value {
    json!({ "gid": gid, "branches": [
        { "name": "a", "kind": "wait", "signal": "go", "within_ms": DAY_MS,
          "on_timeout": "continue" },
        { "name": "b", "kind": "wait", "delay_ms": 3 * DAY_MS },
    ] })
}

pub(super) async fn advance(node: &Node, by_ms: u64) {
    node.advance_clock(&wire::AdvanceClock { by_ms }).await.unwrap();
}

/// The unfinished transactions, by the metrics.
pub(super) async fn open_count(node: &Node) -> usize {
    let metrics = node.metrics().await;
    let names = ["handfast_transactions_open ", "handfast_transactions_waiting{"];
    let lines = metrics.lines().filter(|line| names.iter().any(|name| line.starts_with(name)));
    lines.map(|line| line.rsplit(' ').next().unwrap().parse::<usize>().unwrap()).sum()
}

/// The outcome, and the branches that wait.
async fn standing(node: &Node, gid: &str) -> (Outcome, Vec<String>) {
    let shown = node.coordinator().transaction(gid).await.unwrap();
    (shown.outcome, shown.waiting.into_iter().filter_map(|it| it.branch).collect())
}

async fn sleep_through_a_restart(storage: impl Fn() -> Arc<dyn Storage>) {
    let config = config(&[("test_clock", "true"), ("open_max", "1000")]);
    let node = open(&config, storage()).await;
    let gids: Vec<_> = (0..MANY).map(|number| format!("g{number}")).collect();
    for some in gids.chunks(400) {
        for begun in join_all(some.iter().map(|gid| begin(node.clone(), waits(gid)))).await {
            assert_eq!(begun.unwrap().outcome, Outcome::Unknown);
        }
    }
    let last = &gids[MANY - 1];
    assert_eq!(standing(&node, last).await, (Outcome::Unknown, vec!["a".into()]));
    node.close(Duration::ZERO).await;

    let node = open(&config, storage()).await;
    node.transactions().signal(last, from(json!({ "name": "go" })), "test").await.unwrap();
    until(async || standing(&node, last).await.1 == ["b"]).await;
    advance(&node, DAY_MS / 2).await;
    until(async || open_count(&node).await == MANY).await;
    assert_eq!(standing(&node, &gids[MANY - 2]).await.1, ["a"]);
    advance(&node, DAY_MS / 2).await;
    for gid in &gids {
        until(async || standing(&node, gid).await.1 == ["b"]).await;
    }
    // Only the one that got its signal began its second wait a day earlier.
    advance(&node, 2 * DAY_MS).await;
    until(async || standing(&node, last).await.0 == Outcome::Committed).await;
    until(async || open_count(&node).await == MANY - 1).await;
    advance(&node, DAY_MS).await;
    until(async || open_count(&node).await == 0).await;
    assert_eq!(standing(&node, &gids[1_500]).await, (Outcome::Committed, Vec::new()));
    node.close(Duration::ZERO).await;
}

#[tokio::test]
async fn runs_sleep_through_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    sleep_through_a_restart(|| Arc::new(Directory::open(dir.path(), None).unwrap())).await;
}

#[tokio::test]
async fn runs_sleep_through_a_take_over() {
    let memory = Memory::new();
    sleep_through_a_restart(|| Arc::new(memory.open())).await;
}

#[tokio::test]
async fn waiting_runs_have_a_limit_of_their_own() {
    let config = config(&[("open_max", "1"), ("waiting_max", "3")]);
    let node = open(&config, Arc::new(Memory::new().open())).await;
    for gid in ["a", "b", "c"] {
        begin(node.clone(), waits(gid)).await.unwrap();
        assert_eq!(standing(&node, gid).await.1, ["a"]);
    }
    assert_eq!(code(begin(node.clone(), waits("d")).await), "busy");
    let at_once = |gid| json!({ "gid": gid, "wait": "none", "branches": saga(gid)["branches"] });
    begin(node.clone(), at_once("e")).await.unwrap();
    assert_eq!(code(begin(node.clone(), at_once("f")).await), "busy");
    node.close(Duration::ZERO).await;
}

#[tokio::test]
async fn the_test_clock_is_off_by_default_and_moves_one_node_only() {
    let on = open(&config(&[("test_clock", "true")]), Arc::new(Memory::new().open())).await;
    let off = open(&config(&[]), Arc::new(Memory::new().open())).await;
    let by = |by_ms| wire::AdvanceClock { by_ms };
    assert_eq!(code(off.advance_clock(&by(1)).await), "test_clock_off");
    assert_eq!(code(on.advance_clock(&by(u64::MAX)).await), "bad_time");
    let moved_ms = on.advance_clock(&by(2 * DAY_MS)).await.unwrap().now_ms;
    assert!(moved_ms > off.coordinator().now_ms() + DAY_MS);
    on.close(Duration::ZERO).await;
    off.close(Duration::ZERO).await;
}
