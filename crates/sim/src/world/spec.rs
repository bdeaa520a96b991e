//! The transactions that callers ask for.

use handfast_core::{
    plan::{Ask, Call, Calls, Kind, Patience, Planned, Terms},
    protocol::Algorithm,
    transaction::{AckWhen, Index},
    work::{KeyOp, Work},
};
use serde::{Deserialize, Serialize};

use super::Place;

/// After this many tries a step is given up, or an undo is stuck.
pub(crate) const STEP_TRIES_MAX: u32 = 2;

/// A transaction that a caller asks for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TransactionSpec {
    /// The number of its coordinator.
    pub coordinator: u8,
    /// Its branches.
    pub branches: Vec<BranchSpec>,
    /// The timeout for votes, in ms.
    #[serde(default = "five_seconds")]
    pub timeout_ms: u64,
    /// When the caller is answered.
    #[serde(with = "AckWhenText")]
    pub ack: AckWhen,
    /// Whether the caller commits it after the votes.
    pub hold: bool,
    /// Whether its one branch can commit in one phase.
    pub one_phase: bool,
    /// The commit protocol; two-phase commit if absent.
    pub decide: Option<Algorithm>,
    /// Paxos commit: the acceptors besides the coordinator, which are shards.
    pub acceptors: Vec<Place>,
    /// How often callers begin it.
    pub begins: u8,
    /// How often callers want it aborted.
    pub aborts: u8,
    /// Whether it has a deadline.
    #[serde(default)]
    pub deadline: bool,
    /// Whether it is a two-phase message. Its caller commits locally, and then commits it. At the
    /// deadline, the caller's service is asked; the place of the first branch stands for it.
    #[serde(default)]
    pub asks: bool,
}

fn five_seconds() -> u64 {
    5_000
}

/// [`AckWhen`] in JSON.
#[derive(Serialize, Deserialize)]
#[serde(remote = "AckWhen")]
enum AckWhenText {
    Decided,
    Applied,
    PreparedApplied,
}

/// A branch that a caller asks for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BranchSpec {
    /// A shard or a database.
    pub at: Place,
    /// At a shard: what to add to which key.
    pub adds: Vec<(String, i64)>,
    /// At a database: anything but `prepare` means that it stands for a service.
    #[serde(default)]
    pub kind: Kind,
    /// All branches that come before it.
    #[serde(default)]
    pub after: Vec<Index>,
}

impl BranchSpec {
    /// Its operations at a shard.
    pub(crate) fn ops(&self) -> Vec<KeyOp> {
        let op = |(key, by): &(String, i64)| match by {
            0 => KeyOp::Get { key: key.clone() },
            _ => KeyOp::Add { key: key.clone(), by: *by, min: Some(0), max: None },
        };
        self.adds.iter().map(op).collect()
    }
}

impl std::fmt::Display for TransactionSpec {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "c{} begins", self.coordinator)?;
        for (branch, name) in self.branches.iter().zip('A'..) {
            write!(f, " {name}@{}", branch.at)?;
            match branch.kind {
                Kind::Prepare => {}
                Kind::Step => f.write_str(" step")?,
                Kind::Deliver => f.write_str(" deliver")?,
            }
            branch.adds.iter().try_for_each(|(key, by)| write!(f, " {key} {by:+}"))?;
        }
        let words = [
            (self.ack == AckWhen::Applied, " applied"),
            (self.hold, " hold"),
            (self.one_phase, " one-phase"),
        ];
        let words = words.iter().filter(|(is_so, _)| *is_so);
        words.map(|(_, word)| word).try_for_each(|word| f.write_str(word))?;
        self.decide.map_or(Ok(()), |algorithm| write!(f, " {algorithm:?}"))
    }
}

impl TransactionSpec {
    /// Whether it has a branch of this kind.
    pub(crate) fn has(&self, kind: Kind) -> bool {
        self.branches.iter().any(|branch| branch.kind == kind)
    }

    /// Whether acceptors decide it.
    pub(crate) fn has_acceptors(&self) -> bool {
        self.decide == Some(Algorithm::Paxos) && !self.acceptors.is_empty()
    }

    /// Where its branches and acceptors are.
    pub(crate) fn places(&self) -> impl Iterator<Item = &Place> {
        self.branches.iter().map(|branch| &branch.at).chain(&self.acceptors)
    }

    /// Whether nothing is recorded before its branches prepare.
    pub(crate) fn begins_unrecorded(&self) -> bool {
        self.terms().is_none() && !self.has_acceptors()
    }

    /// The terms of its plan, if it has one.
    pub(crate) fn terms(&self) -> Option<Terms> {
        let is_plain = |branch: &BranchSpec| branch.kind == Kind::Prepare;
        let deadline_ms = (self.deadline || self.asks).then_some(60_000);
        let (open, hold, timeout_ms) = (self.asks, self.hold, self.timeout_ms);
        let ask = self.asks.then(|| {
            let resource = self.branches[0].at.to_string();
            Ask { resource, call: Call::default() }.into()
        });
        let terms = Terms { open, hold, timeout_ms, deadline_ms, ask, ..Terms::default() };
        (deadline_ms.is_some() || !self.branches.iter().all(is_plain)).then_some(terms)
    }

    /// A branch as its coordinator gets it.
    pub(crate) fn planned(&self, branch: usize) -> Planned {
        let spec @ BranchSpec { kind, after, .. } = &self.branches[branch];
        let few =
            |patience| Patience { attempts: Some(STEP_TRIES_MAX), within_ms: None, ..patience };
        let undo = (*kind == Kind::Step).then(Call::default);
        Planned {
            kind: *kind,
            after: after.clone(),
            overtakes_commits: false,
            uses: Vec::new(),
            joined_by: None,
            // Only steps are tried before the decision.
            patience: if *kind == Kind::Step { few(Patience::STEP) } else { Patience::STEP },
            persistence: few(Patience::UNTIL_DONE),
            work: match kind {
                Kind::Prepare => Work::Keys(spec.ops()),
                _ => Work::Calls(Box::new(Calls { undo, ..Calls::default() })),
            },
        }
    }

    /// A transaction over these places. At shards, the first branch pays the others.
    pub fn over(places: &[Place]) -> Self {
        let adds = |at: &Place, by| match at {
            Place::Shard(_) => vec![("alice".to_owned(), by)],
            _ => Vec::new(),
        };
        let context = |(index, at): (usize, &Place)| {
            let by = if index == 0 { -30 * (places.len().max(2) as i64 - 1) } else { 30 };
            BranchSpec { at: *at, adds: adds(at, by), kind: Kind::Prepare, after: Vec::new() }
        };
        Self {
            coordinator: 0,
            branches: places.iter().enumerate().map(context).collect(),
            timeout_ms: five_seconds(),
            ack: AckWhen::Decided,
            hold: false,
            one_phase: false,
            decide: None,
            acceptors: Vec::new(),
            begins: 1,
            aborts: 0,
            deadline: false,
            asks: false,
        }
    }
}
