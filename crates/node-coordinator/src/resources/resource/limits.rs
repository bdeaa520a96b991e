//! A node's part of the connections and calls that a cluster may have at a resource.

use std::time::{Duration, Instant};

use handfast_node_base::platform::cluster::{node_calls::Members, ownership::ClusterRole};
use handfast_participants::{Finding, Level};
use parking_lot::Mutex;

use super::Resource;

/// The owner's connections, and the fewest of a share: with these, branches, SQL steps and the
/// decisions never wait for each other's connections.
const FEWEST: usize = 4;
/// For so long a share keeps the connections that a transaction with many branches has needed.
const WIDER_FOR: Duration = Duration::from_secs(60);

/// The limits of the whole cluster at one resource.
pub(super) struct ClusterLimits {
    /// Connections; of a service or broker, calls.
    most: usize,
    /// How many of them can work on branches.
    branches: usize,
    /// More than its part that this share needs, and when it last did.
    wider: Mutex<Option<(usize, Instant)>>,
}

impl ClusterLimits {
    pub(super) fn new(most: usize, branches: usize) -> Self {
        Self { most, branches, wider: Mutex::default() }
    }

    fn part(&self, shares: usize) -> usize {
        (self.most / shares).max(FEWEST).min(self.most)
    }
}

/// The polled map may not show this node's own share yet.
fn shares(members: &Members) -> usize {
    let map = members.spread.map();
    let is_new = members.spread.share().is_some_and(|own| map.share(own).is_none());
    (map.shares.len() + usize::from(is_new)).max(1)
}

impl Resource {
    /// Limits this node to its part, and closes the idle connections beyond it. Returns how
    /// many calls or SQL steps may run at once, if that depends on the number of shares.
    pub(crate) fn apply_node_quota(&self) -> Option<usize> {
        let members = self.role.ownership().members()?;
        let Some(sharing) = self.participant.sharing() else {
            self.pace.share_among(shares(members));
            return Some((self.whole.most / shares(members)).max(1));
        };
        let mut wider = self.whole.wider.lock();
        if matches!(self.role.ownership().role(), ClusterRole::Owner(_)) {
            // Only once, or the idle connections of snapshots would be closed each time.
            if wider.replace((FEWEST, Instant::now())).is_none() {
                sharing.limit_connections(FEWEST);
            }
            return None;
        }
        let needed = wider.filter(|(_, when)| when.elapsed() < WIDER_FOR).map_or(0, |it| it.0);
        sharing.limit_connections(self.whole.part(shares(members)).max(needed));
        drop(wider);
        let capacity = self.participant.capacity().filter(|_| self.can.takes_sql_steps)?;
        Some((capacity.branches / 2).max(1))
    }

    /// How many branches can keep their connections here at once. A share goes beyond its part for
    /// a transaction that has more of them, so that all that runs on one node runs on several.
    pub(crate) fn make_room(&self, branches: usize) -> usize {
        let room = || self.participant.capacity().map_or(usize::MAX, |it| it.branches);
        let Some((members, sharing)) =
            self.role.ownership().members().zip(self.participant.sharing())
        else {
            return room();
        };
        if branches > self.whole.branches
            || matches!(self.role.ownership().role(), ClusterRole::Owner(_))
        {
            return self.whole.branches;
        }
        let part = self.whole.part(shares(members));
        // A quarter of the connections, and at most four, are kept for finishing branches.
        let needed = (branches + (branches.saturating_sub(1) / 3).clamp(1, 4)).min(self.whole.most);
        if needed > part {
            let mut wider = self.whole.wider.lock();
            let lasting = wider.filter(|(_, when)| when.elapsed() < WIDER_FOR).map_or(0, |it| it.0);
            *wider = Some((needed.max(lasting), Instant::now()));
            sharing.limit_connections(needed.max(lasting));
        }
        room()
    }

    /// The warning that the nodes together use more than `connections_max`.
    pub(crate) fn too_few_connections(&self) -> Option<Finding> {
        let (shares, most) = (shares(self.role.ownership().members()?), self.whole.most);
        let each = match self.participant.sharing() {
            Some(_) => self.whole.part(shares),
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
