//! Takes and renews the node's *claim* on a resource, which keeps out a second node of the same
//! cluster. Two such nodes would roll back each other's prepared branches. A single node claims
//! with a database session, the owner (leader) of a cluster with its epoch, and a share (partition)
//! only reads and checks the owner's claim. `lifecycle/claims.rs` renews the claims regularly, and
//! a call or a probe does so if the claim is old.

use std::time::Instant;

use handfast_core::id::BranchId;
use handfast_node_base::platform::cluster::ownership::ClusterRole;
use handfast_participants::{
    Claim, Epoch, EpochClaim, Finding, InDoubt, Level, Preparer, Unreachable,
};

use super::{Resource, with_probe_timeout};

/// Most attempts of one claim by epoch. Each but the last finds epochs that it may replace.
const EPOCH_TRIES: usize = 4;

impl Resource {
    /// Claims the resource for this node, or renews the claim.
    pub(crate) async fn claim(&self) -> Result<(), Unreachable> {
        self.claim_now(&self.claiming.lock().await).await
    }

    pub(super) async fn claim_now(
        &self,
        _claiming: &tokio::sync::MutexGuard<'_, ()>,
    ) -> Result<(), Unreachable> {
        let since = Instant::now();
        let was_ours = self.probed().claimed.is_some();
        let members = self.role.ownership().members();
        if let Some((members, sharing)) = members.zip(self.participant.sharing()) {
            sharing.know_epochs(members.spread.map().last_epoch);
        }
        let is_share = matches!(self.role.ownership().role(), ClusterRole::Share(_));
        let claim = match self.role.ownership().epoch() {
            Some(_) if is_share => self.read_claim(was_ours).await?,
            None => with_probe_timeout(self.participant.claim()).await?,
            Some(epoch) => self.claim_epoch(epoch, was_ours).await?,
        };
        let is_ours = claim == Claim::Ours;
        // A service has nothing to report here, and need not answer before its first call.
        let is_first = is_ours && !was_ours && !self.can.takes_calls && !self.is_at_owner();
        if is_first || self.role.ownership().is_news(&self.name, &claim) {
            let found = self.check_for_unknown_start().await?;
            self.role.ownership().told(&self.name, claim, found.server, was_ours);
        }
        if is_ours {
            self.probed().claimed = Some(since);
        }
        Ok(())
    }

    /// Fences the node if the resource was used by a start of the node that the log does not know.
    /// Returns the branches that are prepared there.
    async fn check_for_unknown_start(&self) -> Result<InDoubt, Unreachable> {
        let mut found = with_probe_timeout(self.participant.in_doubt()).await?;
        let mut known = 0;
        // The start may be that of a share which has joined a moment ago.
        while let Some(sharing) = self.role.ownership().members().and(self.participant.sharing())
            && let Some(later) = found.later.filter(|later| *later > known)
        {
            let map = self.role.ownership().confirmed_map().await;
            known = map.map_err(|problem| Unreachable(problem.line()))?.last_epoch;
            if later > known {
                break;
            }
            sharing.know_epochs(known);
            found = with_probe_timeout(self.participant.in_doubt()).await?;
        }
        if let Some(later) = found.later {
            // It may be that of a successor.
            self.role.ownership().confirm().await.map_err(|problem| Unreachable(problem.line()))?;
            self.role.ownership().lacks_log(&self.name, later);
        }
        Ok(found)
    }

    /// Who has prepared a branch. A participant takes the row of a start that it does not know for
    /// the trace of a second node. It may be that of a share which has joined a moment ago, so this
    /// asks until the participant knows all of them.
    pub(crate) async fn preparer(&self, branch: BranchId) -> Result<Preparer, Unreachable> {
        let ownership = self.role.ownership();
        let mut known_epoch = None;
        loop {
            let preparer = self.participant.preparer(branch.clone()).await?;
            let sharing = ownership.members().and(self.participant.sharing());
            let Some(sharing) = sharing.filter(|_| preparer == Preparer::Node) else {
                return Ok(preparer);
            };
            let map = ownership.confirmed_map().await.map_err(|why| Unreachable(why.line()))?;
            if known_epoch.replace(map.last_epoch) == Some(map.last_epoch) {
                return Ok(preparer);
            }
            sharing.know_epochs(map.last_epoch);
        }
    }

    /// Replaces the epochs of earlier owners, which also ends their work here.
    async fn claim_epoch(&self, ours: Epoch, was_ours: bool) -> Result<Claim, Unreachable> {
        if !was_ours && self.can.keeps_claims {
            // First, because a node with a wrong store must leave no trace.
            self.check_for_unknown_start().await?;
        }
        let mut replaces = Vec::new();
        for _ in 0..EPOCH_TRIES {
            if self.role.ownership().is_fenced() {
                break;
            }
            match with_probe_timeout(self.participant.claim_epoch(ours, replaces.clone())).await? {
                EpochClaim::Ours => return Ok(Claim::Ours),
                EpochClaim::Session(holder) => return Ok(Claim::Others(holder)),
                EpochClaim::Others(others) => {
                    for other in others {
                        self.role.ownership().check_earlier(&self.name, other).await?;
                        replaces.push(other);
                    }
                }
            }
        }
        Err(Unreachable("it is claimed by another owner".into()))
    }

    /// A share's claim: checks that the store knows the owner that has claimed the resource. That
    /// owner need not be alive.
    async fn read_claim(&self, was_ours: bool) -> Result<Claim, Unreachable> {
        let Some(sharing) = self.participant.sharing() else { return Ok(Claim::Ours) };
        if !was_ours && self.can.keeps_claims {
            self.check_for_unknown_start().await?;
        }
        let claims = match with_probe_timeout(sharing.read_claim()).await? {
            EpochClaim::Ours => Vec::new(),
            EpochClaim::Session(holder) => return Ok(Claim::Others(holder)),
            EpochClaim::Others(claims) => claims,
        };
        let known = self.probed().owners.clone();
        for owner in claims.iter().filter(|one| !known.contains(&(one.number, one.id))) {
            self.role.ownership().check_earlier(&self.name, *owner).await?;
        }
        self.probed().owners = claims.iter().map(|owner| (owner.number, owner.id)).collect();
        Ok(Claim::Ours)
    }

    /// Whether a share reaches the resource only through the owner, which may be unavailable.
    pub(crate) fn is_at_owner(&self) -> bool {
        matches!(self.receiver, Some(super::MessageReceiver::RemoteStore(_)))
    }

    /// The warning about a shard that does not show the owner's claim, and so has only one floor.
    pub(crate) async fn old_shard_warning(&self) -> Option<Finding> {
        let is_shard = self.probed().peer.is_some();
        let sharing =
            self.role.ownership().members().and(self.participant.sharing().filter(|_| is_shard))?;
        self.claim().await.ok()?;
        (sharing.read_claim().await.ok()? == EpochClaim::Ours).then(|| Finding {
            level: Level::Warning,
            code: "shard_too_old",
            message:
                "it does not know that several nodes work at once: after 100,000 branches, it \
                      refuses those of all nodes but the newest"
                    .into(),
            cure: "upgrade the shard".into(),
        })
    }
}
