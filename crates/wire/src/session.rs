//! Branches that the application works on and prepares in its own database connection.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

/// A branch of an open transaction that the application prepares in its own connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct SessionBranch {
    /// The name of the branch, unique in the transaction.
    pub name: String,
    /// The name of the configured database.
    pub resource: String,
    /// Always `session`.
    pub kind: SessionKind,
}

impl SessionBranch {
    /// A session branch at a database.
    pub fn new(name: &str, resource: &str) -> Self {
        Self { name: name.into(), resource: resource.into(), kind: SessionKind::Session }
    }
}

/// The `kind` of a session branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum SessionKind {
    /// The application prepares the branch.
    Session,
}

/// The statements that the application sends for a session branch: each by itself, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct Session {
    /// The id under which the branch is prepared.
    pub id: String,
    /// The database's dialect: `postgres` or `mysql`.
    pub database: String,
    /// Sent before the work.
    pub begin: Vec<String>,
    /// Sent after the work, and before `:commit`.
    pub prepare: Vec<String>,
    /// Sent instead of `prepare`, to give up.
    pub rollback: Vec<String>,
    /// Whether the connection must be closed after `prepare`, and before `:commit`. It must not
    /// return to a pool, unless `reset` allows it.
    pub close: bool,
    /// If there are any, they can be sent after a successful `prepare` instead of closing. If they
    /// succeed too, the connection may return to its pool.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reset: Vec<String>,
    /// If there are any, the application can keep the connection after `prepare`, name the branch
    /// in `own_commits` of its `:commit`, and send these when that has succeeded. If they succeed
    /// too, the connection may return to its pool.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub commit: Vec<String>,
}

/// Asks for a lease.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct TakeSessionLease {
    /// The databases at which its transactions may have sessions: at most 26. An empty list means
    /// all databases in the token's scope if one of them has `may_decide` or `session_leases`, and
    /// otherwise none.
    pub resources: Vec<String>,
    /// A further MariaDB or MySQL database, whose template gets `decide_alone` if it has no
    /// `decide`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local: Option<String>,
    /// The deadline of each of its transactions: 4,000 to 3,600,000. Default 60,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline_ms: Option<u64>,
}

/// Names under which an application begins transactions with sessions, without a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct SessionLease {
    /// The gid of a transaction is this, followed by its number.
    pub gid_prefix: String,
    /// The lowest number. Each number may be used once.
    pub first_number: u16,
    /// The highest number.
    pub last_number: u16,
    /// For how long, from now on, transactions may begin.
    pub usable_ms: u64,
    /// The deadline of each transaction, from its begin.
    pub deadline_ms: u64,
    /// Shows later requests to be those of the lease's holder.
    pub secret: String,
    /// By resource. A resource that is missing takes sessions only in open transactions.
    pub sessions: BTreeMap<String, SessionTemplate>,
    /// The resources that are missing for a passing cause, such as an outage. A later lease may
    /// have them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unavailable: Vec<String>,
}

/// The statements of the sessions at one resource of a lease.
///
/// Replace `{{number}}` with the transaction's number, `{{first}}` with the `letter` of its first
/// session, `{{index}}` with the count of its earlier sessions, and `{{deadline}}` with its
/// deadline, in ms after the lease arrived.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct SessionTemplate {
    /// Stands for the resource in the statements.
    pub letter: String,
    /// The id and the statements.
    pub session: Session,
    /// If there are any, the resource has `may_decide`. A transaction's first session sends them
    /// instead of `prepare` and `commit`, when the second, if any, has prepared. They commit the
    /// transaction. Replace `{{second}}` with the `letter` of the second session, or with nothing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub decide: Vec<String>,
    /// For the request's `local` database: like `decide`, but only for a transaction that was not
    /// opened and has no other session.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub decide_alone: Vec<String>,
    /// A client may try these in place of `begin`. After MariaDB's error 1231 or 1243, nothing
    /// has begun, and it sends `begin`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub quick_begin: Vec<String>,
    /// Faster statements, for a client that sees each statement of the application.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unguarded: Option<UnguardedSession>,
}

/// The statements of a leased session, without the guard that makes an application's own `COMMIT`
/// fail.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct UnguardedSession {
    /// In place of the session's `begin`.
    pub begin: Vec<String>,
    /// Send these before the first savepoint, or statement that may end the transaction. From then
    /// on, the session's usual statements apply.
    pub guard: Vec<String>,
    /// In place of the session's `prepare`.
    pub prepare: Vec<String>,
    /// In place of the template's `decide`.
    pub decide: Vec<String>,
    /// The same, for a client that keeps prepared statements.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bound: Option<BoundSession>,
}

/// Unguarded statements with parameters. Send each list so that an error skips its rest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct BoundSession {
    /// In place of `begin`.
    pub begin: Vec<BoundStatement>,
    /// In place of `prepare`.
    pub prepare: Vec<BoundStatement>,
    /// In place of `decide`.
    pub decide: Vec<BoundStatement>,
}

/// A statement of a lease. Both fields can have placeholders.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct BoundStatement {
    /// Without placeholders, it also serves later leases.
    pub text: String,
    /// The values of `$1`, `$2` and so on.
    pub params: Vec<String>,
}

/// What an application has done under a leased gid, and the node does not know yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct LeasedWork {
    /// The lease's `secret`.
    pub secret: String,
    /// The value of `{{deadline}}`.
    pub deadline: u64,
    /// The sessions that have begun, in their order: at most 10.
    #[serde(default)]
    pub sessions: Vec<SessionBranch>,
    /// Whether `decide` may have reached the first session's database. The node then asks that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_decide_sent: bool,
}

/// The body of an `:open`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct OpenLeased {
    /// As for a joinable transaction: random, and of at least 16 characters.
    pub owner: String,
    /// What has been done so far.
    pub leased: LeasedWork,
}

/// The transactions that a database has decided, and whose callers were told so. If the database
/// loses one before the node has read its mark, only this shows the loss.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ReportDecided {
    /// The lease's `gid_prefix`.
    pub gid_prefix: String,
    /// The lease's `secret`.
    pub secret: String,
    /// Their numbers, by the resource that has decided them.
    pub decided: BTreeMap<String, Vec<u16>>,
}
