//! Sessions that their application commits itself, and those under
//! [leased names](handfast_core::lease).
//!
//! A leased session writes the same mark and gate as any other. If its database
//! decides, its commit is the decision, and one more row names the resource of the second session.
//! So the committed rows of a name tell all about its transaction.

use std::{ops::RangeInclusive, time::Duration};

use handfast_core::{
    id::{BranchId, Cluster},
    lease::{self, LeaseId},
    vote::{Cause, Proof, Refusal},
};

use crate::{
    Asked, Pending, Prepared, SessionSql,
    refusal::{WRONG_WORK, refusal},
};

/// Stands between the id of a first branch and the letter of the second, in the name of a row.
pub(crate) const WITH: &str = "_with_";
/// What the application replaces with the letter of its second session.
pub(crate) const SECOND: &str = "{{second}}";
/// What the application replaces with its deadline, in ms after the lease began.
pub(crate) const DEADLINE: &str = "{{deadline}}";

/// Why a missing mark proves nothing, if its table is not the one in which its branch began.
pub(crate) const OTHER_TABLE: &str =
    "the marker table was made anew since it began, or the setting `marker_table` has changed";

/// The longest wait for the commits that are deciding now. Later ones wait behind it.
pub(crate) const HOLD_WAIT: Duration = Duration::from_secs(1);
/// After this pause, the server ends the connection that holds decisions: its node may be paused.
pub(crate) const HOLD_LASTS: Duration = Duration::from_secs(4);

/// A database whose sessions an application can begin and commit without the node.
pub trait Leasing: Send + Sync {
    /// The statements of all sessions of a lease.
    fn templates(&self, terms: LeaseTerms) -> Pending<'_, Result<Templates, Refusal>>;

    /// The committed rows of these names. They are durable, and of one moment.
    fn rows(&self, names: Vec<Names>) -> Asked<'_, Vec<(BranchId, Row)>>;

    /// The open branches of at least these names.
    fn open_branches(&self, names: Vec<Names>) -> Asked<'_, OpenBranches>;

    /// Those of these branches that have committed, durably.
    fn committed(&self, branches: Vec<BranchId>) -> Asked<'_, Vec<BranchId>>;

    /// Makes sure that a first branch cannot commit by itself from now on. Its mark then tells
    /// whether it has. A prepared branch stays so: only a decision of the node commits it.
    fn prevent_decision(&self, first: BranchId, marks: MarksPlace) -> Asked<'_, Prevented>;

    /// Why a missing mark of a branch that began there would prove nothing here, if that is so.
    fn doubt_marks(&self, marks: MarksPlace) -> Asked<'_, Option<String>>;

    /// Ends the connection of a branch that is not prepared, where it may.
    fn end_open(&self, branch: BranchId) -> Asked<'_, ()>;

    /// Waits for the commits that are deciding, and keeps later ones waiting.
    fn hold_decisions(&self, lock: i64) -> Asked<'_, Box<dyn HeldDecisions>>;

    /// As [`crate::Participant::session_vote`], while the application keeps its connection.
    fn vote_of_kept(&self, branch: BranchId, within: Duration) -> Pending<'_, Prepared>;

    /// Notes that an application works on a branch for so long at most, so that
    /// [`crate::Participant::waits`] can name it.
    fn note_open(&self, branch: &BranchId, within: Duration) {
        let _ = (branch, within);
    }
}

/// Keeps a database from deciding, until it is released or dropped.
pub trait HeldDecisions: Send {
    /// Returns whether it has held all the while.
    fn release(self: Box<Self>) -> Pending<'static, bool>;
}

/// What the statements of a lease are made of.
#[derive(Clone, Debug)]
pub struct LeaseTerms {
    /// The lease.
    pub lease: LeaseId,
    /// The beginning of its gids.
    pub gid_prefix: String,
    /// If the database may decide: the lock that its decisions share.
    pub lock: Option<i64>,
}

/// The statements of a lease at one database, with placeholders.
#[derive(Clone, Debug)]
pub struct Templates {
    /// The id of a branch.
    pub id: String,
    /// The statements of a branch that prepares.
    pub sql: SessionSql,
    /// The statements that commit a first branch; none if the database does not decide.
    pub decide: Vec<String>,
    /// A shorter `begin`, which fails without an effect unless the connection has had a full one.
    pub quick_begin: Vec<String>,
    /// The statements without the guard against a `COMMIT`, where that costs time.
    pub unguarded: Option<Unguarded>,
    /// The proof of each of its branches.
    pub proof: Proof,
    /// Tells the database from the others of its server.
    pub database: String,
    /// The server's time from which deadlines count, in ms since 1970.
    pub clock_ms: u64,
}

/// The statements of a branch whose client adds the guard against a `COMMIT` only when needed.
#[derive(Clone, Debug)]
pub struct Unguarded {
    /// As in [`SessionSql`].
    pub begin: Vec<String>,
    /// Makes it a branch like the others.
    pub guard: Vec<String>,
    /// As in [`SessionSql`].
    pub prepare: Vec<String>,
    /// As in [`Templates`].
    pub decide: Vec<String>,
    /// `begin`, `prepare` and `decide` again: each statement as a text, with its parameters.
    pub bound: [Vec<(String, Vec<String>)>; 3],
}

/// Where the branches of a lease have left their marks, as [`Templates`] has said.
#[derive(Clone, Debug, Default)]
pub struct MarksPlace {
    /// Names the server and the table.
    pub proof: Proof,
    /// Empty if it is not known.
    pub database: String,
}

impl MarksPlace {
    /// Why a missing mark proves nothing in the database that is called `here`, if it is another.
    pub(crate) fn doubt_database(&self, here: &str) -> Option<String> {
        let is_other = !self.database.is_empty() && self.database != here;
        is_other.then(|| "it ran in another database than the resource names now".into())
    }
}

/// Some names of a lease.
#[derive(Clone, Debug)]
pub struct Names {
    /// The lease.
    pub lease: LeaseId,
    /// Their numbers.
    pub numbers: RangeInclusive<u16>,
}

/// What a row of the marker table says of its branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Row {
    /// It has committed.
    Mark,
    /// It has decided, also for a second branch, whose resource has this place in the lease.
    Second(u8),
}

/// The leased branches that are neither prepared nor ended.
#[derive(Clone, Debug, Default)]
pub struct OpenBranches {
    /// The server's time before it listed them, in ms since 1970.
    pub clock_ms: u64,
    /// The branches. Where the server does not tell them apart, prepared ones are among them.
    pub all: Vec<OpenBranch>,
}

/// A leased branch that has not ended.
#[derive(Clone, Debug)]
pub struct OpenBranch {
    /// Its id.
    pub id: BranchId,
    /// Its deadline, in ms after [`Templates::clock_ms`].
    pub deadline_ms: u64,
    /// The [number of its connection](crate::Party::Session).
    pub connection: u64,
}

/// The answer to [`Leasing::prevent_decision`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Prevented {
    /// It cannot decide any more.
    Yes,
    /// Its transaction has not ended yet.
    NotYet,
    /// A missing mark would prove nothing here; says why.
    Unprovable(String),
}

impl LeaseTerms {
    /// The id of a branch and its gid, with placeholders.
    pub(crate) fn id_and_gid(&self, cluster: &Cluster) -> (String, String) {
        let id = self.lease.prefix(cluster) + "{{number}}{{first}}_{{index}}";
        (id, format!("{}{{{{number}}}}", self.gid_prefix))
    }
}

impl Names {
    /// The names of all its rows sort from the first text up to before the second.
    pub(crate) fn bounds(&self, cluster: &Cluster) -> (String, String) {
        let prefix = self.lease.prefix(cluster);
        (format!("{prefix}{}", self.numbers.start()), format!("{prefix}{}", self.numbers.end() + 1))
    }
}

impl Row {
    /// Reads the name of a row; `None` for a gate, and for one that names a connection.
    pub(crate) fn of(name: &str) -> Option<(BranchId, Self)> {
        if let Some(id) = BranchId::parse(name) {
            return Some((id, Self::Mark));
        }
        let (id, letter) = name.rsplit_once(WITH)?;
        Some((BranchId::parse(id)?, Self::Second(lease::place(letter)?)))
    }
}

/// Why a database takes sessions only in open transactions.
pub(crate) fn not_leased(why: &str) -> Refusal {
    refusal(WRONG_WORK, Cause::Request, why)
}
