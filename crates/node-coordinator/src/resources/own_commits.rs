//! Waits for session branches that the application commits in its own connection, after the node's
//! decision. The node then only needs proof, which is the branch's *mark* (a row that commits with
//! it), and asks each database for many marks at once. If a mark does not appear soon, the node
//! commits the branch as it does any other, so an application that dies leaves nothing prepared.
//! The API notes which sessions to expect, and `execution` waits for them.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_core::id::BranchId;
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, oneshot},
    time::timeout,
};

use super::{Resource, Resources};

/// Time between two queries for the marks at a database.
const POLL_EVERY: Duration = Duration::from_millis(20);
/// How long an application has for its commit. A cut (consistent snapshot) waits twice as long.
const COMMIT_WITHIN: Duration = Duration::from_millis(500);
/// A note about a transaction that never ends here is dropped after this time.
const NOTE_LASTS: Duration = Duration::from_secs(3_600);

#[derive(Default)]
pub(crate) struct OwnCommits {
    /// The sessions that their application will commit, by gid.
    expected: Mutex<HashMap<Arc<str>, ExpectedSessions>>,
    /// The awaited marks, by resource. Each resource in this map has a task that polls it.
    awaited: Mutex<HashMap<String, Vec<AwaitedMark>>>,
    hurry: Notify,
    /// Starts the commits that were gathered, also if their task does not wait yet.
    needed: Notify,
}

/// The names of a transaction's sessions, and when they were noted.
type ExpectedSessions = (Vec<String>, Instant);

struct AwaitedMark {
    gid: Arc<str>,
    id: BranchId,
    since: Instant,
    /// Dropped if the node must commit.
    found: oneshot::Sender<()>,
}

impl OwnCommits {
    /// Notes the sessions of a transaction that its application will commit.
    pub(crate) fn expect(&self, gid: &Arc<str>, names: Vec<String>) {
        let mut expected = self.expected.lock();
        if expected.len() == expected.capacity() {
            expected.retain(|_, (_, since)| since.elapsed() < NOTE_LASTS);
        }
        expected.insert(Arc::clone(gid), (names, Instant::now()));
    }

    pub(crate) fn is_expected(&self, gid: &str, name: &str) -> bool {
        self.expected.lock().get(gid).is_some_and(|(names, _)| names.iter().any(|it| it == name))
    }

    /// Drops the note about a transaction that has ended.
    pub(crate) fn forget(&self, gid: &str) {
        self.expected.lock().remove(gid);
    }

    /// The application has committed what it could, and leaves the rest to the node.
    pub(crate) fn take_back(&self, gid: &str) {
        if self.expected.lock().remove(gid).is_some() {
            self.hurry_all();
        }
    }

    /// Looks for the marks of a transaction now. Returns whether any is expected.
    pub(crate) fn hurry(&self, gid: &str) -> bool {
        let is_expected = self.expected.lock().contains_key(gid);
        if is_expected {
            self.hurry_all();
        }
        is_expected
    }

    /// Looks for all marks now, because a snapshot or a caller waits for them.
    pub(crate) fn hurry_all(&self) {
        self.needed.notify_one();
        self.hurry.notify_waiters();
    }

    /// Waits for [`OwnCommits::hurry_all`]. Only one task at a time may.
    pub(crate) async fn until_needed(&self) {
        self.needed.notified().await;
    }
}

impl Resources {
    pub(crate) fn own_commits(&self) -> &OwnCommits {
        &self.own_commits
    }

    /// Waits for the application to commit a branch. Returns whether it has.
    pub(crate) async fn await_own_commit(
        self: &Arc<Self>,
        resource: &Arc<Resource>,
        gid: &Arc<str>,
        id: BranchId,
    ) -> bool {
        let (found, is_found) = oneshot::channel();
        let mark = AwaitedMark { gid: Arc::clone(gid), id, since: Instant::now(), found };
        {
            let mut awaited = self.own_commits.awaited.lock();
            if let Some(marks) = awaited.get_mut(&resource.name) {
                marks.push(mark);
            } else {
                awaited.insert(resource.name.clone(), vec![mark]);
                self.role.tasks().spawn(poll_marks(Arc::clone(self), Arc::clone(resource)));
            }
        }
        is_found.await.is_ok()
    }
}

async fn poll_marks(resources: Arc<Resources>, resource: Arc<Resource>) {
    let own = &resources.own_commits;
    let mut marks = Vec::new();
    loop {
        let _ = timeout(POLL_EVERY, own.hurry.notified()).await;
        {
            let mut awaited = own.awaited.lock();
            marks.append(awaited.entry(resource.name.clone()).or_default());
            if marks.is_empty() {
                awaited.remove(&resource.name);
                return;
            }
        }
        // This is read before the query, because an application hands a commit back to the node
        // only after it has tried it.
        let may_wait = |mark: &AwaitedMark| {
            mark.since.elapsed() < COMMIT_WITHIN && own.expected.lock().contains_key(&mark.gid)
        };
        let may_wait_each: Vec<bool> = marks.iter().map(may_wait).collect();
        let ids = marks.iter().map(|mark| mark.id.clone()).collect();
        let committed = match resource.participant.leasing() {
            Some(leasing) => leasing.committed(ids).await.unwrap_or_default(),
            None => Vec::new(),
        };
        let committed: HashSet<BranchId> = committed.into_iter().collect();
        for (mark, may_wait) in std::mem::take(&mut marks).into_iter().zip(may_wait_each) {
            if committed.contains(&mark.id) {
                // Its call may have been stopped.
                let _ = mark.found.send(());
            } else if may_wait {
                marks.push(mark);
            }
        }
    }
}
