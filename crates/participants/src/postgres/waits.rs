//! Which branch waits for which, as PostgreSQL tells it.
//!
//! A block bears its branch's name as `application_name`. `pg_blocking_pids` gives 0 for a prepared
//! transaction, so its lock must be found among all locks: by what is locked, and by
//! whether the two modes conflict.

use std::array;

use handfast_core::id::BranchId;
use tokio_postgres::SimpleQueryRow;

use super::{application::NAME_END, errors::Fault, marker::rows, session::Session};
use crate::{Party, Wait};

/// Each waiting session with each session before it.
pub(super) const SESSIONS: &str = "SELECT w.pid, w.name, b.pid, a.application_name FROM \
    (SELECT DISTINCT l.pid, s.application_name AS name \
       FROM pg_locks l LEFT JOIN pg_stat_activity s ON s.pid = l.pid WHERE NOT l.granted) w, \
    LATERAL (SELECT DISTINCT unnest(pg_blocking_pids(w.pid)) AS pid) b \
    LEFT JOIN pg_stat_activity a ON a.pid = b.pid";

/// Each lock that is waited for, with each prepared transaction that has one on the same thing. Its
/// locks have no session; its number is that of the transaction that it locks itself.
const PREPARED: &str = "SELECT w.pid, s.application_name, w.mode, h.mode, p.gid \
    FROM pg_locks w JOIN pg_locks h ON h.granted AND h.pid IS NULL \
     AND (h.locktype, h.database, h.relation, h.page, h.tuple, h.virtualxid, h.transactionid, \
          h.classid, h.objid, h.objsubid) IS NOT DISTINCT FROM \
         (w.locktype, w.database, w.relation, w.page, w.tuple, w.virtualxid, w.transactionid, \
          w.classid, w.objid, w.objsubid) \
    JOIN pg_locks x ON x.pid IS NULL AND x.locktype = 'transactionid' \
     AND x.virtualtransaction = h.virtualtransaction \
    JOIN pg_prepared_xacts p ON p.transaction = x.transactionid \
    LEFT JOIN pg_stat_activity s ON s.pid = w.pid WHERE NOT w.granted";

/// The modes of locks, from the weakest, each with those that exclude it: a bit for each mode, the
/// first the lowest. From the manual's table of conflicting lock modes.
const MODES: [(&str, u8); 8] = [
    ("AccessShareLock", 0b1000_0000),
    ("RowShareLock", 0b1100_0000),
    ("RowExclusiveLock", 0b1111_0000),
    ("ShareUpdateExclusiveLock", 0b1111_1000),
    ("ShareLock", 0b1110_1100),
    ("ShareRowExclusiveLock", 0b1111_1100),
    ("ExclusiveLock", 0b1111_1110),
    ("AccessExclusiveLock", 0b1111_1111),
];

impl Session {
    /// All waits for locks.
    pub(super) async fn waits(&self) -> Result<Vec<Wait>, Fault> {
        let mut waits = Vec::new();
        let mut is_prepared = false;
        for [waiter, name, holder, other] in self.texts(SESSIONS).await? {
            if holder == "0" {
                is_prepared = true;
            } else {
                let (waiter, holder) = (party(&waiter, &name), party(&holder, &other));
                waits.push(Wait { waiter, holder });
            }
        }
        if is_prepared {
            for [waiter, name, wanted, held, gid] in self.texts(PREPARED).await? {
                // Prepared transactions of others wait for nothing.
                let holder = BranchId::parse(&gid).filter(|_| conflict(&wanted, &held));
                let waiter = party(&waiter, &name);
                waits.extend(holder.map(|holder| Wait { waiter, holder: Party::Branch(holder) }));
            }
        }
        Ok(waits)
    }

    /// Rows of text: the simple protocol answers in one round trip.
    async fn texts<const N: usize>(&self, query: &str) -> Result<Vec<[String; N]>, Fault> {
        let answers = self.client().simple_query(query).await?;
        let text = |row: &SimpleQueryRow, at| row.get(at).unwrap_or_default().into();
        Ok(rows(&answers).map(|row| array::from_fn(|at| text(row, at))).collect())
    }
}

fn party(pid: &str, name: &str) -> Party {
    let session = || Party::Session(pid.parse().unwrap_or_default());
    let id = name.split_once(NAME_END).map_or(name, |(id, _)| id);
    BranchId::parse(id).map_or_else(session, Party::Branch)
}

/// Whether two locks on one thing exclude each other.
fn conflict(wanted: &str, held: &str) -> bool {
    let place = |mode| MODES.iter().position(|(known, _)| *known == mode);
    let (Some(wanted), Some(held)) = (place(wanted), place(held)) else { return false };
    MODES[wanted].1 >> held & 1 != 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modes_conflict_as_in_the_manual() {
        for ((mode, one), at) in MODES.iter().zip(0..) {
            let back = MODES.iter().zip(0..).map(|((_, other), bit)| (other >> at & 1) << bit);
            assert_eq!(back.sum::<u8>(), *one, "{mode}");
        }
        assert!(conflict("ShareLock", "ExclusiveLock"));
        assert!(!conflict("ShareLock", "ShareLock"));
        assert!(!conflict("RowExclusiveLock", "RowExclusiveLock"));
        assert!(!conflict("SIReadLock", "ExclusiveLock"));
    }
}
