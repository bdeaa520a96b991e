//! What a node cannot know after a restore or another loss.

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use super::Outcome;

/// What a node cannot know, because a part of its data was lost or restored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct Loss {
    /// What the node refuses until an operator lets it resume: `transactions`, `locks`, `keys`;
    /// or `directory`, which is everything, if its data directory is a copy.
    pub on_hold: Vec<String>,
    /// The id of the backup that was restored last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<String>,
    /// From when on work may be lost, in milliseconds since 1970; absent if that is not known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from_ms: Option<u64>,
    /// Until when work may be lost; absent if that is not known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until_ms: Option<u64>,
    /// The parts that may lack something. Empty if nothing is lost.
    pub parts: Vec<LostPart>,
    /// The transactions that were unfinished at the loss, and wait for an operator: at most 1000.
    pub held: Vec<String>,
    /// The rows that the node took from outbox tables in the lost period, and that wait for an
    /// operator: at most 1000.
    pub rows: Vec<LostRow>,
    /// What resources show of transactions that the node's log lacks: at most 1000 branches of each
    /// kind for each resource, the prepared ones first. Those of `held` are among the prepared.
    pub branches: Vec<LostBranch>,
    /// Why these lists may be incomplete.
    pub incomplete: Vec<String>,
}

/// A part of a node's data that may lack something.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct LostPart {
    /// Its name, such as `locks`; or `directory` if the whole data directory is a copy.
    pub part: String,
    /// What follows from that, and what to do.
    pub meaning: String,
}

/// A row of an outbox table whose effect the node's log lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct LostRow {
    /// The resource whose table had it.
    pub resource: String,
    /// The gid that the row names; absent if the row is invalid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gid: Option<String>,
    /// The gid of the transaction that keeps its request.
    pub kept_as: String,
}

/// A branch of a transaction that the node's log lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct LostBranch {
    /// The resource that has it.
    pub resource: String,
    /// Its id there.
    pub id: String,
    /// Whether it has committed. Otherwise it is prepared, and an operator must end it.
    pub committed: bool,
    /// The gid of its transaction, where the log or a resource tells it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gid: Option<String>,
    /// For a prepared branch: another branch of its run that has committed, and where. Without one,
    /// the run may have committed all the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub committed_sibling: Option<String>,
}

/// Ends the prepared branches of a run whose decision the node's log may have lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct EndBranches {
    /// The id of any branch of the run.
    pub branch: String,
    /// How they must end: `committed` or `aborted`.
    pub outcome: Outcome,
    /// Why; for the node's own log.
    pub reason: String,
    /// Also if a resource does not answer, and also against evidence of a commit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub anyway: bool,
}

/// The result of [`EndBranches`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct EndedBranches {
    /// The branches that have ended as ordered, each as its id and its resource.
    pub ended: Vec<String>,
    /// What may still be prepared, or has ended otherwise, and why. Empty if all went well.
    pub left: Vec<String>,
}

/// The command to end the hold after a loss.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(default, deny_unknown_fields)]
pub struct EndHold {
    /// Why the command is given, with the checks that were made.
    pub reason: String,
    /// The data directory was moved: its original has not run since it was copied, and never will.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub moved: bool,
}
