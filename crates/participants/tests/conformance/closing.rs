//! Closing an adapter.

use std::sync::Arc;

use handfast_core::vote::{Ack, Vote};
use handfast_participants::{Claim, Participant};
use handfast_testkit::{Flow, Relay};
use tokio::time::timeout;

use super::{AMPLE, Bed, START, ask, branch, commit_work, until_known, work, yes};

/// The next node gets the claim at its first try, and finishes what the closed one has prepared.
pub async fn closing_gives_up_the_claim_and_keeps_what_is_prepared(bed: &dyn Bed) {
    let (old, new) = (bed.participant(4), bed.participant(4));
    assert_eq!(old.claim().await.unwrap(), Claim::Ours);
    assert!(matches!(new.claim().await.unwrap(), Claim::Others(_)));
    let id = branch(bed);
    let proof = yes(old.prepare(ask(&id), work([bed.add(1, 1)]), AMPLE).await);
    old.close().await;
    assert_eq!(new.claim().await.unwrap(), Claim::Ours);
    let ack = until_known(async || new.commit(id.clone(), proof.clone()).await).await;
    assert_eq!((ack, bed.value(1).await), (Ack::Finished, Some(START + 1)));
}

/// What it only held is rolled back, and its locks are free.
pub async fn a_closed_adapter_holds_nothing_and_reaches_nobody(bed: &dyn Bed) {
    let (old, new) = (bed.participant(4), bed.participant(4));
    let id = branch(bed);
    let proof = yes(old.hold(ask(&id), work([bed.add(1, 1)]), AMPLE).await);
    // This leaves an idle session.
    commit_work(&*old, bed, work([bed.add(2, 1)])).await.unwrap();
    old.close().await;
    old.close().await;
    commit_work(&*new, bed, work([bed.add(1, 10)])).await.unwrap();
    assert!(matches!(old.commit_one_phase(id, proof).await, Ack::Unknown(_)));
    assert_eq!(old.claim().await.unwrap_err().0, "the resource is closed");
    assert!(old.in_doubt().await.is_err());
    let vote = old.prepare(ask(&branch(bed)), work([bed.add(1, 1)]), AMPLE).await.vote;
    assert!(matches!(&vote, Vote::No(why) if why.code == "unreachable"), "{vote:?}");
    assert_eq!(bed.value(1).await, Some(START + 10));
}

/// `open` makes an adapter for an address.
pub async fn closing_ends_though_the_server_is_silent(
    bed: &dyn Bed,
    url: &str,
    open: impl FnOnce(String) -> Arc<dyn Participant>,
) {
    let relay = Relay::to(url);
    let db = open(relay.url.clone());
    assert_eq!(db.claim().await.unwrap(), Claim::Ours);
    commit_work(&*db, bed, work([bed.add(1, 1)])).await.unwrap();
    relay.set(Flow::Paused);
    // A renewal that gets no answer does not hold it up either.
    let both = timeout(AMPLE, async { tokio::join!(db.claim(), db.close()) });
    assert_eq!(both.await.unwrap().0.unwrap_err().0, "the resource is closed");
}
