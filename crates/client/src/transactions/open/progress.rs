//! What all clones of an open transaction know about the work in it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::{
    Abort, Open,
    join::{CallAccount, CallRefusal},
    wire::{BeginTransaction, Branch, Session},
};

tokio::task_local! {
    /// The savepoints around the running future, the innermost last.
    static SAVEPOINTS: Vec<HeldBranches>;
}

/// The branches that were added inside one savepoint, and wait for its end.
#[derive(Clone)]
struct HeldBranches {
    scope: String,
    branches: Arc<Mutex<Vec<Branch>>>,
}

/// Work that must be confirmed before the transaction may commit.
#[derive(Clone, PartialEq)]
pub(crate) enum Unconfirmed {
    /// The request that adds a branch. Repeating the same request can confirm it.
    Addition(Bytes),
    /// A savepoint, by its number.
    Savepoint(u64),
}

/// Work is noted before it starts, so that a dropped future counts like an error.
#[derive(Default)]
pub(crate) struct Progress {
    unconfirmed: Vec<Unconfirmed>,
    savepoints: u64,
    /// The sessions that were named at the opening and are not joined yet, by name and resource.
    named_sessions: BTreeMap<(String, String), Option<Session>>,
    /// The sessions that a driver of this crate has joined, and not prepared.
    pub unprepared_sessions: usize,
    /// In a leased block, the names of those that were to begin under the lease.
    pub unprepared_leased: BTreeSet<String>,
    /// The error of a session after its `prepare` has returned.
    pub failure: Option<String>,
    /// Whether there is a session or an SQL branch.
    pub has_database: bool,
    /// Whether a session has failed with a serialization failure or a deadlock.
    pub has_conflict: bool,
    /// The calls to other services for which headers were made.
    pub calls: CallAccount,
    /// The branches that were added with the ticket: by called services, or by this one.
    pub reported: BTreeSet<String>,
    /// In a called service, the requests that may have added a branch.
    pub unrefused_additions: usize,
    /// In a called service, the first refusal of the call.
    pub refusal: Option<CallRefusal>,
}

impl Progress {
    pub fn new(begin: &BeginTransaction, mut statements: BTreeMap<String, Session>) -> Self {
        let named = begin.sessions.clone().into_iter().map(|(name, resource)| {
            let session = statements.remove(&name);
            ((name, resource), session)
        });
        let has_database = begin.branches.iter().any(|branch| branch.sql.is_some());
        Self { named_sessions: named.collect(), has_database, ..Self::default() }
    }

    /// Returns the session's statements, if they came with the opening.
    pub fn start_session(&mut self, branch: &str, resource: &str) -> Option<Session> {
        self.has_database = true;
        self.named_sessions.remove(&(branch.into(), resource.into())).flatten()
    }

    pub fn start_leased_session(&mut self, branch: &str, resource: &str) {
        self.start_session(branch, resource);
        self.unprepared_leased.insert(branch.into());
    }

    pub fn start(&mut self, work: &Unconfirmed) {
        if !self.unconfirmed.contains(work) {
            self.unconfirmed.push(work.clone());
        }
    }

    /// Returns a number that no other savepoint of the transaction has.
    pub fn start_savepoint(&mut self) -> u64 {
        self.savepoints += 1;
        self.start(&Unconfirmed::Savepoint(self.savepoints));
        self.savepoints
    }

    pub fn confirm(&mut self, work: &Unconfirmed) {
        self.unconfirmed.retain(|other| other != work);
    }

    /// Why the transaction may not commit. The names of its calls begin with `call_stem`.
    pub fn missing_work(&self, call_stem: &str) -> Option<String> {
        if !self.unconfirmed.is_empty() {
            Some("the caller failed to add a branch, or to end a savepoint".into())
        } else if let Some(why) = self.calls.missing(call_stem) {
            Some(why)
        } else {
            let ((name, resource), _) = self.named_sessions.first_key_value()?;
            Some(format!(
                "the session `{name}` at `{resource}` was named, but never joined: join and \
                 prepare it, or do not name it when the transaction opens"
            ))
        }
    }

    /// Gives the abort for missing work the code that a commit has for a branch without a report.
    pub fn mark_unreported(&self, abort: &mut Abort, sent_reason: &str) {
        // The node adds who has asked. With another reason, a service or the node was first.
        let is_own = abort.message.starts_with(sent_reason);
        if !is_own || !self.unconfirmed.is_empty() || !self.calls.may_have_lost_report() {
            return;
        }
        let mut branches = abort.transaction.branches.iter();
        let unreported =
            branches.find(|it| it.joined_by.is_some() && !self.reported.contains(&it.name));
        if let Some(branch) = unreported {
            abort.branch = Some(branch.name.clone());
            abort.code = "unreported_branch".into();
            abort.retryable = true;
        }
    }

    /// Whether a called service has a part in the transaction. The branches of a repeated call
    /// belong to its first run.
    pub fn may_have_joined(&self) -> bool {
        let has_added = self.unrefused_additions > 0 || !self.reported.is_empty();
        has_added && self.refusal != Some(CallRefusal::Repeated)
    }
}

/// Runs `future`, and returns the branches that it has [held](hold) for this transaction.
pub(crate) async fn holding<F: Future>(open: &Open, future: F) -> (F::Output, Vec<Branch>) {
    let held = HeldBranches { scope: open.savepoint_scope(), branches: Arc::default() };
    let mut savepoints = SAVEPOINTS.try_with(Vec::clone).unwrap_or_default();
    savepoints.push(held.clone());
    let output = SAVEPOINTS.scope(savepoints, future).await;
    let branches = std::mem::take(&mut *held.branches.lock());
    (output, branches)
}

/// Keeps the branch for the end of the innermost savepoint. False if there is no savepoint.
pub(super) fn hold(open: &Open, branch: &Branch) -> bool {
    let hold = |savepoints: &Vec<HeldBranches>| {
        let innermost = savepoints.iter().rfind(|held| held.scope == open.savepoint_scope());
        innermost.map(|held| held.branches.lock().push(branch.clone())).is_some()
    };
    SAVEPOINTS.try_with(hold).unwrap_or(false)
}
