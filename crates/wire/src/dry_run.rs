//! The result of a dry run, as data and as sentences.

use std::fmt;

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use super::{Outcome, State};

/// What a command would do. Nothing has happened.
///
/// `records`, `effects` and `later` are sentences for people. `recorded` and `steps` contain the
/// same as data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct DryRun {
    /// What to consider first: the transaction would become mixed, which cannot be undone, or
    /// nothing would change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// What would be recorded, in order, as the timeline would show it.
    pub records: Vec<String>,
    /// What would be done at once, in order.
    pub effects: Vec<String>,
    /// What would be done later, as far as it can be known.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub later: Vec<String>,
    /// The state of the transaction after the command.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<State>,
    /// The same as `records`, as data.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recorded: Vec<DryRecord>,
    /// The same as `effects` and `later`, as data.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<DryStep>,
}

impl DryRun {
    /// Creates the sentences from the data.
    pub fn new(
        warning: Option<String>,
        state: Option<State>,
        recorded: Vec<DryRecord>,
        steps: Vec<DryStep>,
    ) -> Self {
        let sentences = |is_now: bool| {
            let steps = steps.iter().filter(move |step| (step.when == DryWhen::Now) == is_now);
            steps.map(ToString::to_string).collect()
        };
        Self {
            warning,
            records: recorded.iter().map(ToString::to_string).collect(),
            effects: sentences(true),
            later: sentences(false),
            state,
            recorded,
            steps,
        }
    }
}

/// One record that a command would write, as the timeline would show it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct DryRecord {
    /// What would be recorded, such as `declared done`.
    pub what: String,
    /// The branch, if the record concerns one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub branch: Option<String>,
    /// Details; may be empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub detail: String,
}

/// For example `pay declared done: seen (by ann)`.
impl fmt::Display for DryRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.branch.iter().try_for_each(|branch| write!(f, "{branch} "))?;
        f.write_str(&self.what)?;
        if self.detail.is_empty() { Ok(()) } else { write!(f, ": {}", self.detail) }
    }
}

/// When a step would be done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum DryWhen {
    /// At once.
    #[default]
    Now,
    /// When its resource, which is down, answers again.
    Reachable,
    /// After the steps before it.
    Later,
}

/// One action that would follow from a command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct DryStep {
    /// The action:
    ///
    /// * a call of a branch: `prepare`, `commit`, `abort`, `do`, `undo`, `try`, `confirm`, `cancel`
    ///   or `deliver`
    /// * `rerun`: the work that a database has lost is done again
    /// * `ask`: a service is asked whether its local transaction has committed
    /// * `decide`: commit or abort is decided
    /// * `keep`: the branch stays as it is
    /// * `release`: the next delivery of another transaction leaves
    /// * `inform`: shards that decide together are asked or informed
    pub action: String,
    /// When it would be done.
    #[serde(default)]
    pub when: DryWhen,
    /// The decision that it depends on. With another decision it would not be done.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub only_if: Option<Outcome>,
    /// The branch, if the action concerns one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub branch: Option<String>,
    /// The resource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resource: Option<String>,
    /// The call, such as `DELETE /payments/7`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub call: Option<String>,
    /// The other transaction, for `release`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gid: Option<String>,
    /// Why the call cannot be made. The branch ends without it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fault: Option<String>,
    /// Details, for people.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub detail: String,
}

/// For example `undo pay at bank: DELETE /payments/7`.
impl fmt::Display for DryStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { action, detail, .. } = self;
        let named = |name: &Option<String>| name.clone().unwrap_or_default();
        let (branch, resource) = (named(&self.branch), named(&self.resource));
        match self.only_if {
            Some(Outcome::Committed) => f.write_str("if that is to commit: ")?,
            Some(Outcome::Aborted) => f.write_str("if that is to abort: ")?,
            Some(Outcome::Unknown) | None => {}
        }
        match action.as_str() {
            "decide" | "inform" => f.write_str(detail)?,
            "keep" => write!(f, "{branch} at {resource} {detail}")?,
            "rerun" => write!(f, "run {branch} at {resource} again as it was: {detail}")?,
            "ask" => write!(f, "ask {resource} whether its caller's local transaction committed")?,
            "release" => {
                let gid = named(&self.gid);
                write!(f, "what waits behind {branch} at {resource}: that of {gid} ({detail})")?;
            }
            _ => write!(f, "{action} {branch} at {resource}")?,
        }
        self.call.iter().try_for_each(|call| write!(f, ": {call}"))?;
        self.fault.iter().try_for_each(|fault| write!(f, " cannot be called: {fault}"))?;
        match self.when {
            DryWhen::Reachable => write!(f, ", when {resource} answers again"),
            DryWhen::Now | DryWhen::Later => Ok(()),
        }
    }
}
