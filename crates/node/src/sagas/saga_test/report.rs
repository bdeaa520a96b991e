//! What a run has done, and how it has ended.

use handfast_wire::AbortReason;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// What a run has done.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// Its calls, waits and signals, in their order.
    pub entries: Vec<ReportLine>,
    /// How it has ended.
    pub outcome: RunEnd,
    /// Why it has aborted, if it has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<AbortReason>,
    /// The branches that need an operator.
    pub stuck: Vec<StuckBranch>,
    /// The steps and items that are still done after an abort, besides the stuck ones.
    pub not_undone: Vec<String>,
    /// The steps and items that were to fail, but whose turn never came.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub not_reached: Vec<String>,
    /// What was made up, or not used.
    pub notes: Vec<String>,
}

/// How a run has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RunEnd {
    /// It has committed, and all its deliveries are made.
    Committed,
    /// It has aborted, and all its undos are made.
    Aborted,
    /// A branch needs an operator.
    Stuck,
    /// It waits for a signal without a timeout.
    #[default]
    Waiting,
}

impl RunEnd {
    /// Its name in a file of cases.
    pub fn name(self) -> &'static str {
        match self {
            Self::Committed => "committed",
            Self::Aborted => "aborted",
            Self::Stuck => "stuck",
            Self::Waiting => "waiting",
        }
    }
}

/// One thing that has happened.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ReportLine {
    /// The time since the run began.
    pub after_ms: u64,
    /// The kind of call, such as `do` or `undo`; or `wait`, `signal`, `skip` or `decide`.
    pub action: &'static str,
    /// The branch, with the place of its item: `stock.3`. Empty for the decision.
    pub branch: String,
    /// The method and path of a call, or its statements.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub call: Option<String>,
    /// Its body, or the parameters of its statements. The data of a signal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub body: Option<Value>,
    /// What came of it.
    pub result: String,
    /// How often the call was made; 0 for anything else.
    pub attempts: u32,
}

/// A branch that needs an operator.
#[derive(Clone, Debug, Serialize)]
pub struct StuckBranch {
    /// Its name.
    pub branch: String,
    /// Its last answer.
    pub why: String,
    /// Whether the definition accepts this: by `without_output: continue`, or because a service
    /// does not respond after the point of no return.
    pub is_accepted: bool,
}

impl Report {
    /// Whether it is stuck in a way that its definition does not accept, or has left an effect.
    pub fn has_flaw(&self) -> bool {
        !self.not_undone.is_empty() || self.stuck.iter().any(|stuck| !stuck.is_accepted)
    }

    /// The calls that were made.
    pub fn calls(&self) -> impl Iterator<Item = &ReportLine> {
        self.entries.iter().filter(|entry| entry.attempts > 0)
    }
}
