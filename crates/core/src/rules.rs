//! The rules of a branch that waits, has conditions, replies later, or is the point of no return.
//!
//! The machine has neither a clock nor an evaluator. When the turn of a branch with a condition or
//! a time comes, it asks its driver for a [`Verdict`], and records what follows from it.

use alloc::{boxed::Box, string::String};
use serde::{Deserialize, Serialize};

use crate::{
    plan::{Kind, Plan, Planned},
    transaction::Index,
    vote::Refusal,
    work::Work,
};

/// What a branch has besides its [`Planned`] work. The outputs that its expressions and its time
/// use must be among [`Planned::uses`]. A [session](Work::session) has no rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Rules {
    /// The branch is skipped unless this expression is true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub only_if: Option<String>,
    /// The transaction aborts unless this holds. Not for a delivery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub require: Option<Require>,
    /// Whether the branch is a [wait](Planned::wait): a step that calls nothing.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub wait: bool,
    /// The signal that ends a wait. No other wait of the plan has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signal: Option<String>,
    /// When a wait ends or, if it has a signal, times out. When a delivery is due.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<Time>,
    /// Whether the run continues if the signal does not come in time. Otherwise it aborts.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub continues: bool,
    /// For a step: its service may accept a do or an undo, and reply within this time, in ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reply_within_ms: Option<u64>,
    /// Whether this step is the point of no return. Every other step must come before or after it.
    /// The plan has no second one and no branch that prepares, and is neither open nor held. This
    /// step and those after it are retried with [`Planned::persistence`].
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub no_return: bool,
}

/// A condition without which the transaction aborts.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Require {
    /// The expression.
    pub that: String,
    /// What the abort says.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// A time of a branch.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Time {
    /// This many ms after its turn has come.
    AfterMs(u64),
    /// A time in RFC 3339, or a template that gives one. The driver reads it.
    Until(String),
}

/// What the driver found when it checked the [`Rules`] of a branch.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Verdict {
    /// Its conditions hold.
    Go {
        /// The time now, in ms since 1970.
        now_ms: u64,
        /// What its [`Time::Until`] gives, in ms since 1970. `None` if it has none, or if its
        /// signal came before that time, which only the driver can know.
        until_ms: Option<u64>,
    },
    /// Its `only_if` is false.
    Skip,
    /// Its `require` is false, or an expression or its time cannot be evaluated. The run aborts;
    /// if it no longer can, the branch is stuck.
    Refuse(Refusal),
}

impl Rules {
    /// Whether the driver is asked for a [`Verdict`] when the branch's turn comes.
    pub fn is_checked(&self) -> bool {
        self.wait || self.only_if.is_some() || self.require.is_some() || self.time.is_some()
    }
}

impl Planned {
    /// A wait: a step without calls, whose resource is `""`. Its [`Rules::wait`] must be set.
    pub fn wait() -> Self {
        Self { kind: Kind::Step, ..Work::Calls(Box::default()).into() }
    }
}

impl Plan {
    /// Whether any branch has rules.
    pub fn has_rules(&self) -> bool {
        !self.terms.rules.is_empty()
    }

    /// The rules of a branch, if it has any.
    pub fn rules(&self, branch: Index) -> Option<&Rules> {
        self.terms.rules.iter().find(|(at, _)| *at == branch).map(|(_, rules)| rules)
    }

    /// Whether a branch is a wait.
    pub fn is_wait(&self, branch: Index) -> bool {
        self.rules(branch).is_some_and(|rules| rules.wait)
    }

    /// The time in which a step's service must reply, in ms, if it may reply later.
    pub fn reply_within_ms(&self, branch: Index) -> Option<u64> {
        self.rules(branch)?.reply_within_ms
    }

    /// The step that is the point of no return.
    pub fn no_return(&self) -> Option<Index> {
        self.terms.rules.iter().find(|(_, rules)| rules.no_return).map(|(at, _)| *at)
    }

    /// The signals, each with the wait that it ends.
    pub fn signals(&self) -> impl Iterator<Item = (Index, &str)> {
        self.terms.rules.iter().filter_map(|(at, rules)| Some((*at, rules.signal.as_deref()?)))
    }
}
