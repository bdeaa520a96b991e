//! The role of a server: whether it takes writes, and whether it has standbys.
//!
//! A switch-over often leaves the old primary running with `default_transaction_read_only = on`.
//! That is only a default, which our sessions override, so the server would not refuse their
//! writes. And `ALTER DATABASE` does not change sessions that are open. So the setting is read
//! again with a branch, in the same round trip, unless it was read less than [`FACTS_LAST`] ago.

use std::{
    sync::atomic::Ordering::Relaxed,
    time::{Duration, Instant},
};

use tokio_postgres::{Client, Statement};

use super::{errors::Fault, session::Session};

/// For how long what was read about a server is believed. A server that has ended closes the
/// connection, so this only delays the news of a switch-over or of a set clock.
pub(super) const FACTS_LAST: Duration = Duration::from_millis(100);
/// One branch asks so much earlier. Else all would ask that begin before its answer is there.
const ASK_AHEAD: Duration = Duration::from_millis(15);

/// The setting that makes a database read-only.
pub(super) const READ_ONLY: &str = "default_transaction_read_only";

/// The setting without the session's own override. Null resets it, for this transaction only.
const WITHOUT_OVERRIDE: &str =
    "CAST(set_config('default_transaction_read_only', NULL, true) AS bool)";
const SETTINGS: &str = "SELECT current_setting('synchronous_standby_names') <> '', \
                        current_setting('max_prepared_transactions') <> '0'";

/// An expression for whether the database is read-only for this session, or for a new one of the
/// user with this oid. `ALTER ROLE` and `ALTER DATABASE` count in the server's order of precedence.
pub(super) fn is_read_only(user: &str) -> String {
    format!(
        "{WITHOUT_OVERRIDE} OR coalesce((SELECT CAST(split_part(setting, '=', 2) AS bool) \
         FROM pg_db_role_setting, unnest(setconfig) AS setting \
         WHERE starts_with(setting, '{READ_ONLY}=') AND setrole IN (0, {user}) \
         AND setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database())) \
         ORDER BY setrole = 0, setdatabase = 0 LIMIT 1), false)"
    )
}

/// A quicker expression, which is true whenever [`is_read_only`] is.
pub(super) fn may_be_read_only(user: &str) -> String {
    format!(
        "{WITHOUT_OVERRIDE} OR EXISTS (SELECT FROM pg_db_role_setting WHERE setrole IN (0, {user}) \
         AND strpos(CAST(setconfig AS text), '{READ_ONLY}=') > 0)"
    )
}

/// The last answer of a server that takes writes.
pub(super) struct TookWrites {
    asked_at: Instant,
    is_asked_again: bool,
}

/// The role of a server at one moment.
#[derive(Clone, Copy)]
pub(super) struct Role {
    pub(super) is_read_only: bool,
    /// Whether its commits wait for standbys.
    pub(super) is_synchronous: bool,
    /// Without prepared transactions, one phase is the only way to commit, also with standbys.
    can_prepare: bool,
    /// When the question was sent. The answer may be long on its way.
    asked_at: Instant,
}

impl Role {
    /// Prepares the query for the role, and runs it once.
    pub(super) async fn prepare(client: &Client) -> Result<(Statement, Self), Fault> {
        let run = async |text: &str| {
            let query = client.prepare(text).await?;
            let role = Self::ask(client, &query).await?;
            Ok::<_, Fault>((query, role))
        };
        let is_read_only = is_read_only("(SELECT quote_ident(session_user)::regrole::oid)");
        match run(&format!("{SETTINGS}, {is_read_only}")).await {
            // The right to read the catalog was revoked.
            Err(Fault::Refused { .. }) => run(&format!("{SETTINGS}, {WITHOUT_OVERRIDE}")).await,
            prepared => prepared,
        }
    }

    async fn ask(client: &Client, query: &Statement) -> Result<Self, Fault> {
        let asked_at = Instant::now();
        let row = client.query_one(query, &[]).await?;
        let (is_synchronous, can_prepare) = (row.try_get(0)?, row.try_get(1)?);
        Ok(Self { is_synchronous, can_prepare, is_read_only: row.try_get(2)?, asked_at })
    }
}

impl Session {
    /// Asks for the server's role. Must be sent outside of a block. The future does not borrow the
    /// session, so that it can run together with a branch.
    pub(super) fn ask_role(&self) -> impl Future<Output = Result<Role, Fault>> + use<> {
        let (client, query) = (self.shared_client(), self.role_query.clone());
        async move { Role::ask(&client, &query).await }
    }

    /// Whether the caller must now ask. Not if the server was lately seen to take writes.
    pub(super) fn claim_role_question(&self) -> bool {
        let mut seen = self.shared.took_writes.lock();
        let Some(seen) = seen.as_mut().filter(|_| !self.is_read_only) else { return true };
        let age = seen.asked_at.elapsed();
        age >= FACTS_LAST
            || age + ASK_AHEAD >= FACTS_LAST && !std::mem::replace(&mut seen.is_asked_again, true)
    }

    /// Notes the role, and returns whether the server takes writes. If not, the session is not
    /// used again: a new connection may lead to the new primary.
    pub(super) fn note_role(&self, role: Role) -> bool {
        if role.is_synchronous && role.can_prepare {
            self.shared.needs_two_phases.store(true, Relaxed);
        }
        let takes_writes = !role.is_read_only && !self.is_read_only;
        if !takes_writes {
            self.retire();
        }
        if !self.has_moved() {
            let seen = TookWrites { asked_at: role.asked_at, is_asked_again: false };
            *self.shared.took_writes.lock() = takes_writes.then_some(seen);
        }
        takes_writes
    }

    /// Whether the server takes writes now.
    pub(super) async fn takes_writes(&self) -> Result<bool, Fault> {
        Ok(self.note_role(self.ask_role().await?))
    }

    /// As [`Session::takes_writes`], and also looks whether the server has standbys.
    pub(super) async fn refresh_role(&self) -> Result<bool, Fault> {
        const STREAMS: &str = "SELECT EXISTS (SELECT FROM pg_stat_replication)";
        let role = self.ask_role().await?;
        let streams = match self.client().query_one_scalar(STREAMS, &[]).await.map_err(Fault::from)
        {
            Err(Fault::Refused { .. }) => false,
            streams => streams?,
        };
        self.shared
            .needs_two_phases
            .store((role.is_synchronous || streams) && role.can_prepare, Relaxed);
        Ok(self.note_role(role))
    }
}
