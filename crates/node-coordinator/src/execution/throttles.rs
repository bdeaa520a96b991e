//! Makes calls wait for a step's `limit`, or for the end of a suspension.
//!
//! A call that waits here has not been made, so it uses no attempts and none of its `within`. It
//! keeps the permit of its backlog, so only a few calls of each step wait in memory, and the others
//! sleep. Calls of services wait in [`waiting_calls`]. A function's call waits in the workers'
//! table, where the result of an earlier node's attempt can still reach it.

mod borrowing;
mod lender;
mod waiting_calls;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use handfast_node_base::platform::cluster::node_calls::Members;
use parking_lot::Mutex;
use tokio::sync::watch;

pub(crate) use self::borrowing::BorrowSlots;
use self::{lender::Lender, waiting_calls::WaitingCalls};
use super::Execution;
use crate::{
    model::call_rules::{CallLimit, CallRules, CallSubject, SagaStep},
    resources::limiter::{Borrower, LimitPermit, Limiter, Slot},
};

pub(crate) struct Throttles {
    /// Spares each call the locks below while nothing is suspended or limited.
    has_rules: AtomicBool,
    rules: watch::Sender<CallRules>,
    limiters: Mutex<BTreeMap<SagaStep, Arc<Limiter>>>,
    waiting_calls: WaitingCalls,
    /// `None` unless this node is a share.
    borrower: Option<Borrower>,
    /// Only the owner of a spread cluster uses it.
    lender: Mutex<Lender>,
}

impl Execution {
    pub(crate) fn suspension_count(&self) -> usize {
        self.throttles.rules.borrow().suspensions.len()
    }

    /// Replaces the rules. A step that keeps a limit keeps its count of running calls.
    pub(crate) fn set_call_rules(&self, mut rules: CallRules) {
        self.isolation.set_concurrencies(&std::mem::take(&mut rules.concurrencies));
        let throttles = &self.throttles;
        let mut limiters = throttles.limiters.lock();
        if *throttles.rules.borrow() == rules {
            return;
        }
        for (_, removed) in limiters.extract_if(.., |step, _| !rules.limits.contains_key(step)) {
            removed.set_limit(CallLimit::default());
        }
        for (step, limit) in &rules.limits {
            let new = || Arc::new(Limiter::new(throttles.borrower.clone()));
            limiters.entry(step.clone()).or_insert_with(new).set_limit(*limit);
        }
        // Each call's task then releases it if the new rules allow that. Left to those tasks alone,
        // a worker could take a call after its suspension was confirmed.
        self.resources.all_workers().for_each(|workers| workers.throttle_all());
        throttles.has_rules.store(rules != CallRules::default(), Ordering::SeqCst);
        throttles.rules.send_replace(rules);
    }
}

impl Throttles {
    pub(super) fn new(share: Option<&Members>) -> Self {
        Self {
            has_rules: AtomicBool::new(false),
            rules: watch::Sender::default(),
            limiters: Mutex::default(),
            waiting_calls: WaitingCalls::default(),
            borrower: share.map(|it| Borrower { members: it.clone(), has_news: Arc::default() }),
            lender: Mutex::default(),
        }
    }

    /// Signals each later change of the rules.
    pub(super) fn changes(&self) -> watch::Receiver<CallRules> {
        self.rules.subscribe()
    }

    /// Whether a call must pass [`Throttles::wait`].
    pub(super) fn concern(&self, call: CallSubject<'_>) -> bool {
        self.is_suspended(call) || self.is_limited(call)
    }

    pub(super) fn is_suspended(&self, call: CallSubject<'_>) -> bool {
        self.has_rules.load(Ordering::SeqCst) && suspends(&self.rules.borrow(), call)
    }

    pub(super) fn is_limited(&self, call: CallSubject<'_>) -> bool {
        self.limiter_of(call).is_some()
    }

    /// Waits until a call is not suspended, and its step's limit lets it leave.
    pub(super) async fn wait(&self, call: CallSubject<'_>) -> LimitPermit {
        loop {
            drop(self.changes().wait_for(|rules| !suspends(rules, call)).await);
            let Some(limiter) = self.limiter_of(call) else { return LimitPermit::default() };
            let permit = limiter.wait().await;
            if !self.is_suspended(call) {
                return permit;
            }
        }
    }

    /// Counts a call against its step's limit, because a worker may be running it already.
    pub(super) fn count_as_running(&self, call: CallSubject<'_>) -> Option<Slot> {
        Some(self.limiter_of(call)?.count_as_running())
    }

    fn limiter_of(&self, call: CallSubject<'_>) -> Option<Arc<Limiter>> {
        if !self.has_rules.load(Ordering::SeqCst) {
            return None;
        }
        self.limiters.lock().get(&call.limited_step()?).cloned()
    }
}

fn suspends(rules: &CallRules, call: CallSubject<'_>) -> bool {
    rules.suspensions.iter().any(|suspension| call.is_suspended_by(suspension))
}
