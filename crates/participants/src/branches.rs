//! The branches that this process works on or holds at one database, and those that it must never
//! work on again.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    time::Duration,
};

use handfast_core::{
    id::{BranchId, RunId},
    vote::{
        Ack,
        Cause::{Passing, Request},
        Refusal,
    },
    work::{Sql, Work},
};
use parking_lot::Mutex;
use tokio::{sync::watch, time::timeout};

use crate::{
    Prepared,
    refusal::{ABORTED, BRANCH_REUSED, WRONG_WORK, refusal},
};

/// How many used branch ids are remembered. A call that is older than so many others is not
/// recognised as late any more; calls of one process do not linger that long.
const SEEN_MAX: usize = 16_384;

/// Most time that an abort waits for work of this process to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// The branches of one resource, with sessions of type `S`.
pub(crate) struct Branches<S>(Mutex<State<S>>);

struct State<S> {
    active: HashMap<BranchId, Active<S>>,
    /// One entry for each try of a step that is running. Its marks keep it from being done twice.
    steps: Vec<BranchId>,
    seen: HashSet<BranchId>,
    oldest_first: VecDeque<BranchId>,
}

/// The state of a branch in this process.
enum Active<S> {
    /// A prepare or hold is running. `true` tells it to stop; closed once it has stopped.
    Working(watch::Sender<bool>),
    /// The work is done, and its session is kept for the commit; none while that is running.
    Held(Option<S>),
}

/// The right to work on a branch; given up when dropped.
pub(crate) struct Working<'a, S> {
    branches: &'a Branches<S>,
    branch: &'a BranchId,
    stop: watch::Receiver<bool>,
}

/// The right to commit a held branch; given up when dropped.
pub(crate) struct Committing<'a, S> {
    branches: &'a Branches<S>,
    branch: &'a BranchId,
}

/// A try of a step that is running, until this is dropped.
pub(crate) struct RunningStep<'a, S> {
    branches: &'a Branches<S>,
    branch: &'a BranchId,
}

impl<S> Default for Branches<S> {
    fn default() -> Self {
        let (active, seen, oldest_first) = (HashMap::new(), HashSet::new(), VecDeque::new());
        Self(Mutex::new(State { active, steps: Vec::new(), seen, oldest_first }))
    }
}

impl<S> Branches<S> {
    /// Starts work on a branch. The error is its vote, if it was worked on or aborted before.
    pub(crate) fn start<'a>(
        &'a self,
        branch: &'a BranchId,
        work: Work,
    ) -> Result<(Sql, Working<'a, S>), Prepared> {
        let Work::Sql(sql) = work else {
            let why = "this resource is a database: it takes `sql`, neither `keys` nor calls";
            return Err(Prepared::no(refusal(WRONG_WORK, Request, why)));
        };
        let mut state = self.0.lock();
        if !state.remember(branch) {
            return Err(Prepared::lost(reused()));
        }
        let (tell, stop) = watch::channel(false);
        state.active.insert(branch.clone(), Active::Working(tell));
        Ok((sql, Working { branches: self, branch, stop }))
    }

    /// Counts a step among the [active](Self::active) branches.
    pub(crate) fn run_step<'a>(&'a self, branch: &'a BranchId) -> RunningStep<'a, S> {
        self.0.lock().steps.push(branch.clone());
        RunningStep { branches: self, branch }
    }

    /// Forbids any later work on a branch, and waits until work that is running has stopped.
    /// Answers the session of a held branch, which is to be rolled back.
    pub(crate) async fn abort(&self, branch: &BranchId) -> Result<Option<S>, Ack> {
        let tell = {
            let mut state = self.0.lock();
            state.remember(branch);
            match state.active.get_mut(branch) {
                None => return Ok(None),
                // Told under the lock, so that `Working::hold` cannot slip by.
                Some(Active::Working(tell)) => {
                    tell.send_replace(true);
                    tell.clone()
                }
                Some(Active::Held(None)) => {
                    return Err(Ack::Unknown("its commit is under way".into()));
                }
                Some(Active::Held(session)) => {
                    let session = session.take();
                    state.active.remove(branch);
                    return Ok(session);
                }
            }
        };
        match timeout(STOP_TIMEOUT, tell.closed()).await {
            Ok(()) => Ok(None),
            Err(_) => Err(Ack::Unknown("the work on it does not stop".into())),
        }
    }

    /// Lets a branch be worked on again, unless this process works on it now.
    pub(crate) fn renew(&self, branch: &BranchId) {
        let mut state = self.0.lock();
        if !state.active.contains_key(branch)
            && state.seen.remove(branch)
            && let Some(at) = state.oldest_first.iter().rposition(|seen| seen == branch)
        {
            state.oldest_first.remove(at);
        }
    }

    /// Takes the session of a held branch to commit it there. `Ok(None)` if it is not held here.
    pub(crate) fn commit<'a>(
        &'a self,
        branch: &'a BranchId,
    ) -> Result<Option<(S, Committing<'a, S>)>, Ack> {
        let session = match self.0.lock().active.get_mut(branch) {
            None => return Ok(None),
            Some(Active::Held(session)) => session.take(),
            Some(Active::Working(_)) => None,
        };
        match session {
            Some(session) => Ok(Some((session, Committing { branches: self, branch }))),
            None => Err(Ack::Unknown("its work or its commit is under way".into())),
        }
    }

    /// Tells all work to stop, and closes the sessions of held branches.
    pub(crate) fn close(&self) {
        self.0.lock().active.retain(|_, active| match active {
            Active::Working(tell) => {
                tell.send_replace(true);
                true
            }
            Active::Held(session) => session.is_none(),
        });
    }

    /// See [`crate::Sharing::let_go`].
    pub(crate) fn let_go(&self, has_left: &dyn Fn(RunId) -> bool) {
        let is_held = |active: &Active<S>| matches!(active, Active::Held(Some(_)));
        self.0.lock().active.retain(|id, active| !(is_held(active) && has_left(id.run)));
    }

    /// Those that this process works on or holds.
    pub(crate) fn active(&self) -> Vec<BranchId> {
        let state = self.0.lock();
        state.active.keys().chain(&state.steps).cloned().collect()
    }
}

impl<S> State<S> {
    /// False if it was known already.
    fn remember(&mut self, branch: &BranchId) -> bool {
        if !self.seen.insert(branch.clone()) {
            return false;
        }
        self.oldest_first.push_back(branch.clone());
        if self.oldest_first.len() > SEEN_MAX {
            let oldest = self.oldest_first.pop_front().expect("longer than the bound");
            self.seen.remove(&oldest);
        }
        true
    }
}

impl<S> Working<'_, S> {
    /// Runs a step of the work. If the branch is aborted meanwhile, the step is dropped.
    /// Pass a large step pinned, because this future holds it twice.
    pub(crate) async fn run<T>(&mut self, step: impl Future<Output = T>) -> Result<T, Refusal> {
        // The sender is in the list until this guard is dropped, so it cannot be gone.
        let stopped = async { drop(self.stop.wait_for(|stop| *stop).await) };
        tokio::select! {
            biased;
            () = stopped => Err(aborted()),
            done = step => Ok(done),
        }
    }

    /// Keeps the session for the commit, unless the branch was aborted meanwhile.
    pub(crate) fn hold(self, session: S) -> Result<(), Refusal> {
        let mut state = self.branches.0.lock();
        if *self.stop.borrow() {
            return Err(aborted());
        }
        state.active.insert(self.branch.clone(), Active::Held(Some(session)));
        Ok(())
    }
}

impl<S> Drop for Working<'_, S> {
    fn drop(&mut self) {
        let mut state = self.branches.0.lock();
        if matches!(state.active.get(self.branch), Some(Active::Working(_))) {
            state.active.remove(self.branch);
        }
    }
}

impl<S> Drop for Committing<'_, S> {
    fn drop(&mut self) {
        self.branches.0.lock().active.remove(self.branch);
    }
}

impl<S> Drop for RunningStep<'_, S> {
    fn drop(&mut self) {
        let steps = &mut self.branches.0.lock().steps;
        if let Some(place) = steps.iter().position(|step| step == self.branch) {
            steps.swap_remove(place);
        }
    }
}

/// Why a branch may not be worked on a second time.
pub(crate) fn reused() -> Refusal {
    refusal(BRANCH_REUSED, Request, "this branch was worked on or aborted before")
}

fn aborted() -> Refusal {
    refusal(ABORTED, Passing, "the branch was told to abort while it worked")
}

#[cfg(test)]
mod tests {
    use handfast_core::id::{Cluster, RunId};

    use super::*;

    #[test]
    fn a_branch_is_worked_on_once_unless_it_is_renewed() {
        let cluster = Cluster::new("test").unwrap();
        let branch = BranchId { cluster, run: RunId { epoch: 1, number: 1 }, index: 0 };
        let branches = Branches::<()>::default();
        let start = || branches.start(&branch, Work::Sql(Sql::default())).ok();
        assert!(start().unwrap().1.hold(()).is_ok());
        branches.renew(&branch);
        assert!(start().is_none(), "it is held");
        drop(branches.commit(&branch).unwrap().unwrap());
        assert!(start().is_none(), "it is done");
        branches.renew(&branch);
        assert!(start().is_some());
        assert!(start().is_none(), "once");
    }

    #[test]
    fn only_the_sessions_of_runs_that_have_left_are_closed() {
        let cluster = Cluster::new("test").unwrap();
        let run = |number| RunId { epoch: 1, number };
        let ids = [1, 2].map(|at| BranchId { cluster: cluster.clone(), run: run(at), index: 0 });
        let branches = Branches::<()>::default();
        for id in &ids {
            branches.start(id, Work::Sql(Sql::default())).unwrap().1.hold(()).unwrap();
        }
        branches.let_go(&|left| left == run(1));
        assert_eq!(branches.active(), ids[1..]);
    }
}
