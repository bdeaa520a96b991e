//! Finds deadlocks between transactions that run on different nodes of a spread cluster. Each
//! node's *share* of the transactions knows only its own runs, so it cannot choose the victim of
//! such a cycle.
//!
//! A share breaks the cycles among its own runs (`deadlocks.rs`), and reports the other waits to
//! the owner (leader). Every run of a cycle waits, so its share is polling a resource for waits,
//! and reports that run. The owner joins the reports into one graph, picks the victims, and tells
//! their shares to abort them.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_core::{
    id::{Cluster, RunId},
    transaction::Index,
};
use handfast_node_base::{
    platform::cluster::node_calls::{Call, To},
    problem::Problem,
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::{CROWD, Edge, LONG_PAUSE, Node, victims};
use crate::isolation::Isolation;

/// A report counts this long. A share whose runs still wait has sent the next one by then.
const REPORT_LASTS: Duration = LONG_PAUSE.saturating_mul(3);
/// For this long, a victim is assumed to be aborting. Its waits may still be reported, and a second
/// victim of the same cycle would run again without need.
const VICTIM_LASTS: Duration = Duration::from_millis(500);
/// Most time for a call. A later one would be about other waits.
const CALL_WITHIN: Duration = LONG_PAUSE;

/// The waits that a share sees. They replace its last report.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReportWaits {
    epoch: u32,
    /// The waits of the share's own runs, and of parties that are not runs of this cluster.
    edges: Vec<Edge>,
    /// Its runs that wait.
    runs: Vec<(RunId, Rank)>,
}

/// The run with the highest rank in a cycle is the victim. The rank is whether the node can run it
/// again, and when it began, in ms since 1970 by the cluster's clock.
type Rank = (bool, u64);

impl Call for ReportWaits {
    const NAME: &'static str = "report-waits";
    const MAY_REPEAT: bool = false;
    type Response = ();
}

/// Tells a share which of its runs give way, each with its branch that waits.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GiveWay {
    victims: Vec<(RunId, Index)>,
    /// Other waiting runs. They give way too, if they can run again with their branches in order.
    crowd: Vec<(RunId, Index)>,
}

impl Call for GiveWay {
    const NAME: &'static str = "give-way";
    const MAY_REPEAT: bool = true;
    type Response = ();
}

/// At a share: the reports on their way.
#[derive(Default)]
pub(super) struct Outbox(Mutex<OutboxState>);

#[derive(Default)]
struct OutboxState {
    /// Only the newest report waits.
    next: Option<ReportWaits>,
    is_under_way: bool,
    /// Whether the last report had any wait.
    had_waits: bool,
}

/// At the owner: the last report of each share, by its epoch.
#[derive(Default)]
pub(super) struct Reports {
    last: BTreeMap<u32, (Instant, ReportWaits)>,
    victims: BTreeMap<RunId, Instant>,
}

impl Isolation {
    /// At a share: reports waits to the owner, without waiting for it.
    pub(super) fn report_waits(self: &Arc<Self>, mut edges: Vec<Edge>) {
        let mut runs = BTreeMap::new();
        edges.retain(|edge| {
            let Some(run) = edge.from.run_of(self.runs.cluster()) else { return true };
            let rank =
                self.runs.table().since_ms(run).map(|since_ms| (!self.sessions.has(run), since_ms));
            let rank = rank.or_else(|| Some((false, self.leases.began_at_ms(run)?)));
            rank.map(|rank| runs.insert(run, rank)).is_some()
        });
        let mut sending = self.deadlocks.outbox.0.lock();
        if !std::mem::replace(&mut sending.had_waits, !edges.is_empty()) && edges.is_empty() {
            return;
        }
        let runs = runs.into_iter().collect();
        sending.next = Some(ReportWaits { epoch: self.runs.table().epoch, edges, runs });
        if !std::mem::replace(&mut sending.is_under_way, true) {
            self.role.tasks().spawn(send_reports(Arc::clone(self)));
        }
    }
}

async fn send_reports(isolation: Arc<Isolation>) {
    let Some(members) = &isolation.deadlocks.other_nodes else { return };
    let next = || {
        let mut sending = isolation.deadlocks.outbox.0.lock();
        sending.is_under_way = sending.next.is_some();
        sending.next.take()
    };
    while let Some(report) = next() {
        // As long as a run waits, another report follows.
        let _ = timeout(CALL_WITHIN, members.call(To::Owner, report)).await;
    }
}

impl ReportWaits {
    pub(crate) async fn at(self, isolation: &Arc<Isolation>) -> Result<(), Problem> {
        isolation.role.ownership().check().await?;
        let orders =
            isolation.deadlocks.reports.lock().add(self, isolation.runs.cluster(), Instant::now());
        for (epoch, order) in orders {
            let for_task = Arc::clone(isolation);
            isolation.role.tasks().spawn(async move {
                // The owner reports the waits of leased runs.
                if epoch == for_task.runs.table().epoch {
                    return for_task.give_way(order.victims, BTreeMap::new()).await;
                }
                let Some(members) = &for_task.deadlocks.other_nodes else { return };
                // If it is lost, the victim is picked again.
                let _ = timeout(CALL_WITHIN, members.call(To::Share(epoch), order)).await;
            });
        }
        Ok(())
    }
}

impl GiveWay {
    pub(crate) async fn at(self, isolation: &Isolation) -> Result<(), Problem> {
        isolation.give_way(self.victims, self.crowd.into_iter().collect()).await;
        Ok(())
    }
}

impl Reports {
    /// Adds a report. Returns the runs that must give way, by the epoch of their share.
    fn add(&mut self, new: ReportWaits, cluster: &Cluster, now: Instant) -> BTreeMap<u32, GiveWay> {
        self.last.insert(new.epoch, (now, new));
        self.last.retain(|_, (at, report)| now < *at + REPORT_LASTS && !report.edges.is_empty());
        self.victims.retain(|_, at| now < *at + VICTIM_LASTS);
        let reports = || self.last.values().map(|(_, report)| report);
        let runs =
            reports().flat_map(|it| it.runs.iter().map(|(run, rank)| (*run, (*rank, it.epoch))));
        let runs: BTreeMap<_, _> =
            runs.filter(|(run, _)| !self.victims.contains_key(run)).collect();
        let is_left =
            |edge: &&Edge| edge.from.run_of(cluster).is_none_or(|it| runs.contains_key(&it));
        let edges: Vec<_> = reports().flat_map(|it| &it.edges).filter(is_left).cloned().collect();
        let waiting = edges.iter().filter_map(|it| Some((it.from.run_of(cluster)?, it.branch)));
        let waiting: BTreeMap<_, _> = waiting.collect();
        let rank = |node: &Node| Some(runs.get(&node.run_of(cluster)?)?.0);
        let mut orders = BTreeMap::<_, GiveWay>::new();
        for (run, branch) in victims(edges, rank) {
            orders.entry(runs[&run].1).or_default().victims.push((run, branch));
            self.victims.insert(run, now);
        }
        if !orders.is_empty() && waiting.len() >= CROWD {
            for (run, branch) in waiting {
                orders.entry(runs[&run].1).or_default().crowd.push((run, branch));
            }
        }
        orders
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster() -> Cluster {
        Cluster::new("c").expect("a name")
    }

    fn run(epoch: u32) -> RunId {
        RunId { epoch, number: 36 }
    }

    /// The one run of a share waits for that of another.
    fn waits(epoch: u32, rank: Rank, holder: u32) -> ReportWaits {
        let node = |epoch| Node::Run(cluster(), run(epoch));
        let edges = vec![Edge { from: node(epoch), branch: 1, to: node(holder) }];
        ReportWaits { epoch, edges, runs: vec![(run(epoch), rank)] }
    }

    fn told(epoch: u32) -> BTreeMap<u32, GiveWay> {
        [(epoch, GiveWay { victims: vec![(run(epoch), 1)], crowd: Vec::new() })].into()
    }

    #[test]
    fn one_run_of_a_cycle_through_three_shares_gives_way() {
        let mut reports = Reports::default();
        let now = Instant::now();
        let mut add = |report, after| reports.add(report, &cluster(), now + after);
        assert_eq!(add(waits(1, (true, 20), 2), Duration::ZERO), [].into());
        assert_eq!(add(waits(2, (false, 30), 3), Duration::ZERO), [].into());
        assert_eq!(add(waits(3, (true, 10), 1), Duration::ZERO), told(1));
        assert_eq!(add(waits(3, (true, 21), 1), Duration::ZERO), [].into(), "one is enough");
        assert_eq!(add(waits(3, (true, 10), 1), VICTIM_LASTS), told(1), "it was not told");
        assert_eq!(add(waits(3, (true, 10), 1), REPORT_LASTS), [].into(), "the others are gone");
    }
}
