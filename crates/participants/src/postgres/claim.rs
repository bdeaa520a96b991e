//! The claim on a database: a session of its own that holds an advisory lock for as long as the
//! node calls.

use handfast_core::id::Cluster;
use tokio::sync::Mutex;
use tokio_postgres::{Client, error::SqlState};

use super::{connect::Connection, errors::Fault, pool::Pool, session::STARTED};
use crate::{CLAIM_LASTS, Claim};

/// The claim of one resource. It takes no permit of the pool: a claim must not wait behind work.
pub(super) struct Claimer {
    /// What is claimed. The resource's name is part of it, since one node may use a database under
    /// two names.
    name: String,
    /// The connection that has the claim, and when its server was started.
    holder: Mutex<Option<(Connection, String)>>,
}

impl Claimer {
    /// Claims nothing yet.
    pub(super) fn new(cluster: &Cluster, resource: &str) -> Self {
        Self { name: format!("handfast {cluster} {resource}"), holder: Mutex::default() }
    }

    /// Claims the database, or renews the claim. Dropping the future gives the claim up.
    ///
    /// After a switch-over the old server may still run. The claim then follows the pool.
    pub(super) async fn claim(&self, pool: &Pool) -> Result<Claim, Fault> {
        let mut holder = self.holder.lock().await;
        if let Some((connection, server)) = holder.take()
            && connection.client.batch_execute("SELECT").await.is_ok()
        {
            let newest = pool.shared.newest_server.lock().clone();
            let has_moved = newest.is_some_and(|newest| newest != server);
            *holder = Some((connection, server));
            if !has_moved {
                return Ok(Claim::Ours);
            }
        }
        let connection = pool.connector.connect().await?;
        let started = format!("SELECT {STARTED}");
        let server: String = connection.client.query_one_scalar(&started, &[]).await?;
        if holder.as_ref().is_some_and(|(_, claimed)| *claimed == server) {
            // The address leads here, so it is the pool that must move.
            *pool.shared.newest_server.lock() = Some(server);
            return Ok(Claim::Ours);
        }
        *holder = None;
        expire(&connection).await?;
        const LOCK: &str = "SELECT pg_try_advisory_lock(hashtextextended($1, 0))";
        if connection.client.query_one_scalar(LOCK, &[&self.name]).await? {
            *holder = Some((connection, server));
            return Ok(Claim::Ours);
        }
        // The holder may go in between; then the next call gets the claim.
        let who = self.holder(&connection.client).await?;
        Ok(Claim::Others(who.unwrap_or_else(|| "a session that has just ended".into())))
    }

    /// The session that has the claim.
    pub(super) async fn holder(&self, client: &Client) -> Result<Option<String>, Fault> {
        const HOLDER: &str = "SELECT format('%s, connected since %s', \
             coalesce(host(client_addr), 'this machine'), \
             to_char(backend_start AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI:SS \"UTC\"')) \
             FROM pg_locks JOIN pg_stat_activity USING (pid) \
             WHERE locktype = 'advisory' AND granted AND objsubid = 1 \
             AND pg_locks.database = \
             (SELECT oid FROM pg_database WHERE datname = current_database()) \
             AND (classid::bigint << 32) | objid::bigint = hashtextextended($1, 0)";
        match client.query_opt(HOLDER, &[&self.name]).await? {
            Some(row) => Ok(row.try_get(0)?),
            None => Ok(None),
        }
    }

    /// Gives the claim up. Closing the connection does so too, but does not tell when.
    pub(super) async fn release(&self) {
        if let Some((connection, _)) = self.holder.lock().await.take() {
            drop(connection.client.batch_execute("SELECT pg_advisory_unlock_all()").await);
        }
    }
}

/// Has the server end the session when its node is silent: a machine that lost its power, or that
/// the network no longer reaches, closes no connection.
async fn expire(connection: &Connection) -> Result<(), Fault> {
    let (all, third) = (CLAIM_LASTS.as_millis(), CLAIM_LASTS.as_secs() / 3);
    let probes = format!(
        "SET tcp_keepalives_idle = {third}; SET tcp_keepalives_interval = {third}; \
         SET tcp_keepalives_count = 2; SET tcp_user_timeout = {all}"
    );
    connection.client.batch_execute(&probes).await?;
    let silence = format!("SET idle_session_timeout = {all}");
    match connection.client.batch_execute(&silence).await {
        // Before version 14 only the probes tell.
        Err(error) if error.code() == Some(&SqlState::UNDEFINED_OBJECT) => Ok(()),
        set => Ok(set?),
    }
}
