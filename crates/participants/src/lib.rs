//! Participants: the systems that prepare, commit and abort branches.
//! Applications need only `handfast-client` or `handfast-embedded`. Any item here may change.
//!
//! One trait, [`Participant`], and its adapters. What they promise is written at the trait, and the
//! conformance suite in `tests` checks it on real servers. A service prepares nothing: it is only
//! called.

mod background;
mod branches;
mod capabilities;
mod epochs;
mod fence;
mod finding;
mod hex;
pub mod http;
mod keyed;
pub mod leasing;
mod marks;
mod mysql;
pub mod outbox;
mod output;
mod postgres;
mod reader;
mod refusal;
mod secret;
pub mod service;
mod session;
mod settings;
mod sharing;
mod sql;
pub mod status;
mod step;
pub mod table;
pub mod template_value;
pub mod tls;
mod trial;

use std::{future::Future, pin::Pin, sync::Arc, time::Duration};

use handfast_core::{
    id::{BranchId, Cluster},
    protocol::Protocol,
    vote::{Ack, Cause, Proof, Refusal, Reply, Vote},
    work::{Rows, Sql, Work},
};

pub use background::TaskGroup;
use background::within;
pub use capabilities::Capabilities;
pub use epochs::{Epoch, EpochClaim};
pub use finding::{Finding, Level};
pub use http::claim::Claimant;
pub use marks::Start;
pub use postgres::{may_concern_commit, postgres_address};
pub use reader::{Reader, Shared};
use refusal::WRONG_WORK;
pub use refusal::refusal;
pub use secret::Secret;
pub use service::{Absent, LaterReply, ServiceCall, ServiceSettings};
pub use session::{Preparer, SessionSql};
pub use settings::{Settings, TlsMode, open, open_as};
pub use sharing::Sharing;
pub use sql::token as sql_token;
pub use step::{EndedStep, IsOpen, SqlStep};
pub use trial::try_branch;

/// A future that an adapter returns; boxed, so that adapters of all kinds fit one map.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The answer to a question, or why the participant could not be asked.
pub type Asked<'a, T> = Pending<'a, Result<T, Unreachable>>;

/// The gids of the tries of one business key.
#[derive(Clone, Debug)]
pub struct TryGids {
    /// The gid of the first try.
    pub first: String,
    /// The gid of each later try is one of these, followed by up to four digits.
    pub prefixes: Vec<String>,
}

/// A system that takes part in transactions.
///
/// Every call may be repeated, and may arrive after a later one: repeating never changes what
/// became of a branch. No call panics on what the other side answers. Dropping a returned future
/// must not leave a connection in a pool with a transaction open on it.
pub trait Participant: Send + Sync {
    /// `postgres`, `mysql`, `http`, `service` or `events`: a word for people to read.
    fn kind(&self) -> &'static str;

    /// What it can do. By default, what our adapter of the same kind can; one of another kind
    /// keeps claims, and nothing more.
    fn capabilities(&self) -> Capabilities {
        Capabilities::implied_by(self.kind())
    }

    /// Whether a new transaction should use [`Participant::hold`] and
    /// [`Participant::commit_one_phase`] here. The answer may change with the server's state.
    fn one_phase(&self) -> bool {
        false
    }

    /// How many branches can work here at once; `None` if there is no such limit.
    fn capacity(&self) -> Option<Capacity> {
        None
    }

    /// Does the work and prepares it durably.
    fn prepare(&self, branch: Branch, work: Work, within: Duration) -> Pending<'_, Prepared>;

    /// As [`Participant::prepare`], and also gives the branch's output: the rows that its
    /// statements return, as JSON. It is empty unless the vote is yes or read-only.
    fn prepare_with_output(
        &self,
        branch: Branch,
        work: Work,
        within: Duration,
    ) -> Pending<'_, (Prepared, String)> {
        Box::pin(async move { (self.prepare(branch, work, within).await, String::new()) })
    }

    /// As [`Participant::prepare`], for a participant that told a [name](InDoubt::peer): from its
    /// yes on, it may also learn the decision from those whom the commit protocol names.
    fn prepare_in(
        &self,
        protocol: Protocol,
        branch: Branch,
        work: Work,
        within: Duration,
    ) -> Pending<'_, Prepared> {
        let _ = (protocol, branch, work, within);
        let why = refusal(WRONG_WORK, Cause::Request, "it finishes nothing without the node");
        Box::pin(async { Prepared::no(why) })
    }

    /// Does the work and keeps it open, unprepared, for [`Participant::commit_one_phase`]. A yes
    /// carries the proof by which that commit's success can be told later, and by anyone.
    fn hold(&self, branch: Branch, work: Work, within: Duration) -> Pending<'_, Prepared> {
        let _ = (branch, work, within);
        let why = "it cannot keep a branch open without preparing it";
        Box::pin(async move { Prepared::no(refusal(WRONG_WORK, Cause::Request, why)) })
    }

    /// The statements with which an application does and prepares a session branch in its own
    /// connection. They make the database end unprepared work after about `within`.
    fn session(
        &self,
        branch: Branch,
        within: Duration,
    ) -> Pending<'_, Result<SessionSql, Refusal>> {
        let _ = (branch, within);
        Box::pin(async { Err(session::not_taken()) })
    }

    /// Looks whether the application has prepared a session branch. Never `Vote::No`: it may still
    /// prepare, so anything but a yes must be followed by [`Participant::abort_session`].
    fn session_vote(&self, branch: Branch, within: Duration) -> Pending<'_, Prepared> {
        let _ = (branch, within);
        Box::pin(async { Prepared::lost(session::not_taken()) })
    }

    /// Rolls a session branch back. `Ack::Finished` only when nothing is prepared under its id, and
    /// nothing that the application sends later can be.
    fn abort_session(&self, branch: BranchId, proof: Proof) -> Pending<'_, Ack> {
        self.abort(branch, proof)
    }

    /// How it serves applications that commit their own sessions; `None` if it does not.
    fn leasing(&self) -> Option<&dyn leasing::Leasing> {
        None
    }

    /// Commits a prepared branch. `Ack::Finished` only with proof that it is committed.
    fn commit(&self, branch: BranchId, proof: Proof) -> Pending<'_, Ack>;

    /// What a branch of a committed transaction has done, as JSON. `None` if this system does not
    /// keep it. A system that keeps it waits a moment if the commit has not arrived yet.
    fn output(&self, branch: BranchId) -> Asked<'_, Option<String>> {
        let _ = branch;
        Box::pin(async { Ok(None) })
    }

    /// Commits a held branch. `Ack::Finished`: committed; `Ack::Heuristic`: proved rolled back
    /// (its session died first); after a restart of ours it only finds out which of both it is.
    fn commit_one_phase(&self, branch: BranchId, proof: Proof) -> Pending<'_, Ack> {
        let _ = (branch, proof);
        Box::pin(async { Ack::Broken("it does not commit in one phase".into()) })
    }

    /// Rolls a branch back, whatever it is doing: working, held, prepared, or not there at all.
    /// `Ack::Finished` only when it is proved that no late prepare of it can still arrive through
    /// a session of ours.
    fn abort(&self, branch: BranchId, proof: Proof) -> Pending<'_, Ack>;

    /// A reader for one snapshot, with the connection that it needs. Readers have a limit of their
    /// own, and take no connection from branches.
    fn reader(&self, within: Duration) -> Pending<'_, Result<Box<dyn Reader>, Refusal>> {
        let _ = within;
        Box::pin(async { Err(reader::not_taken()) })
    }

    /// How many readers it has at once; `None` if there is no limit. It never changes.
    fn readers_max(&self) -> Option<usize> {
        None
    }

    /// Whether the row locks of these statements cover all that they read, until the branch ends.
    /// In doubt, and if the system cannot be asked, they do not.
    fn is_keyed(&self, sql: &Sql) -> Pending<'_, bool> {
        let _ = sql;
        Box::pin(async { false })
    }

    /// Checks a refusal of keyed statements, if this system may refuse them because of a commit
    /// that it does not wait for; otherwise `None`. The future runs them on one snapshot, taken
    /// when it is polled, and undoes them. A vote no is true of that snapshot. After `ReadOnly`,
    /// the branch can be prepared once more under its id.
    fn recheck(&self, branch: Branch, sql: Sql, within: Duration) -> Option<Pending<'_, Prepared>> {
        let _ = (branch, sql, within);
        None
    }

    /// Which database it is, as far as its address tells: two participants with the same answer
    /// work on the same data. It never changes, and holds no secret.
    fn database(&self) -> Option<&str> {
        None
    }

    /// Calls a service. If the future is dropped before it is ready, the call may be done or not.
    fn call(&self, call: ServiceCall) -> Pending<'_, Reply> {
        let _ = call;
        Box::pin(async { Reply::Broken("it is not a service".into()) })
    }

    /// As [`Participant::call`], for a service that may answer 202 and report its result later.
    /// `None` if it has accepted the call so.
    fn call_or_accept(&self, call: ServiceCall, later: LaterReply) -> Pending<'_, Option<Reply>> {
        let _ = later;
        Box::pin(async { Some(self.call(call).await) })
    }

    /// The adapter, if this is a service over HTTP, whose responses rules can look at.
    #[doc(hidden)]
    fn as_service(&self) -> Option<&service::Service> {
        None
    }

    /// Runs statements and commits them, at most once however often it is asked. A repeated do
    /// gives the first output. An undo that comes first bars the do, and runs nothing.
    fn run_step(&self, step: SqlStep) -> Pending<'_, Reply> {
        let _ = step;
        Box::pin(async { Reply::Broken("it is not a database".into()) })
    }

    /// Goes once through the marks of [steps](Participant::run_step), and removes those whose run
    /// was already found finished a day ago. The caller must know all runs that are open.
    fn prune_steps(&self, is_open: IsOpen) -> Asked<'_, ()> {
        let _ = is_open;
        Box::pin(async { Ok(()) })
    }

    /// What is prepared there now; of a service, which prepares nothing, whether it is there.
    ///
    /// # Errors
    /// The list could not be read; nothing is known.
    fn in_doubt(&self) -> Asked<'_, InDoubt>;

    /// Who has prepared a branch that [`Participant::in_doubt`] lists. Any user of a database can
    /// prepare under any name, so a name alone does not show that another node is at work.
    fn preparer(&self, branch: BranchId) -> Asked<'_, Preparer> {
        let _ = branch;
        Box::pin(async { Ok(Preparer::Node) })
    }

    /// Whether committed branches left their marks in this system's data as it is now; one answer
    /// for each branch, in the order given. Asked after a fail-over or a restore, to find what the
    /// system has lost.
    fn marks(&self, branches: Vec<(BranchId, Proof)>) -> Asked<'_, Vec<Mark>> {
        Box::pin(async move { Ok(vec![Mark::Unknown; branches.len()]) })
    }

    /// As [`Participant::marks`]: whether each step has its effect in the data as they are now.
    #[doc(hidden)]
    fn step_marks(&self, steps: Vec<EndedStep>) -> Asked<'_, Vec<Mark>> {
        Box::pin(async move { Ok(vec![Mark::Unknown; steps.len()]) })
    }

    /// Lets a committed branch that this system has lost be [held](Participant::hold) once more,
    /// under its own id. Its mark, which can be left only once, keeps it from being done twice.
    fn renew(&self, branch: &BranchId) {
        let _ = branch;
    }

    /// The branches of our cluster that committed here under a gid, as far as marks tell. Asked
    /// when the node's log has lost its end.
    fn marks_of(&self, gid: Arc<str>) -> Asked<'_, Vec<BranchId>> {
        let _ = gid;
        Box::pin(async { Ok(Vec::new()) })
    }

    /// As [`Participant::marks_of`], for all tries of a key, each branch with its gid. It may add
    /// the branches of other gids.
    fn marks_of_tries(&self, gids: TryGids) -> Asked<'_, Vec<(BranchId, String)>> {
        Box::pin(async move {
            let marks = self.marks_of(gids.first.as_str().into()).await?;
            Ok(marks.into_iter().map(|mark| (mark, gids.first.clone())).collect())
        })
    }

    /// The branches of our cluster that began at this time, in ms since 1970, or later, and have
    /// committed here, each with its gid: the oldest first, and at most `limit`. Asked when the
    /// node's log has lost its end.
    fn marks_since(&self, since_ms: u64, limit: usize) -> Asked<'_, Vec<(BranchId, String)>> {
        let _ = (since_ms, limit);
        Box::pin(async { Ok(Vec::new()) })
    }

    /// The prepared branches of all clusters of Handfast, where the system tells. Asked only if
    /// some are [foreign](InDoubt::foreign).
    fn all_prepared(&self) -> Asked<'_, Vec<BranchId>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    /// Claims this system for the only node of its cluster, or renews the claim. While one node
    /// has it, a copy of that node (a cloned machine, an old host) does not get it.
    fn claim(&self) -> Asked<'_, Claim> {
        Box::pin(async { Ok(Claim::Ours) })
    }

    /// In place of [`Participant::claim`], for the owner of a store with epochs. Unless the system
    /// keeps another epoch than `ours` and the earlier ones in `replaces`, it keeps `ours` from now
    /// on, and ends the sessions in which earlier owners work on branches or hold them.
    fn claim_epoch(&self, ours: Epoch, replaces: Vec<Epoch>) -> Asked<'_, EpochClaim> {
        let _ = (ours, replaces);
        Box::pin(async { Ok(EpochClaim::Ours) })
    }

    /// How it works beside other nodes of its cluster; `None` if it need not know of them.
    fn sharing(&self) -> Option<&dyn Sharing> {
        None
    }

    /// Which branches and sessions wait for locks of which others. Asked repeatedly while a prepare
    /// takes long, to find deadlocks that run through several systems.
    ///
    /// # Errors
    /// It could not be asked, or does not tell.
    fn waits(&self) -> Asked<'_, Vec<Wait>> {
        Box::pin(async { Err(Unreachable("it does not report lock waits".into())) })
    }

    /// Checks whether this system can take part, and whether something would harm it.
    fn check(&self) -> Pending<'_, Vec<Finding>>;

    /// Replaces the [headers](ServiceSettings::headers) that later calls to a service carry.
    ///
    /// # Errors
    /// What is wrong with them, without secrets. The old ones stay.
    fn set_headers(&self, headers: &[(String, String)]) -> Result<(), String> {
        let _ = headers;
        Ok(())
    }

    /// Ends its tasks, closes its connections and gives up the claim, so that another node can
    /// have it at once. What is prepared stays so; what is only held is rolled back. Later calls
    /// reach nobody.
    ///
    /// It must return in bounded time, also if the system is down: our adapters take at most 2 s.
    /// A claim that could not be given up ends after [`CLAIM_LASTS`].
    fn close(&self) -> Pending<'_, ()> {
        Box::pin(async {})
    }
}

/// A branch that is to be worked on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Branch {
    /// Its name at the participant.
    pub id: BranchId,
    /// The transaction's name, which stands in the branch's mark.
    pub gid: Arc<str>,
}

/// The connections that a participant has for the work of branches. Others finish branches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capacity {
    /// Their number; at least 1.
    pub branches: usize,
    /// Whether a prepared branch keeps its connection until it is finished.
    pub keeps_connections: bool,
}

/// Whether a committed branch left its mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// It is there, and so is all that the branch did.
    Present,
    /// It is missing: this system's data is without the branch.
    Missing,
    /// Nothing can be told: the branch left no mark, or it is old enough to be removed.
    Unknown,
}

/// The answer to a [claim](Participant::claim).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Claim {
    /// This node has the system.
    Ours,
    /// Another session has claimed it; says which. It may be what a dead node left behind, which
    /// the system ends by itself after [`CLAIM_LASTS`].
    Others(String),
}

/// How long a claim outlasts the last sign of its node.
pub const CLAIM_LASTS: Duration = Duration::from_secs(15);

/// The answer to a prepare.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prepared {
    /// The vote.
    pub vote: Vote,
    /// The rows of each statement that returns any, in order.
    pub rows: Vec<Rows>,
}

impl Prepared {
    /// The branch certainly holds nothing.
    pub fn no(why: Refusal) -> Self {
        Self { vote: Vote::No(why), rows: Vec::new() }
    }

    /// The vote of a branch; the error is one that came early.
    fn of(voted: Result<Self, Self>) -> Self {
        voted.unwrap_or_else(|early| early)
    }

    /// The branch may be prepared.
    pub fn lost(why: Refusal) -> Self {
        Self { vote: Vote::Lost(why), rows: Vec::new() }
    }
}

/// What is prepared at a participant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InDoubt {
    /// Branches of our cluster, with how long they have been prepared, in ms, where known.
    pub own: Vec<(BranchId, Option<u64>)>,
    /// How many are prepared by others: never touched, but counted.
    pub foreign: u64,
    /// The name by which it sends messages to others of its kind; none if it takes part in no
    /// commit protocol.
    pub peer: Option<String>,
    /// Which server answered, and since when it runs: changes with every restart, restore and
    /// fail-over. None if the system does not tell.
    pub server: Option<String>,
    /// The number of a start of the node that was here and is not known to this one, because its
    /// log is lost or an old copy. None if the system does not tell.
    pub later: Option<u32>,
    /// Whether the server is set to take no writes.
    pub read_only: bool,
}

impl InDoubt {
    /// Adds a prepared transaction; `None` if its name is not that of a branch of Handfast.
    pub fn add(&mut self, cluster: &Cluster, branch: Option<BranchId>, age_ms: Option<u64>) {
        match branch.filter(|branch| branch.cluster == *cluster) {
            Some(branch) => self.own.push((branch, age_ms)),
            None => self.foreign += 1,
        }
    }
}

/// A wait for a lock.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Wait {
    /// The one that waits.
    pub waiter: Party,
    /// The one that holds the lock, or comes first in the queue.
    pub holder: Party,
}

/// A holder of locks at a participant, or one that waits for them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Party {
    /// A branch of any cluster, at work or prepared.
    Branch(BranchId),
    /// Another session, by the participant's number of it.
    Session(u64),
}

/// The participant could not be asked; says why, without secrets.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct Unreachable(pub String);
