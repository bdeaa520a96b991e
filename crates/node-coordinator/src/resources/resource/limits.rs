//! Divides a resource's `connections_max` and its rate among the nodes of a spread cluster. These
//! limits hold for the whole cluster, so adding a node must not multiply the load on a database or
//! service. Each *share* (the part of a node that runs transactions) gets an equal quota, which it
//! may exceed for a while if one transaction needs more connections. The quota is applied again as
//! the number of shares changes.

use std::time::{Duration, Instant};

use handfast_node_base::platform::cluster::{node_calls::Members, ownership::ClusterRole};
use handfast_participants::{Finding, Level};
use parking_lot::Mutex;

use super::Resource;

/// The owner's connections, and the fewest of a share: with these, branches, SQL steps and the
/// decisions never wait for each other's connections.
const CONNECTIONS_MIN: usize = 4;
/// For so long a share keeps the connections that a transaction with many branches has needed.
const RAISED_QUOTA_LASTS: Duration = Duration::from_secs(60);

/// The limits of the whole cluster at one resource.
pub(super) struct ClusterLimits {
    /// Connections; of a service or broker, calls.
    most: usize,
    /// How many of them can work on branches.
    branches: usize,
    /// The connections that this share needs beyond its usual quota, as a total, and when it last
    /// needed them.
    raised_quota: Mutex<Option<(usize, Instant)>>,
}

impl ClusterLimits {
    pub(super) fn new(most: usize, branches: usize) -> Self {
        Self { most, branches, raised_quota: Mutex::default() }
    }

    fn quota(&self, shares: usize) -> usize {
        (self.most / shares).max(CONNECTIONS_MIN).min(self.most)
    }
}

/// The number of shares. The polled map may not show this node's own share yet.
pub(crate) fn count_shares(members: &Members) -> usize {
    let map = members.spread.map();
    let is_new = members.spread.share().is_some_and(|own| map.share(own).is_none());
    (map.shares.len() + usize::from(is_new)).max(1)
}

impl Resource {
    /// Limits this node to its quota, and closes the idle connections beyond it. Returns how many
    /// calls or SQL steps may run at once, if that depends on the number of shares.
    pub(crate) fn apply_node_quota(&self) -> Option<usize> {
        let members = self.role.ownership().members()?;
        let Some(sharing) = self.participant.sharing() else {
            self.pace.share_among(count_shares(members));
            return Some((self.cluster_limits.most / count_shares(members)).max(1));
        };
        let mut raised_quota = self.cluster_limits.raised_quota.lock();
        if matches!(self.role.ownership().role(), ClusterRole::Owner(_)) {
            // Only once, or the idle connections of snapshots would be closed each time.
            if raised_quota.replace((CONNECTIONS_MIN, Instant::now())).is_none() {
                sharing.limit_connections(CONNECTIONS_MIN);
            }
            return None;
        }
        let needed = raised_quota
            .filter(|(_, when)| when.elapsed() < RAISED_QUOTA_LASTS)
            .map_or(0, |it| it.0);
        sharing.limit_connections(self.cluster_limits.quota(count_shares(members)).max(needed));
        drop(raised_quota);
        let capacity = self.participant.capacity().filter(|_| self.can.takes_sql_steps)?;
        Some((capacity.branches / 2).max(1))
    }

    /// How many branches can keep their connections here at once. A share exceeds its quota for a
    /// transaction with more branches, so that every transaction that runs on one node also runs in
    /// a spread cluster.
    pub(crate) fn make_room(&self, branches: usize) -> usize {
        let room = || self.participant.capacity().map_or(usize::MAX, |it| it.branches);
        let Some((members, sharing)) =
            self.role.ownership().members().zip(self.participant.sharing())
        else {
            return room();
        };
        if branches > self.cluster_limits.branches
            || matches!(self.role.ownership().role(), ClusterRole::Owner(_))
        {
            return self.cluster_limits.branches;
        }
        let quota = self.cluster_limits.quota(count_shares(members));
        // A quarter of the connections, and at most four, are kept for finishing branches.
        let needed =
            (branches + (branches.saturating_sub(1) / 3).clamp(1, 4)).min(self.cluster_limits.most);
        if needed > quota {
            let mut raised_quota = self.cluster_limits.raised_quota.lock();
            let lasting = raised_quota
                .filter(|(_, when)| when.elapsed() < RAISED_QUOTA_LASTS)
                .map_or(0, |it| it.0);
            *raised_quota = Some((needed.max(lasting), Instant::now()));
            sharing.limit_connections(needed.max(lasting));
        }
        room()
    }

    /// The warning that the nodes together use more than `connections_max`.
    pub(crate) fn too_few_connections(&self) -> Option<Finding> {
        let shares = count_shares(self.role.ownership().members()?);
        let most = self.cluster_limits.most;
        let each = match self.participant.sharing() {
            Some(_) => self.cluster_limits.quota(shares),
            None => 1,
        };
        (each * shares > most).then(|| Finding {
            level: Level::Warning,
            code: "connections_few",
            message: format!(
                "`connections_max` is {most}, but each of the {shares} nodes needs {each}: \
                 together they use up to {}",
                each * shares
            ),
            cure: "raise `connections_max` to that, if the resource can take it".into(),
        })
    }
}
