//! A participant that counts its commits, and whose every call a test can delay or fail.

use std::{collections::BTreeSet, time::Duration};

use handfast_core::{
    id::BranchId,
    vote::{Ack, Proof, Refusal, Vote},
    work::{Param, Rows, Work},
};
use handfast_participants::{
    Asked, Branch, Capabilities, Finding, InDoubt, Participant, Pending, Prepared, Reader,
    Unreachable,
};
use tokio::sync::watch;

#[derive(Clone, Copy, Default, PartialEq)]
pub enum Fault {
    #[default]
    None,
    SlowCommits,
    SlowOpening,
    SlowReading,
    Down,
    FailingCommits,
    /// Somebody has rolled back what is prepared.
    RolledBack,
}

#[derive(Default)]
pub struct State {
    pub fault: Fault,
    pub prepared: Vec<BranchId>,
    /// What a search finds prepared.
    pub listed: Vec<BranchId>,
    /// How many commits have failed.
    pub refused: usize,
    pub applied: BTreeSet<BranchId>,
    /// How many readers have begun to open, have begun to read, and were dropped.
    pub opening: usize,
    pub reading: usize,
    pub dropped: usize,
}

#[derive(Clone, Default)]
pub struct Ledger(pub watch::Sender<State>);

impl Ledger {
    pub fn set(&self, fault: Fault) {
        self.0.send_modify(|state| state.fault = fault);
    }

    pub async fn until(&self, is_so: impl Fn(&State) -> bool) {
        drop(super::soon(self.0.subscribe().wait_for(is_so)).await.unwrap());
    }
}

impl Participant for Ledger {
    fn kind(&self) -> &'static str {
        "ledger"
    }

    fn capabilities(&self) -> Capabilities {
        let mut can = Capabilities::NONE;
        can.takes_snapshots = true;
        can
    }

    fn prepare(&self, branch: Branch, _: Work, _: Duration) -> Pending<'_, Prepared> {
        self.0.send_modify(|state| state.prepared.push(branch.id));
        Box::pin(async { Prepared { vote: Vote::Yes(Proof::default()), rows: Vec::new() } })
    }

    fn commit(&self, branch: BranchId, _: Proof) -> Pending<'_, Ack> {
        Box::pin(async move {
            self.until(|state| state.fault != Fault::SlowCommits).await;
            let fault = self.0.borrow().fault;
            match fault {
                Fault::Down => return Ack::Unknown("no answer".into()),
                Fault::FailingCommits => {
                    self.0.send_modify(|state| state.refused += 1);
                    return Ack::Unknown("no answer".into());
                }
                Fault::RolledBack => return Ack::Heuristic("rolled back".into()),
                _ => self.0.send_modify(|state| state.applied.extend([branch])),
            }
            Ack::Finished
        })
    }

    fn abort(&self, _: BranchId, _: Proof) -> Pending<'_, Ack> {
        Box::pin(async { Ack::Finished })
    }

    fn readers_max(&self) -> Option<usize> {
        Some(2)
    }

    fn reader(&self, _: Duration) -> Pending<'_, Result<Box<dyn Reader>, Refusal>> {
        Box::pin(async { Ok(Box::new(Count(self.clone(), 0)) as _) })
    }

    fn in_doubt(&self) -> Asked<'_, InDoubt> {
        Box::pin(async {
            let state = self.0.borrow();
            let own = state.listed.iter().map(|id| (id.clone(), Default::default())).collect();
            match state.fault {
                Fault::Down => Err(Unreachable("no answer".into())),
                _ => Ok(InDoubt { own, ..InDoubt::default() }),
            }
        })
    }

    fn check(&self) -> Pending<'_, Vec<Finding>> {
        Box::pin(async { Vec::new() })
    }
}

/// Reads the number of commits.
struct Count(Ledger, usize);

impl Reader for Count {
    fn open<'a>(&'a mut self, _: &'a [Work], _: Duration) -> Pending<'a, Result<(), Refusal>> {
        Box::pin(async {
            self.0.0.send_modify(|state| state.opening += 1);
            self.0.until(|state| state.fault != Fault::SlowOpening).await;
            self.1 = self.0.0.borrow().applied.len();
            Ok(())
        })
    }

    fn read<'a>(
        &'a mut self,
        _: usize,
        _: &'a Work,
        _: Duration,
    ) -> Pending<'a, Result<Vec<Rows>, Refusal>> {
        Box::pin(async {
            self.0.0.send_modify(|state| state.reading += 1);
            self.0.until(|state| state.fault != Fault::SlowReading).await;
            let rows = vec![vec![Param::Int(self.1.try_into().unwrap())]];
            Ok(vec![Rows { columns: vec!["commits".into()], rows }])
        })
    }
}

impl Drop for Count {
    fn drop(&mut self) {
        self.0.0.send_modify(|state| state.dropped += 1);
    }
}
