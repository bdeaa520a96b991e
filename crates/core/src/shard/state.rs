//! The saved state and the live state of a shard.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    string::String,
    vec,
    vec::Vec,
};
use serde::{Deserialize, Serialize};

use super::{History, Locks, Mode, Range, Ranges, Record, Scanned, Snapshot};
use crate::{
    id::{BranchId, RequestId},
    machine::{Misfit, require},
    protocol::{
        Protocol,
        member_poll::MemberPoll,
        paxos::{Acceptor, Ballot, Change, Leader},
        three_phase::{Stage, Termination},
    },
    transaction::Index,
    work::{KeyOp, Param, Rows, Value},
};

/// State that survives a crash.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Saved {
    /// The committed values of the keys.
    pub keys: BTreeMap<String, Value>,
    /// Branches in doubt, each with its locks.
    pub prepared: BTreeMap<BranchId, Prepared>,
    /// Finished branches.
    pub finished: Finished,
    /// Paxos: the promises of this shard as acceptor.
    pub acceptors: Acceptors,
}

/// The writes of a branch: the new value of each key, `None` for a removed key.
pub type Writes = BTreeMap<String, Option<Value>>;

/// The work of a prepared branch, which takes effect if it commits.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Prepared {
    /// Its writes. These keys are locked exclusively.
    pub writes: Writes,
    /// The keys that it only read. They are locked shared.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reads: Vec<String>,
    /// What each `get` returned, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub returned: Vec<(String, Option<Value>)>,
    /// The range and the result of each `scan`, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scanned: Vec<Scanned>,
    /// The commit protocol, if the branch can be decided without the coordinator.
    #[serde(rename = "pact", default, skip_serializing_if = "Option::is_none")]
    pub protocol: Option<Protocol>,
    /// Paxos: the highest ballot that this branch used as leader.
    #[serde(default, skip_serializing_if = "Ballot::is_first")]
    pub claimed: Ballot,
    /// Three-phase: it knows that all voted yes.
    #[serde(default, skip_serializing_if = "is_false")]
    pub precommitted: bool,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde wants it")]
fn is_false(flag: &bool) -> bool {
    !flag
}

impl Prepared {
    /// The row locks it holds.
    pub fn locks(&self) -> impl Iterator<Item = (&str, Mode)> {
        let writes = self.writes.keys().map(|key| (key.as_str(), Mode::Exclusive));
        writes.chain(self.reads.iter().map(|key| (key.as_str(), Mode::Shared)))
    }

    /// The ranges that it has locked.
    pub(super) fn ranges(&self) -> Vec<Range> {
        self.scanned.iter().map(|scanned| scanned.range.clone()).collect()
    }

    pub(super) fn stage(&self) -> Stage {
        if self.precommitted { Stage::PreCommitted } else { Stage::Prepared }
    }

    /// The results of all `get`s as one table, if there are any; then a table for each `scan`.
    pub(super) fn rows(&self) -> Vec<Rows> {
        let got = self.returned.iter().map(|(key, value)| (key, value.as_ref()));
        let got = (!self.returned.is_empty()).then(|| table(got));
        let found =
            |scanned: &Scanned| table(scanned.found.iter().map(|(key, value)| (key, Some(value))));
        got.into_iter().chain(self.scanned.iter().map(found)).collect()
    }
}

fn table<'a>(keys: impl Iterator<Item = (&'a String, Option<&'a Value>)>) -> Rows {
    let param = |value: Option<&Value>| match value {
        None => Param::Null,
        Some(Value::Int(int)) => Param::Int(*int),
        Some(Value::Bytes(bytes)) => Param::Bytes(bytes.clone()),
    };
    let rows = keys.map(|(key, value)| vec![Param::Text(key.clone()), param(value)]).collect();
    Rows { columns: vec!["key".into(), "value".into()], rows }
}

/// How a branch ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum End {
    /// Committed.
    Committed,
    /// Aborted.
    Aborted,
}

/// Finished branches. The first outcome of a branch is final.
///
/// A branch that may have been forgotten is never prepared. Otherwise a duplicate prepare that
/// arrives very late could make a transfer twice.
pub type Finished = History<End>;

impl Finished {
    /// How the branch ended, if it is remembered.
    pub fn end(&self, branch: &BranchId) -> Option<End> {
        self.get(branch).copied()
    }
}

/// Paxos: the promises of this shard as acceptor, by run. A run is named by its first branch.
///
/// For a run that may have been forgotten, the shard no longer answers as acceptor, as if it were
/// dead. So it never accepts what it had promised not to accept.
pub type Acceptors = History<Acceptor>;

impl Acceptors {
    /// The promises for a run; `None` if they may have been forgotten.
    pub(super) fn of(&self, first: &BranchId) -> Option<Acceptor> {
        match self.get(first) {
            Some(acceptor) => Some(*acceptor),
            None => (!self.may_be_forgotten(first)).then(Acceptor::default),
        }
    }

    fn change(&mut self, first: &BranchId, change: Change) {
        self.add(first, Acceptor::default());
        if let Some(acceptor) = self.get_mut(first) {
            acceptor.apply(change);
        }
    }
}

impl Saved {
    pub(super) fn check(&self, record: &Record) -> Result<(), Misfit> {
        match record {
            Record::Prepared { branch, .. } => {
                let is_new =
                    !self.prepared.contains_key(branch) && self.finished.end(branch).is_none();
                require(is_new, "its branch is prepared or finished already")
            }
            Record::Committed { branch }
            | Record::PreCommitted { branch }
            | Record::Claimed { branch, .. } => {
                require(self.prepared.contains_key(branch), "its branch is not prepared")
            }
            Record::Aborted { branch } => require(
                self.finished.end(branch) != Some(End::Committed),
                "its branch is committed",
            ),
            Record::Loaded { .. }
            | Record::Promised { .. }
            | Record::Accepted { .. }
            | Record::Snapshot(_) => Ok(()),
        }
    }

    pub(super) fn apply(&mut self, record: &Record) {
        match record {
            Record::Loaded { keys } => {
                self.keys.extend(keys.iter().map(|(key, value)| (key.clone(), value.clone())));
            }
            Record::Prepared { branch, prepared } => {
                self.prepared.insert(branch.clone(), prepared.clone());
            }
            Record::Committed { branch } => {
                for (key, value) in self.prepared.remove(branch).unwrap_or_default().writes {
                    match value {
                        Some(value) => self.keys.insert(key, value),
                        None => self.keys.remove(&key),
                    };
                }
                self.finished.add(branch, End::Committed);
            }
            Record::Aborted { branch } => {
                self.prepared.remove(branch);
                self.finished.add(branch, End::Aborted);
            }
            Record::PreCommitted { branch } => {
                if let Some(prepared) = self.prepared.get_mut(branch) {
                    prepared.precommitted = true;
                }
            }
            Record::Claimed { branch, ballot } => {
                if let Some(prepared) = self.prepared.get_mut(branch) {
                    prepared.claimed = prepared.claimed.max(*ballot);
                }
            }
            Record::Promised { first, ballot } => {
                self.acceptors.change(first, Change::Promised(*ballot));
            }
            Record::Accepted { first, proposal } => {
                self.acceptors.change(first, Change::Accepted(*proposal));
            }
            Record::Snapshot(snapshot) => *self = Self::from(snapshot),
        }
    }

    pub(super) fn snapshot(&self) -> Snapshot {
        Snapshot {
            keys: self.keys.clone(),
            prepared: self.prepared.clone(),
            finished: self.finished.iter().map(|(branch, end)| (branch.clone(), *end)).collect(),
            floors: self.finished.floors(),
            acceptors: self.acceptors.iter().map(|(first, one)| (first.clone(), *one)).collect(),
            acceptor_floors: self.acceptors.floors(),
        }
    }
}

impl From<&Snapshot> for Saved {
    fn from(snapshot: &Snapshot) -> Self {
        Self {
            keys: snapshot.keys.clone(),
            prepared: snapshot.prepared.clone(),
            finished: history(&snapshot.floors, &snapshot.finished),
            acceptors: history(&snapshot.acceptor_floors, &snapshot.acceptors),
        }
    }
}

fn history<V: Copy>(floors: &[BranchId], of: &[(BranchId, V)]) -> History<V> {
    let mut history = History::default();
    for floor in floors {
        history.raise_floor(floor.clone());
    }
    for (branch, value) in of {
        history.add(branch, *value);
    }
    history
}

/// State that a crash loses.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Live {
    /// The row locks, of prepared and of waiting branches.
    pub locks: Locks,
    /// The range locks, of prepared and of waiting branches.
    pub ranges: Ranges,
    /// Branches that wait for a lock.
    pub waiting: BTreeMap<BranchId, Waiting>,
    /// Branches that ask their coordinator for the decision.
    pub inquiries: BTreeMap<BranchId, Inquiry>,
    /// Paxos, as acceptor: the members that have voted yes, for runs that still lack votes. A run
    /// is named by its first branch. No promise depends on this: losing it is the same as losing
    /// the messages.
    pub bundles: BTreeMap<BranchId, BTreeSet<Index>>,
}

/// How a branch in doubt tries to learn its outcome.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Inquiry {
    /// How many inquiries to the coordinator brought no decision.
    pub tries: u32,
    /// How many inquiries in a row got no answer.
    pub silent: u32,
    /// It was prepared before the last crash.
    pub is_recovering: bool,
    /// Three-phase: the leader that it follows.
    pub led_by: Option<Index>,
    /// Its own attempt to end the transaction.
    pub lead: Option<Lead>,
    /// Whether the timer `Lead` is running.
    pub is_timed: bool,
    /// After how many more firings of that timer the lead has waited for a whole period.
    pub firings: u8,
}

impl Inquiry {
    /// Three-phase: whether it leads the termination.
    pub(super) fn leads(&self) -> bool {
        matches!(self.lead, Some(Lead::ThreePhase(_))) && !self.is_recovering
    }

    /// Why only an operator can end the branch, as far as is known.
    pub fn stuck(&self, protocol: &Protocol) -> Option<String> {
        match &self.lead {
            Some(Lead::MemberPoll(member_poll)) => member_poll.stuck(protocol),
            _ => None,
        }
    }
}

/// How a branch tries to end the transaction without the coordinator.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lead {
    /// As a leader of Paxos commit.
    Paxos(Leader),
    /// By the termination of three-phase commit.
    ThreePhase(Termination),
    /// No process can lead any more. The other members are asked whether they know the outcome.
    MemberPoll(MemberPoll),
}

/// A branch that waits for locks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Waiting {
    /// The requests that wait for its vote.
    pub requests: Vec<RequestId>,
    /// Its operations.
    pub ops: Vec<KeyOp>,
    /// The row locks that it needs, in the order of the keys.
    pub wants: Vec<(String, Mode)>,
    /// How many of them it has. It waits in the queue of the next one.
    pub held: usize,
    /// Whether it waits in the queue of [`Ranges`] instead, and holds nothing yet.
    pub waits_for_range: bool,
    /// The commit protocol, if the branch can be decided without the coordinator.
    pub protocol: Option<Protocol>,
}

impl Waiting {
    pub(super) fn scans(&self) -> bool {
        self.ops.iter().any(|op| op.scan().is_some())
    }
}
