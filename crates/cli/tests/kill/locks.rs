//! The node dies while a lock is granted or released: nobody gets it twice, and its tokens rise.

use std::time::Duration;

use handfast_client::{Handfast, lock::Lease};

use super::{
    Result,
    node::{Node, Way},
    outlives::outlives,
    said,
};

/// Long enough for a restart or a take-over, also on a busy machine.
const TTL: Duration = Duration::from_secs(20);
const WAIT: Duration = Duration::from_secs(30);

/// The first grant, then its release. Each is one sync and one answer.
pub const STOPS: [&str; 6] = [
    "before_sync:1",
    "after_sync:1",
    "before_lock_reply:1",
    "before_sync:2",
    "after_sync:2",
    "before_lock_reply:2",
];

#[test]
fn a_lock_outlives_its_node() {
    outlives(&Way::Restart, &STOPS, dies_at);
}

pub async fn dies_at(node: &mut Node, stop: &str) -> Result<()> {
    node.start(&[("HANDFAST_KILL_AT", stop.to_owned())]).await?;
    let hf = Handfast::connect(&node.url).await.map_err(said)?;
    let first = tokio::spawn({
        let hf = hf.clone();
        async move {
            let lease = acquire(&hf).await?;
            let token = lease.token();
            // Whether the release arrived may not be known; then the lease ends by itself.
            drop(lease.release().await);
            Result::Ok(token)
        }
    });
    node.died().await?;
    node.start(&[]).await?;
    let first = first.await.map_err(said)??;
    let second = acquire(&hf).await?;
    if second.token() <= first {
        return Err(format!("token {} after {first}", second.token()));
    }
    let lock = hf.get_lock("l").await.map_err(said)?;
    match (lock.holders.len(), lock.history.len()) {
        (1, 1) => Ok(()),
        _ => Err(format!("two requests, and not two grants: {lock:?}")),
    }
}

async fn acquire(hf: &Handfast) -> Result<Lease> {
    hf.lock("l").ttl(TTL).wait(WAIT).acquire().await.map_err(said)
}
