//! Checks the votes of many session branches in one query.
//!
//! It finds only the votes that are plainly yes. Any other branch is looked at by itself, which
//! also finds the cause.

use std::{collections::HashMap, mem};

use handfast_core::{id::BranchId, vote::Proof};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::{MAY_SET, checks::lock_key};
use crate::postgres::{Postgres, errors::Fault, marker::OF_SESSION, session::Session};

/// The branches that wait for the next query.
#[derive(Default)]
pub(in crate::postgres) struct VoteQueue {
    waiting: Mutex<Vec<(String, oneshot::Sender<Proof>)>>,
    /// Held by the caller that asks for all.
    asking: tokio::sync::Mutex<()>,
}

/// The roles under which the sessions of one resource were seen prepared.
#[derive(Default)]
pub(in crate::postgres) enum Preparers {
    #[default]
    None,
    /// One role, as a quoted name. A commit can take it without asking.
    One(String),
    Several,
}

impl Postgres {
    /// The proof of a branch that is prepared as it should be; `None` if that was not seen.
    pub(super) async fn find_yes_vote(&self, branch: &BranchId) -> Option<Proof> {
        let (answer, mut answered) = oneshot::channel();
        self.votes.waiting.lock().push((branch.to_string(), answer));
        let _asking = tokio::select! {
            biased;
            proof = &mut answered => return proof.ok(),
            asking = self.votes.asking.lock() => asking,
        };
        // Taken before anything can fail, so that the queue does not grow while the server is down.
        let waiting = mem::take(&mut *self.votes.waiting.lock());
        let names: Vec<&str> = waiting.iter().map(|(name, _)| name.as_str()).collect();
        let lease = self.pool.finish().await.ok()?;
        let mut proofs = lease.session.yes_votes(&names).await.ok()?;
        self.pool.give_back(lease, None);
        for (name, answer) in waiting {
            if let Some(proof) = proofs.remove(&name) {
                // Its transaction may have ended meanwhile.
                let _ = answer.send(proof);
            }
        }
        answered.await.ok()
    }
}

impl Session {
    async fn yes_votes(&self, names: &[&str]) -> Result<HashMap<String, Proof>, Fault> {
        let prepare = async || {
            let mark_lock = lock_key("gid", "transaction::text::bigint");
            let text = format!(
                "SELECT gid, date_part('epoch', prepared)::bigint::text, quote_ident(owner), \
                 pg_try_advisory_xact_lock_shared({mark_lock}), \
                 current_setting('synchronous_standby_names') <> '' \
                 FROM pg_prepared_xacts WHERE gid = ANY ($1) AND database = current_database() \
                 AND pg_has_role(session_user, owner, {MAY_SET})"
            );
            self.client().prepare(&text).await
        };
        let query = self.vote_query.get_or_try_init(prepare).await?;
        let (mut proofs, mut is_synchronous) = (HashMap::new(), false);
        for row in self.client().query(query, &[&names]).await? {
            let is_leased = BranchId::parse(row.try_get(0)?).is_some_and(|it| it.run.is_leased());
            let lacks_mark = row.try_get(3)? && !is_leased;
            if !lacks_mark && self.table.is_ok() {
                self.shared.preparers.lock().note(row.try_get(2)?);
                proofs.insert(row.try_get(0)?, self.session_proof(row.try_get(1)?));
                is_synchronous |= row.try_get::<_, bool>(4)?;
            }
        }
        // The application's own wait for a standby may be switched off, cut short or under way.
        if is_synchronous {
            self.confirm().await?;
        }
        Ok(proofs)
    }

    /// The proof of a session branch that was prepared in this second since 1970.
    pub(super) fn session_proof(&self, prepared_s: &str) -> Proof {
        Proof(format!("{OF_SESSION}{}", self.proof(prepared_s).0))
    }
}

impl Preparers {
    fn note(&mut self, role: &str) {
        match self {
            Self::None => *self = Self::One(role.into()),
            Self::One(only) if only != role => *self = Self::Several,
            Self::One(_) | Self::Several => {}
        }
    }

    pub(in crate::postgres) fn only(&self) -> Option<&str> {
        match self {
            Self::One(only) => Some(only),
            Self::None | Self::Several => None,
        }
    }
}
