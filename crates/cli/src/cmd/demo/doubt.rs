//! Finds branches in doubt, and measures how long they stay so, by asking the banks.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use rustix::process::Signal;
use tokio::sync::oneshot;

use super::{bank::Bank, world::World};

const BETWEEN_LOOKS: Duration = Duration::from_millis(50);
/// How often a node is paused to see whether it leaves branches in doubt, and for how long each
/// time.
const STOPS_MAX: usize = 50;
const STOPPED: Duration = Duration::from_millis(20);

/// Asks the banks again and again, until `stopped` ends. Returns the longest time that any branch
/// was seen in doubt.
pub async fn watch(banks: Arc<[Bank; 2]>, mut stopped: oneshot::Receiver<()>) -> Duration {
    let mut since: [BTreeMap<String, Instant>; 2] = Default::default();
    let mut longest = Duration::ZERO;
    loop {
        for (bank, since) in banks.iter().zip(&mut since) {
            // A bank that does not answer is dead. Its branches in doubt stay in doubt.
            let Ok(now_there) = bank.in_doubt().await else { continue };
            since.retain(|branch, since| {
                longest = longest.max(since.elapsed());
                now_there.contains(branch)
            });
            for branch in now_there {
                since.entry(branch).or_insert_with(Instant::now);
            }
        }
        tokio::select! {
            () = tokio::time::sleep(BETWEEN_LOOKS) => {}
            _ = &mut stopped => break,
        }
    }
    let still = since.iter().flat_map(BTreeMap::values).map(Instant::elapsed);
    still.fold(longest, Duration::max)
}

/// Pauses a node at a moment when it leaves branches in doubt, because a kill at another moment
/// would show nothing. Returns these branches and the moment, or `None` if there was no such moment
/// in all tries; the node then runs. It must be the first node, or the owner of a cluster.
pub async fn pause_in_doubt(world: &World, node: usize) -> Option<(BTreeSet<String>, Instant)> {
    let node = &world.nodes[node];
    for _ in 0..STOPS_MAX {
        node.signal(Signal::STOP);
        let since = Instant::now();
        tokio::time::sleep(STOPPED).await;
        let before = in_doubt(world).await;
        if !before.is_empty() {
            // Its last messages still arrive. A branch that is in doubt even then cannot learn the
            // decision without the node.
            tokio::time::sleep(STOPPED).await;
            let after = in_doubt(world).await;
            if !before.is_disjoint(&after) {
                return Some((after, since));
            }
        }
        node.signal(Signal::CONT);
        tokio::time::sleep(STOPPED).await;
    }
    None
}

/// The branches of the first node's cluster that are in doubt.
async fn in_doubt(world: &World) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for bank in world.banks.iter() {
        all.extend(bank.in_doubt().await.unwrap_or_default());
    }
    all.retain(|branch| branch.starts_with(&world.first_branches));
    all
}
