//! The audit trail for a part of a node that takes commands. A share writes it through the owner.

use handfast_node_base::{
    platform::cluster::node_calls::{Call, Members, To},
    problem::Problem,
};
use handfast_wire::AuditEntry;
use serde::{Deserialize, Serialize};

use super::{Audit, Ending};

/// Where commands are listed. Cheap to clone.
#[derive(Clone)]
pub enum Trail {
    /// In this node's own storage.
    Here(Audit),
    /// At the owner of a spread cluster.
    AtOwner(Members),
}

/// Writes to the trail, and returns the id of the entry.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum WriteAudit {
    Given(Box<AuditEntry>),
    Ended(u64, Ending),
}

impl Call for WriteAudit {
    const NAME: &'static str = "write-audit";
    const MAY_REPEAT: bool = false;
    type Response = u64;
}

impl Trail {
    /// As [`Audit::append`].
    ///
    /// # Errors
    /// The command must not count on its entry, which may be there all the same.
    pub async fn append(&self, entry: AuditEntry) -> Result<u64, Problem> {
        self.write(WriteAudit::Given(entry.into())).await
    }

    /// As [`Audit::finish`].
    ///
    /// # Errors
    /// The entry may stay without its result.
    pub async fn finish(&self, id: u64, ending: Ending) -> Result<(), Problem> {
        self.write(WriteAudit::Ended(id, ending)).await.map(drop)
    }

    async fn write(&self, write: WriteAudit) -> Result<u64, Problem> {
        match self {
            Self::Here(audit) => write.to(audit).await,
            Self::AtOwner(members) => members.call(To::Owner, write).await,
        }
    }
}

impl WriteAudit {
    pub(crate) async fn to(self, audit: &Audit) -> Result<u64, Problem> {
        match self {
            Self::Given(entry) => audit.append(*entry).await,
            Self::Ended(id, ending) => audit.finish(id, &ending).await.map(|()| id),
        }
    }
}
