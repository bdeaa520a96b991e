//! The rules of a branch that waits, has conditions, replies later, or is the point of no return.
//!
//! The machine has neither a clock nor an evaluator. When the turn of a branch with a condition or
//! a time comes, it asks its driver for a [`Verdict`], and records what follows from it.

use alloc::{boxed::Box, string::String, sync::Arc, vec::Vec};
use serde::{Deserialize, Serialize};

use crate::{
    plan::{Kind, Plan, Planned},
    transaction::Index,
    vote::{Proof, Refusal},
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
    /// The signal that ends a wait. Waits with the same signal must come one after the other.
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
    /// The signals of a wait that ends with the first of them; `signal` is then the first name. Its
    /// output is `{"signal": NAME, "data": DATA}`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub signals: Vec<String>,
    /// The driver ignores signals for which this expression is false. No state machine reads it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepts: Option<String>,
    /// Whether a wait drops the signals that the run does not use, and that have no undo.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub drops_unused: bool,
    /// The expression that gives the id of a wait's signal. The driver evaluates it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signal_id: Option<String>,
    /// The delivery that undoes a signal which the run does not use, as JSON for the driver.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signal_undo: Option<String>,
    /// For a step or reservation: whether a certain refusal skips it, instead of aborting the run.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub continues_on_refusal: bool,
    /// For a delivery: whether it is made after an abort and its undos, and not after a commit.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub on_abort: bool,
    /// The calls of the branch are made once for each item of a list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_each: Option<ForEach>,
}

/// The list of a branch with items. The branch has no poll, no order key and no later reply.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ForEach {
    /// The expression that gives the list. The driver evaluates it.
    pub list: String,
    /// How many items may be called at once; at least 1.
    pub at_once: u16,
}

impl ForEach {
    /// The items of `list`, so many at once.
    pub fn new(list: String, at_once: u16) -> Self {
        Self { list, at_once: at_once.max(1) }
    }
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
    /// Its `require` is false, or an expression or its time cannot be evaluated. The run aborts
    /// or pauses; if it can no longer abort, the branch is stuck.
    Refuse(Refusal),
    /// As `Go`, for a branch with [`Rules::for_each`].
    GoWithItems {
        /// The time now, in ms since 1970.
        now_ms: u64,
        /// As for `Go`.
        until_ms: Option<u64>,
        /// Each item as JSON; at most [`ITEMS_MAX`](crate::limits::ITEMS_MAX).
        items: Arc<[Proof]>,
    },
}

impl Rules {
    /// Whether the driver is asked for a [`Verdict`] when the branch's turn comes.
    pub fn is_checked(&self) -> bool {
        let has_condition = self.only_if.is_some() || self.require.is_some();
        self.wait || has_condition || self.time.is_some() || self.for_each.is_some()
    }

    /// The names of the signals that end a wait.
    pub fn signal_names(&self) -> &[String] {
        if self.signals.is_empty() { self.signal.as_slice() } else { &self.signals }
    }

    /// Whether they have a list, a fallback or several signals, which older programs would ignore.
    fn have_choices(&self) -> bool {
        let has_new_wait = !self.signals.is_empty() || self.accepts.is_some();
        has_new_wait || self.continues_on_refusal || self.on_abort || self.for_each.is_some()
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

    /// The signals, each with a wait that it ends.
    pub fn signals(&self) -> impl Iterator<Item = (Index, &str)> {
        let all = self.terms.rules.iter();
        all.flat_map(|(at, rules)| rules.signal_names().iter().map(|name| (*at, name.as_str())))
    }

    /// The same for a plan, whose waits may also share a signal.
    pub(crate) fn has_choices(&self) -> bool {
        let is_repeated = |(at, name)| self.signals().any(|other| other.0 != at && other.1 == name);
        self.terms.rules.iter().any(|(_, rules)| rules.have_choices())
            || self.signals().any(is_repeated)
    }
}
