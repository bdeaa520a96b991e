//! Isolation across resources, and cuts that applications read themselves.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

/// How a transaction is isolated from others, across all its resources.
///
/// * `snapshot`: it only reads. It sees every other transaction wholly or not at all, and all that
///   were answered before. It takes no locks, and is not recorded.
/// * `serializable`: the transactions that ask for this have the effect of running one by one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum TransactionIsolation {
    /// It only reads, and sees one consistent cut.
    Snapshot,
    /// The transactions that ask for this have the effect of running one by one.
    Serializable,
}

/// A request for a consistent cut, which the application reads in its own connections.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct TakeCut {
    /// 1 to 64 resources: PostgreSQL databases, and `events`.
    pub resources: Vec<String>,
    /// How long connections can join the cut. Default 60000, at most 3600000. One that has joined
    /// keeps its snapshot until its own transaction ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_ms: Option<u64>,
    /// The time in which the cut must be taken. The default is that of transactions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
}

/// A consistent cut of several resources.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct Cut {
    /// The name by which it is released.
    pub id: String,
    /// When the node releases it, in milliseconds since 1970. A restart releases it, too.
    pub expires_at_ms: u64,
    /// How to read it at each resource.
    pub resources: BTreeMap<String, CutResource>,
}

/// How to read a cut at one resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct CutResource {
    /// At a database: the name of the snapshot, as `pg_dump --snapshot` takes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<String>,
    /// At a database: the statements that begin a transaction in the snapshot.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub begin: Vec<String>,
    /// At the event store: the position of the last event in the cut; 0 if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<u64>,
}
