//! The internal calls by which the other nodes of a cluster take, release and list the locks of
//! their transactions, and the handlers of these calls.
//!
//! In a spread cluster, every server runs a part of the transactions, called its share, but only
//! the owner node has the locks. The owner releases none by itself, because only the node that
//! serves a transaction's id knows whether it still runs. Lists are paged by block, the hash bucket
//! of that id.

use std::{sync::Arc, time::Duration};

use handfast_core::share::{BLOCKS, Blocks, block};
use handfast_node_base::{platform::cluster::node_calls::Call, problem::Problem};
use handfast_wire as wire;
use serde::{Deserialize, Serialize};

use super::{
    Locks, Refused,
    transactions::{Held, LockRequester},
};

/// An answer to [`ListLocks`] gets no further block once it has so many locks.
const LISTED_MAX: usize = 4_096;

/// Takes the locks of a transaction that is about to begin.
#[derive(Serialize, Deserialize)]
pub struct TakeLocks {
    /// The transaction that will hold the locks.
    pub gid: String,
    /// The start of the node, or the attempt of the share, that asks.
    pub asker: LockRequester,
    /// The names of the locks.
    pub names: Vec<Arc<str>>,
    /// How long to wait for them.
    pub wait: Duration,
}

/// The answer to [`TakeLocks`].
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TakeLocksResponse {
    /// All locks are granted.
    All(Vec<Held>),
    /// Another holder still has this lock.
    Held(wire::LockHeld),
    /// Waiting would be a deadlock.
    Deadlock(String),
    /// Too many wait for this lock, or the node is stopping.
    Busy(Arc<str>),
    /// The record of this lock is damaged.
    Damaged(Arc<str>),
    /// The owner is stopping or handing over. Its successor may find some of the locks granted.
    Interrupted,
}

impl Call for TakeLocks {
    const NAME: &'static str = "take-locks";
    /// A second try would wait for the locks of the first.
    const MAY_REPEAT: bool = false;
    type Response = TakeLocksResponse;
}

impl TakeLocks {
    /// Runs at the owner, which has the locks.
    pub async fn at(self, locks: &Locks) -> Result<TakeLocksResponse, Problem> {
        let ownership = locks.ownership();
        ownership.check().await?;
        locks.check_hold()?;
        let taking = locks.take(&self.gid, self.asker, &self.names, self.wait);
        Ok(match ownership.unless_stopping(taking).await {
            Some(Ok(taken)) => TakeLocksResponse::All(taken.hand_out()),
            Some(Err(Refused::Held(held))) => TakeLocksResponse::Held(held),
            Some(Err(Refused::Deadlock(cycle))) => TakeLocksResponse::Deadlock(cycle),
            Some(Err(Refused::Damaged(lock))) => TakeLocksResponse::Damaged(lock),
            Some(Err(Refused::Busy(lock))) if ownership.check().await.is_ok() => {
                TakeLocksResponse::Busy(lock)
            }
            Some(Err(Refused::Busy(_))) | None => TakeLocksResponse::Interrupted,
        })
    }
}

/// Locks with the gids of their transactions.
pub type ByGid = Vec<(Box<str>, Vec<Held>)>;

/// Releases leases. Each is named by its token, so a late call cannot release the locks of a later
/// run of the same gid.
#[derive(Serialize, Deserialize)]
pub struct ReleaseLocks {
    /// The leases of each transaction.
    pub held: ByGid,
}

impl Call for ReleaseLocks {
    const NAME: &'static str = "release-locks";
    const MAY_REPEAT: bool = true;
    type Response = ();
}

impl ReleaseLocks {
    /// Runs at the owner, which has the locks.
    pub async fn at(self, locks: &Locks) -> Result<(), Problem> {
        locks.ownership().check().await?;
        self.held.iter().for_each(|(gid, held)| locks.release_of(gid, held));
        Ok(())
    }
}

/// Lists the locks of transactions.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ListLocks {
    /// Those of the transaction with this gid.
    Of(Box<str>),
    /// Those of all transactions in these blocks.
    In(Blocks),
}

/// The answer to [`ListLocks`].
#[derive(Serialize, Deserialize)]
pub struct Listed {
    pub held: ByGid,
    /// The blocks that did not fit.
    pub rest: Blocks,
    /// Whether no lock is granted, because of a loss.
    pub is_on_hold: bool,
}

impl Call for ListLocks {
    const NAME: &'static str = "list-locks";
    const MAY_REPEAT: bool = true;
    type Response = Listed;
}

impl ListLocks {
    /// Runs at the owner, which has the locks.
    pub async fn at(self, locks: &Locks) -> Result<Listed, Problem> {
        locks.ownership().check().await?;
        let all = locks.holders().lock();
        let is_on_hold = locks.hold().is_on();
        let (held, rest) = match self {
            Self::Of(gid) => {
                (Vec::from_iter(all.get(&gid).map(|held| (gid, held.clone()))), Blocks::NONE)
            }
            Self::In(blocks) => {
                let mut counts = vec![0; BLOCKS];
                all.iter().for_each(|(gid, held)| counts[usize::from(block(gid))] += held.len());
                let page = first_page(blocks, &counts);
                let held = all.iter().filter(|(gid, _)| page.holds(gid));
                (
                    held.map(|(gid, held)| (gid.clone(), held.clone())).collect(),
                    blocks.without(page),
                )
            }
        };
        Ok(Listed { held, rest, is_on_hold })
    }
}

/// The first of these blocks, and those after it that fit into one answer.
fn first_page(blocks: Blocks, counts: &[usize]) -> Blocks {
    let mut listed = 0;
    let fits = |block: &u8| {
        let before = listed;
        listed += counts[usize::from(*block)];
        before < LISTED_MAX
    };
    blocks.iter().take_while(fits).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_has_whole_blocks_and_at_least_one() {
        let mut counts = [0; BLOCKS];
        assert_eq!(first_page(Blocks::ALL, &counts), Blocks::ALL);
        (counts[3], counts[7]) = (LISTED_MAX - 1, 2 * LISTED_MAX);
        assert_eq!(first_page(Blocks::ALL, &counts), (0..=7).collect());
        assert_eq!(first_page((7..9).collect(), &counts), (7..=7).collect());
    }
}
