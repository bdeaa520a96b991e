//! What a participant can do, as far as a node must know it before it asks.

/// What a participant can do. It never changes while the participant is open.
///
/// More may be added, so begin with [`Capabilities::NONE`]:
///
/// ```
/// let mut capabilities = handfast_participants::Capabilities::NONE;
/// capabilities.keeps_claims = true;
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capabilities {
    /// It is a service: it is [called](crate::Participant::call), and prepares nothing.
    pub takes_calls: bool,
    /// Its [claim](crate::Participant::claim) keeps a copy of the node away.
    pub keeps_claims: bool,
    /// It runs SQL, so a [trial branch](crate::try_branch) can check it.
    pub runs_sql: bool,
    /// A text parameter takes the type that its place in the statement needs, without loss.
    pub converts_texts: bool,
    /// It may tell a [name](crate::InDoubt::peer) by which it takes part in commit protocols.
    pub may_have_peers: bool,
    /// An application can prepare a [session branch](crate::Participant::session) there.
    pub takes_sessions: bool,
    /// It runs [steps and deliveries](crate::Participant::run_step) that are statements.
    pub takes_sql_steps: bool,
    /// It has [readers](crate::Participant::reader).
    pub takes_snapshots: bool,
    /// Its readers can [share](crate::Reader::share) their snapshots.
    pub shares_snapshots: bool,
    /// Its own locks do not keep all that a branch has read true until the decision, so
    /// serializable transactions need a lock of the node for it.
    pub needs_resource_lock: bool,
}

impl Capabilities {
    /// It prepares, commits and aborts, and nothing more.
    pub const NONE: Self = Self {
        takes_calls: false,
        keeps_claims: false,
        runs_sql: false,
        converts_texts: false,
        may_have_peers: false,
        takes_sessions: false,
        takes_sql_steps: false,
        takes_snapshots: false,
        shares_snapshots: false,
        needs_resource_lock: false,
    };

    const CLAIMED: Self = Self { keeps_claims: true, ..Self::NONE };
    pub(crate) const HTTP: Self =
        Self { may_have_peers: true, takes_snapshots: true, ..Self::CLAIMED };
    pub(crate) const MYSQL: Self = Self {
        runs_sql: true,
        takes_sessions: true,
        takes_sql_steps: true,
        takes_snapshots: true,
        needs_resource_lock: true,
        ..Self::CLAIMED
    };
    pub(crate) const POSTGRES: Self =
        Self { converts_texts: true, shares_snapshots: true, ..Self::MYSQL };
    pub(crate) const SERVICE: Self = Self { takes_calls: true, ..Self::NONE };

    /// For a participant that states none. A wrapper around one of ours passes its kind on, and
    /// must be treated as what it wraps.
    pub(crate) fn implied_by(kind: &str) -> Self {
        match kind {
            "postgres" => Self::POSTGRES,
            "mysql" => Self::MYSQL,
            "http" => Self::HTTP,
            "service" => Self::SERVICE,
            "events" => Self::NONE,
            _ => Self::CLAIMED,
        }
    }
}
