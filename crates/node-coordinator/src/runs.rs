//! Owns the state of the open transactions: the partition that runs their machines, their log, and
//! the callers that wait for responses. A run is one execution of a transaction, and has an id that
//! is never reused. The machines live on the partition's thread, so the other parts of the
//! coordinator send inputs and read state through [`Runs`]. At a start, this module loads the
//! unfinished transactions from the log.

mod backlog;
mod callers;
pub(super) mod damaged;
mod erasure;
pub(super) mod loss;
pub(super) mod outbox_time;
pub(super) mod sleep;
mod stream_reads;
mod table;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use handfast_core::{
    id::{BranchId, Cluster, RunId},
    share::Blocks,
    transaction::{Index, Input, Known, Live, Saved, Transaction},
};
use handfast_log::{Entry, Log as _, LogError, LogReader, NodeLog};
use handfast_node_base::platform::{
    list_scans::Scans,
    partition_host::{self, Driver, Partition, Recovered},
    refusal_after_restore::Hold,
};
use handfast_runtime::{Addressed, Callers, Waiting};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

pub(crate) use self::{
    backlog::entry_of,
    callers::{CallerResult, ResponseDetail, TrackedRequest, TransactionAnswer, ViewWithAttempts},
    loss::{LISTED_MAX, Loss},
    sleep::UnfinishedTransactions,
    table::{OpenRun, ResourceIndex, RunTable},
};
use self::{
    backlog::{Backlog, OrderedDelivery},
    callers::{RecordedRequests, ReturnedRows},
};
use super::{
    model::{Begin, Rejected},
    role::Role,
    telemetry::Telemetry,
};

/// The partition of the transactions, and what this process knows beside its log.
pub(crate) struct Runs {
    role: Arc<Role>,
    telemetry: Arc<Telemetry>,
    cluster: Cluster,
    driver: Driver<Transaction>,
    reader: Arc<dyn LogReader>,
    /// A permit for each [`Runs::read`].
    reads: Arc<Semaphore>,
    wanted_streams: Mutex<stream_reads::WantedStreams>,
    scans: Scans,
    table: RunTable,
    callers: Callers<ResponseDetail, CallerResult>,
    recorded: RecordedRequests,
    results: ReturnedRows,
    loss: Loss,
    /// The transactions that do not go on here, because their records are damaged.
    damaged_gids: Mutex<BTreeSet<Arc<str>>>,
    /// See [`outbox_time`].
    outboxes_read_to_ms: Mutex<u64>,
    /// When the node has opened these runs, in ms since 1970.
    opened_ms: u64,
}

/// Whether an input starts or ends a plain two-phase commit. Only the decision of such a
/// transaction must be synced.
pub(crate) fn needs_no_sync(input: &Input, saved: Option<&Saved>) -> bool {
    match input {
        Input::Begin(begin) => begin.terms.is_none() && begin.protocol.is_none(),
        Input::Acked { .. } => saved
            .and_then(|saved| saved.known.as_ref())
            .is_some_and(|known| known.decision.is_some() && known.plan.is_none()),
        _ => false,
    }
}

/// The limits of the runs, and what the node's role means for them.
pub(crate) struct RunsSettings {
    pub(crate) open_max: usize,
    pub(crate) waiting_max: usize,
    pub(crate) hold: Option<Hold>,
    /// The lowest run number of this node's share.
    pub(crate) first_number: u64,
    pub(crate) has_many_writers: bool,
    pub(crate) is_released_by_shares: bool,
}

/// A partition whose thread has not started.
pub(crate) struct LoadedTransactionLog {
    pub(crate) recovered: Recovered<Transaction>,
    pub(crate) loaded_gids: Vec<Arc<str>>,
    /// The open transactions that sleep, and have no timers yet.
    pub(crate) sleeping_gids: sleep::SleepingGids,
    /// Empty unless there is a backlog, whose order the loaded machines cannot restore.
    pub(crate) ordered_deliveries: Vec<OrderedDelivery>,
}

/// Most reads of the log at once. Each has a thread, and a backlog would start hundreds.
const READS_MAX: usize = 16;
/// Most runs that save their failures before a stop or a move. Each may have to be read first.
const SAVED_RUNS_MAX: usize = 4_096;

impl Runs {
    /// Loads the open transactions that do not sleep, and adds the runs of all open transactions to
    /// the table. A transaction with damaged records is reported and does not continue.
    pub(crate) fn open(
        (role, telemetry): (&Arc<Role>, &Arc<Telemetry>),
        mut log: Box<dyn NodeLog>,
        settings: RunsSettings,
    ) -> Result<(Arc<Self>, LoadedTransactionLog), LogError> {
        let cluster = log.cluster().clone();
        let reader = log.reader();
        let table = RunTable::new(&*log, &settings, role.ownership());
        let scans = Scans::new(settings.has_many_writers);
        let loss = Loss::new(&*log, settings)?;
        let mut open = UnfinishedTransactions::read(|visit| log.visit_open(visit), &table, &loss)?;
        let backlog =
            Backlog::take_from(&mut open.first, &mut *log, &table, &loss, telemetry.troubles())?;
        let loaded_gids = open.take_first();
        open.later.gids.extend(backlog.gids.into_iter().rev());
        let mut recovered = Recovered::<Transaction>::open_only(
            log,
            &loaded_gids,
            table.clock.clone(),
            role.tasks(),
        )?;
        let unread = damaged::report(&recovered.damaged, &loaded_gids, &mut recovered.partition);
        for (gid, saved, _) in recovered.partition.machines() {
            saved.known.iter().for_each(|known| table.insert(known.run, Arc::clone(gid)));
        }
        recovered.begin_without_blocks(role.ownership())?;
        telemetry.troubles().watch(&mut recovered.partition);
        open.date(Blocks::ALL, &mut **recovered.partition.log(), &table, telemetry.troubles())?;
        let runs = Arc::new(Self {
            role: Arc::clone(role),
            telemetry: Arc::clone(telemetry),
            cluster,
            opened_ms: recovered.driver().clock().now_ms(),
            driver: recovered.driver(),
            reader,
            reads: Arc::new(Semaphore::new(READS_MAX)),
            wanted_streams: Mutex::default(),
            scans,
            table,
            callers: Callers::default(),
            recorded: RecordedRequests::default(),
            results: ReturnedRows::default(),
            loss,
            damaged_gids: Mutex::default(),
            outboxes_read_to_ms: Mutex::new(u64::MAX),
        });
        unread.iter().for_each(|gid| runs.note_damaged(gid));
        damaged::watch(&runs, &mut recovered.partition);
        sleep::watch(&runs, &mut recovered.partition);
        let loaded = LoadedTransactionLog {
            recovered,
            loaded_gids,
            sleeping_gids: open.later,
            ordered_deliveries: backlog.deliveries,
        };
        Ok((runs, loaded))
    }

    /// Syncs and closes the log.
    pub(crate) async fn close(&self) {
        self.reader.close();
        self.driver.stop().await;
    }

    /// Whether the store can keep labels, failures and restarts. Older nodes cannot read these.
    pub(crate) fn is_migrated(&self) -> bool {
        self.reader.is_migrated()
    }

    /// Whether nodes that cannot read queued runs belong to the cluster.
    pub(crate) fn has_older_nodes(&self) -> bool {
        self.reader.has_older_nodes()
    }

    /// Whether every node that may take a run over can read all records of this release.
    pub(crate) fn takes_new_records(&self) -> bool {
        self.reader.takes_new_records()
    }

    /// Lets the failing runs of these blocks record the failures that only memory has.
    pub(crate) fn save_failures(&self, blocks: Blocks) {
        let ownership = self.role.ownership();
        let can_write =
            ownership.why_inactive_now().is_none() && ownership.check_available().is_ok();
        if blocks.is_empty() || !can_write || !self.is_migrated() {
            return;
        }
        for gid in self.telemetry.troubles().gids(blocks, SAVED_RUNS_MAX) {
            self.send(&gid, Input::SaveFailures);
        }
    }

    pub(crate) fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    pub(crate) fn driver(&self) -> &Driver<Transaction> {
        &self.driver
    }

    pub(crate) fn scans(&self) -> &Scans {
        &self.scans
    }

    pub(crate) fn table(&self) -> &RunTable {
        &self.table
    }

    pub(crate) fn callers(&self) -> &Callers<ResponseDetail, CallerResult> {
        &self.callers
    }

    pub(crate) fn recorded(&self) -> &RecordedRequests {
        &self.recorded
    }

    pub(crate) fn results(&self) -> &ReturnedRows {
        &self.results
    }

    pub(crate) fn loss(&self) -> &Loss {
        &self.loss
    }

    /// How many transactions are open and do more than wait, and how many wait for an operator.
    pub(crate) fn open_and_stuck(&self) -> (u64, u64) {
        let troubles = self.telemetry.troubles();
        ((self.table.len() as u64).saturating_sub(troubles.waiting.count()), troubles.stuck())
    }

    pub(crate) fn role(&self) -> &Arc<Role> {
        &self.role
    }

    pub(crate) fn telemetry(&self) -> &Arc<Telemetry> {
        &self.telemetry
    }

    /// The time for all that a transaction sees, in ms since 1970. It follows the test clock.
    pub(crate) fn now_ms(&self) -> u64 {
        self.driver.clock().now_ms()
    }

    pub(crate) fn branch_id(&self, run: RunId, index: Index) -> BranchId {
        BranchId { cluster: self.cluster.clone(), run, index }
    }

    pub(crate) fn send(&self, gid: &Arc<str>, input: Input) {
        self.driver.send_internal(Addressed { stream: Arc::clone(gid), input, fresh: false });
    }

    /// Runs a function on the partition, between two turns.
    pub(crate) async fn ask<T: Send + 'static>(
        &self,
        question: impl FnOnce(&mut Partition<Transaction>) -> T + Send + 'static,
    ) -> Result<T, Rejected> {
        Ok(self.driver.ask(question).await?)
    }

    /// Runs a function on the log's read side, on a thread that may block.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        question: impl FnOnce(&dyn LogReader) -> Result<T, LogError> + Send + 'static,
    ) -> Result<T, Rejected> {
        let reader = Arc::clone(&self.reader);
        let turn = Arc::clone(&self.reads).acquire_owned();
        let turn = turn.await.map_err(|_| Rejected::Stopping)?;
        let read = self.role.tasks().blocking(move || {
            let _turn = turn;
            question(&*reader)
        });
        Ok(read.await.ok_or(Rejected::Stopping)??)
    }

    /// As [`Runs::ask`], but it does not wait for a store that is down.
    pub(crate) async fn ask_unless_store_is_down<T: Send + 'static>(
        &self,
        question: impl FnOnce(&mut Partition<Transaction>) -> T + Send + 'static,
    ) -> Result<T, Rejected> {
        Ok(partition_host::ask(self.role.ownership(), &self.driver, question).await?)
    }

    /// As [`Runs::read`], but it does not wait for a store that is down.
    pub(crate) async fn read_unless_store_is_down<T: Send + 'static>(
        &self,
        question: impl FnOnce(&dyn LogReader) -> Result<T, LogError> + Send + 'static,
    ) -> Result<T, Rejected> {
        let ownership = self.role.ownership();
        ownership.check_available().map_err(|_| Rejected::Busy)?;
        ownership.unless_down(self.read(question)).await.ok_or(Rejected::Busy)?
    }

    /// A copy of the state of a transaction, from memory or from the log.
    pub(crate) async fn look(&self, gid: &str) -> Result<Option<(Saved, Live)>, Rejected> {
        let role = Arc::clone(&self.role);
        let gid = Arc::<str>::from(gid);
        let looked = self.driver.ask_about(Arc::clone(&gid), move |partition| {
            role.holds(&gid).then(|| partition.look(&gid))
        });
        let looked = partition_host::while_available(self.role.ownership(), looked);
        looked.await?.ok_or(Rejected::Stopping)?.map_err(Rejected::from)
    }

    /// The recorded state of a transaction; `None` if it has no records.
    pub(crate) async fn known(&self, gid: &str) -> Result<Option<Known>, Rejected> {
        Ok(self.look(gid).await?.and_then(|(saved, _)| saved.known))
    }

    /// The records of a transaction.
    pub(crate) async fn entries(&self, gid: &str) -> Result<Vec<Entry>, Rejected> {
        let ownership = self.role.ownership();
        ownership.check_available().map_err(|_| Rejected::Busy)?;
        ownership.unless_down(self.read_stream(gid)).await.ok_or(Rejected::Busy)?
    }

    /// As [`Runs::entries`], for a transaction that has just changed. The log's readers would first
    /// have to index the newest records, which the partition has in memory.
    pub(crate) async fn recent_entries(&self, gid: &str) -> Result<Vec<Entry>, Rejected> {
        let stream = gid.to_owned();
        let nearby = self.ask_unless_store_is_down(move |partition| {
            let log = partition.log();
            (!log.needs_round_trip(&stream)).then(|| log.read(&stream).ok()).flatten()
        });
        match nearby.await {
            Ok(Some(entries)) if !entries.is_empty() => Ok(entries),
            _ => self.entries(gid).await,
        }
    }

    /// Whether a request repeats one whose transaction exists. It then gets the response of that
    /// transaction, and never a refusal.
    pub(crate) async fn is_repeated(&self, begin: &Begin) -> Result<bool, Rejected> {
        Ok(!begin.is_new && self.look(&begin.gid).await?.is_some())
    }

    /// The gid of a run that is open, or still in the log.
    pub(crate) async fn gid_of(&self, run: RunId) -> Result<Option<Arc<str>>, Rejected> {
        if let Some(gid) = self.table.gid(run) {
            return Ok(Some(gid));
        }
        // Never begun: no need to search.
        if run.epoch > self.table.epoch && !self.scans.has_many_writers() {
            return Ok(None);
        }
        let found = self.read(move |reader| reader.marked(&Known::mark(run))).await?;
        Ok(found.map(Into::into))
    }

    /// Sends an input, and waits for the machine's answer. `None` if the wait ended first, or the
    /// partition did: it is then not known whether the machine took the input.
    pub(crate) async fn ask_machine(
        &self,
        gid: &str,
        input: Input,
        waiting: Waiting<ResponseDetail, CallerResult>,
        wait_ms: u64,
    ) -> Result<Option<TransactionAnswer>, Rejected> {
        let sent = Addressed { stream: Arc::from(gid), input, fresh: false };
        self.driver.try_send(sent)?;
        match tokio::time::timeout(Duration::from_millis(wait_ms), waiting).await {
            Ok(Some(told)) => told.map(Some),
            Ok(None) | Err(_) => Ok(None),
        }
    }
}
