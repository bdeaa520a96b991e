//! The claim of a database for the only node of its cluster: a name lock on a connection of its
//! own, which takes no place from work.
//!
//! The server itself ends the claim of a node that is silent for [`CLAIM_LASTS`]: it closes the
//! connection, and the lock goes with it.

use handfast_core::id::{BranchId, Cluster};
use mysql_async::{Conn, Error, prelude::Queryable};
use sha2::{Digest, Sha256};
use tokio::sync::Mutex;

use super::{
    connect::Connected,
    errors,
    sessions::{Session, Sessions, Stopped},
    xa,
};
use crate::{CLAIM_LASTS, Claim};

/// How long a session that was cut may take to give up its claim, in seconds.
const ENDING_S: u32 = 1;

/// The claim of one resource.
pub(super) struct Claimer {
    /// The name of the lock.
    lock: String,
    conn: Mutex<Option<Connected>>,
}

impl Claimer {
    /// Claims nothing yet.
    pub(super) fn new(cluster: &Cluster, database: &str, resource: &str) -> Self {
        Self { lock: lock_name(cluster, database, resource), conn: Mutex::default() }
    }

    /// Takes or renews the claim. After a switch-over the old server may still run. The claim then
    /// follows the other sessions.
    pub(super) async fn claim(&self, sessions: &Sessions) -> Result<Claim, String> {
        let mut kept = self.conn.lock().await;
        // Out of its place while it is used: a claim that is given up in the middle closes it.
        let mut renewed = None;
        if let Some(mut old) = kept.take()
            && let Ok(claim) = self.ask(&mut old.conn).await
        {
            let server = old.identity.clone();
            *kept = Some(old);
            if sessions.newest_server.lock().as_ref().is_none_or(|newest| *newest == server) {
                return Ok(claim);
            }
            renewed = Some((claim, server));
        }
        let mut new = sessions.address.connected().await.map_err(|why| why.message)?;
        if let Some((claim, server)) = renewed.filter(|(_, server)| *server == new.identity) {
            // The address leads here, so it is the other sessions that must move.
            *sessions.newest_server.lock() = Some(server);
            return Ok(claim);
        }
        let silence = format!("SET SESSION wait_timeout = {}", CLAIM_LASTS.as_secs());
        let claim = async {
            new.conn.query_drop(silence).await?;
            self.ask(&mut new.conn).await
        };
        let claim = claim.await.map_err(|error| errors::in_words(&error))?;
        *kept = Some(new);
        Ok(claim)
    }

    /// The session that has the claim.
    pub(super) async fn holder(&self, session: &mut Session) -> Result<Option<String>, Stopped> {
        let sets = session.batch(&format!("SELECT IS_USED_LOCK('{}')", self.lock)).await?;
        Ok(xa::cell::<u64>(&sets, 0).map(|number| format!("session {number}")))
    }

    /// Gives the claim up. Closing the connection does so too, but does not tell when.
    pub(super) async fn release(&self) {
        if let Some(mut kept) = self.conn.lock().await.take() {
            drop(kept.conn.query_drop(format!("DO RELEASE_LOCK('{}')", self.lock)).await);
            drop(kept.conn.disconnect().await);
        }
    }

    async fn ask(&self, conn: &mut Conn) -> Result<Claim, Error> {
        let lock = &self.lock;
        let take = format!("GET_LOCK('{lock}', {ENDING_S})");
        let take = format!("SELECT IF(IS_USED_LOCK('{lock}') <=> CONNECTION_ID(), 1, {take})");
        if conn.query_first(take).await? == Some(Some(1)) {
            return Ok(Claim::Ours);
        }
        let owner = format!(
            "SELECT CONCAT('session ', id, ' of user ', user, ' from ', host) \
             FROM information_schema.processlist WHERE id = IS_USED_LOCK('{lock}')"
        );
        let owner: Option<String> = conn.query_first(owner).await?;
        Ok(Claim::Others(owner.unwrap_or_else(|| "a session that this user may not see".into())))
    }
}

/// The name of the lock. Names hold for the whole server, and a node may use several of its
/// databases, or one under two names, each with a claim of its own. They have at most 64
/// characters, hence the hash.
fn lock_name(cluster: &Cluster, database: &str, resource: &str) -> String {
    // The name of a resource holds no `/`.
    let digest = Sha256::digest(format!("{resource}/{database}"));
    let hash = digest.iter().take(8).fold(0, |hash, byte| hash << 8 | u64::from(*byte));
    // No branch has this name: theirs go on with numbers.
    format!("{}{cluster}_node_{hash:016x}", BranchId::PREFIX)
}
