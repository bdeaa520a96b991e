//! Keeps concurrent transactions from disturbing each other, where no single database can. Each
//! database isolates only its own branches, and sees neither a deadlock nor a half-applied commit
//! that spans several databases.
//!
//! `admission` queues transactions that want the same rows or connections, and `deadlocks` and
//! `sessions` break cycles of waits. `gates` and `cuts` give consistent snapshots, `serial` has the
//! per-database locks of serializable transactions, and `locking` has the named locks that a
//! request asks for. `run_queues` has the recorded runs that may not begin yet. The parts `api`
//! and `execution` call all of them through [`Isolation`].

mod admission;
mod cuts;
mod deadlocks;
pub(super) mod gates;
pub(super) mod locking;
mod run_queues;
mod serial;
mod sessions;

use std::{collections::BTreeMap, sync::Arc};

use handfast_core::{id::RunId, share::Blocks};
use handfast_node_base::platform::cluster::node_calls::Members;

use self::{
    admission::Admission,
    cuts::Cuts,
    deadlocks::Deadlocks,
    gates::{Gate, UnappliedCommits},
    run_queues::RunQueues,
    serial::table::DatabaseLocks,
    sessions::SessionWatches,
};
pub(crate) use self::{
    cuts::across::CutStep,
    deadlocks::shares::{GiveWay, ReportWaits},
    gates::WriteWaitingForCut,
    locking::{LocksAtOwner, NamedLocks, RunningSteps},
    run_queues::{
        CountRunsAhead, FindLockHolder, FindSlotHolder, FirstInLine, NextPlace, QueueWatch,
    },
    serial::{
        PrepareWait, SharedLock,
        table::across::{AskLocks, KeepLocks, PollLocks, keep_polling, use_owners_table},
    },
};
use super::{
    leases::Leases,
    model::VersionedTable,
    resources::{Resource, ResourceTable, Resources},
    role::Role,
    runs::Runs,
    telemetry::Telemetry,
};

/// The state by which transactions wait for each other.
pub(crate) struct Isolation {
    role: Arc<Role>,
    telemetry: Arc<Telemetry>,
    runs: Arc<Runs>,
    resources: Arc<Resources>,
    leases: Arc<Leases>,
    admission: Admission,
    deadlocks: Deadlocks,
    sessions: SessionWatches,
    /// By resource. Resources that are one database share theirs.
    gates: VersionedTable<BTreeMap<String, Arc<Gate>>>,
    unapplied: UnappliedCommits,
    cuts: Cuts,
    /// The locks that serializable transactions take, one for each database.
    serial: DatabaseLocks,
    /// The locks that requests ask for by name.
    locks: NamedLocks,
    /// The runs that wait for those, for a slot of their key, or for the end of a delay.
    run_queues: RunQueues,
    steps: Arc<RunningSteps>,
}

impl Isolation {
    /// `other_nodes` are those whose transactions can meet this node's at the resources.
    pub(crate) fn new(
        (resources, leases): (&Arc<Resources>, &Arc<Leases>),
        (locks, steps): (NamedLocks, Arc<RunningSteps>),
        other_nodes: Option<&Members>,
    ) -> Self {
        let runs = resources.runs();
        Self {
            role: Arc::clone(runs.role()),
            telemetry: Arc::clone(runs.telemetry()),
            runs: Arc::clone(runs),
            resources: Arc::clone(resources),
            leases: Arc::clone(leases),
            admission: Admission::default(),
            deadlocks: Deadlocks::new(other_nodes.cloned()),
            sessions: SessionWatches::default(),
            gates: VersionedTable::new(BTreeMap::new()),
            unapplied: UnappliedCommits::default(),
            cuts: Cuts::new(other_nodes.cloned()),
            serial: DatabaseLocks::new(),
            run_queues: RunQueues::new(matches!(locks, NamedLocks::AtOwner(_))),
            locks,
            steps,
        }
    }

    /// Gives the new ones among these resources their gates and locks.
    pub(crate) fn add_resources(&self, all: &ResourceTable) {
        self.gates.grow(|gates| gates::add(gates, all));
        self.serial.add(all);
    }

    /// Forgets the transactions of blocks (hash slots) that have moved to another node.
    pub(crate) fn drop_blocks(&self, blocks: Blocks, runs: &[(RunId, Arc<str>)]) {
        runs.iter().for_each(|(_, gid)| self.leave_gates(gid));
        self.serial.dropped(blocks);
        self.locks.dropped(blocks);
        self.run_queues.dropped(blocks);
        self.blocks_leave_cuts();
    }

    /// The run is decided, and waits for nothing any more.
    pub(crate) fn decided(&self, run: RunId) {
        self.admission.decided(run);
        self.sessions.end(run);
    }

    /// The run has ended, or never began.
    pub(crate) fn closed(&self, run: RunId) {
        self.admission.closed(run);
        self.sessions.end(run);
    }

    pub(crate) fn leases(&self) -> &Arc<Leases> {
        &self.leases
    }

    pub(crate) fn admission(&self) -> &Admission {
        &self.admission
    }

    pub(crate) fn database_locks(&self) -> &DatabaseLocks {
        &self.serial
    }

    pub(crate) fn named_locks(&self) -> &NamedLocks {
        &self.locks
    }

    pub(crate) fn running_steps(&self) -> &RunningSteps {
        &self.steps
    }

    fn gate(&self, resource: &Resource) -> &Arc<Gate> {
        &self.gates[&resource.name]
    }
}
