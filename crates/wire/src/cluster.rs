//! Types for the state of a cluster.

use serde::{Deserialize, Serialize};

/// A cluster, as one of its nodes sees it. While the store is down, this is what the node saw last.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ClusterStatus {
    /// The name of the cluster; absent if the node has never reached its store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// The name of the node that answers.
    pub node: String,
    /// The role of the node that answers.
    pub role: NodeRole,
    /// The name of the node that does the work; absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// It rises with every take-over. Absent for a node on a data directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<u32>,
    /// The nodes that the store knows. Empty for a node on a data directory.
    pub nodes: Vec<ClusterNode>,
    /// The store. Absent for a node on a data directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store: Option<StoreHealth>,
    /// How many of the 256 blocks of transactions and keys no node holds. Absent unless the cluster
    /// is spread.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub free_blocks: Option<u32>,
}

/// What a node does in its cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum NodeRole {
    /// It does all the work that is not spread over the nodes.
    Owner,
    /// It forwards the owner's requests, and can take over.
    #[default]
    Standby,
    /// The store has not heard of it for some time.
    Dead,
}

impl NodeRole {
    /// The word in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Owner => "owner",
            Self::Standby => "standby",
            Self::Dead => "dead",
        }
    }
}

/// A node of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ClusterNode {
    /// Its `node_name`.
    pub name: String,
    /// The address at which other nodes reach it.
    pub address: String,
    /// The version of its program.
    pub version: String,
    /// What it does.
    pub role: NodeRole,
    /// The newest format of the store that it reads.
    pub format_max: u32,
    /// How long the store has not heard of it.
    pub silent_ms: u64,
    /// Its part of the transactions and keys, if the cluster is spread.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub share: Option<NodeShare>,
}

/// The transactions and idempotency keys that one node of a spread cluster runs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct NodeShare {
    /// From 1 to 64.
    pub number: u8,
    /// The epoch in the ids of the branches that it begins.
    pub epoch: u32,
    /// How many of the 256 blocks it holds.
    pub blocks: u32,
    /// Whether its node is stopping, and gives all blocks away.
    pub is_leaving: bool,
}

/// The store of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct StoreHealth {
    /// Whether it has answered just now.
    pub is_up: bool,
    /// Why it has not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The server that answered last; absent if none ever has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primary: Option<StorePrimary>,
}

/// The primary server of a store.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct StorePrimary {
    /// Its host and port.
    pub address: String,
    /// The version of PostgreSQL.
    pub version: String,
    /// Whether it refuses to write.
    pub is_read_only: bool,
    /// How long it took to answer.
    pub latency_ms: f64,
    /// How many servers replicate it.
    pub standbys: u32,
    /// How many of them confirm each commit; absent if the role of the store may not see that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub synchronous_standbys: Option<u32>,
    /// The setting of PostgreSQL. If it is empty, commits wait for no other server.
    pub synchronous_standby_names: String,
    /// The format of the stored data.
    pub format: u32,
    /// The newest format that all living nodes read.
    pub format_readable: u32,
}
