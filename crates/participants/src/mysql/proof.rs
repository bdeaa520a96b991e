//! What a missing mark proves.
//!
//! A mark that is there proves that its branch was committed, on whatever server. One that is
//! missing proves a rollback only if the data is no older than the branch. That is certain while
//! the server runs on that ran the branch. On another server it is not: a replica may be behind.
//! Nor after a restart, for an older copy of the data may have been put in its place. So a branch
//! that is held for its one-phase commit, whose session ends with the server, names a witness. A
//! prepared branch outlives restarts and needs none.
//!
//! As text: `my:<began>:<started>:<server>:<place>:<witness>:<table>`, where the witness may be
//! empty. Earlier versions wrote no table, or `my:<began>` alone.

use std::{sync::Arc, time::Instant};

use handfast_core::vote::Proof;
use parking_lot::Mutex;

use super::connect::Identity;
use crate::marks::{KEPT_HOURS, PROVES_HOURS, WITNESS_LASTS};

/// What the proof of a branch holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Origin {
    /// The server's time when it began, in seconds since 1970.
    pub(super) began_s: i64,
    /// The server that ran it; missing in proofs of earlier versions.
    pub(super) server: Option<Identity>,
    /// The mark that was committed before it began.
    pub(super) witness: Option<String>,
    /// The table with its mark; missing in proofs of earlier versions.
    pub(super) table: Option<String>,
}

/// What the marker table tells where a mark is missing.
#[derive(Clone, Copy)]
pub(super) struct Missing {
    /// The server's time, in seconds since 1970.
    pub(super) now_s: i64,
    /// Whether the branch's witness is there.
    pub(super) witness: bool,
    /// Since when the table has all marks of the cluster, in seconds since 1970.
    pub(super) born_s: Option<i64>,
}

impl Origin {
    pub(super) fn proof(&self) -> Proof {
        let mut text = format!("my:{}", self.began_s);
        if let Some(Identity { name, place, started_s }) = &self.server {
            let witness = self.witness.as_deref().unwrap_or_default();
            text += &format!(":{started_s}:{name}:{place}:{witness}");
            text.extend(self.table.iter().flat_map(|table| [":", table]));
        }
        Proof(text)
    }

    /// Reads a proof; `None` if it is none of this adapter.
    pub(super) fn parse(proof: &Proof) -> Option<Self> {
        let mut parts = proof.0.strip_prefix("my:")?.split(':');
        let began_s = parts.next()?.parse().ok()?;
        let Some(started_s) = parts.next() else {
            return Some(Self { began_s, server: None, witness: None, table: None });
        };
        let (started_s, name, place) = (started_s.parse().ok()?, parts.next()?, parts.next()?);
        let (witness, table) = (parts.next()?, parts.next());
        let plain = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
        let whole = parts.next().is_none() && witness.chars().all(plain);
        whole.then(|| Self {
            began_s,
            server: Some(Identity { name: name.into(), place: place.into(), started_s }),
            witness: (!witness.is_empty()).then(|| witness.into()),
            table: table.map(Into::into),
        })
    }

    /// Whether the branch's mark may have been removed for its age.
    pub(super) fn is_expired(&self, now_s: i64) -> bool {
        now_s.saturating_sub(self.began_s) / 3600 >= PROVES_HOURS
    }

    /// Whether the branch may have left its mark in another table than this one, which was born
    /// then.
    pub(super) fn may_be_outside(&self, table: &str, born_s: Option<i64>) -> bool {
        self.table.as_ref().is_some_and(|used| used != table)
            || born_s.is_none_or(|born_s| self.began_s < born_s)
    }
}

/// Why the mark of a branch with this proof, missing in this table on this server, does not show
/// that the branch was rolled back; `None` if it does.
pub(super) fn doubt(proof: &Proof, here: &Identity, table: &str, found: Missing) -> Option<String> {
    let Some(origin) = Origin::parse(proof) else {
        return Some(format!("its mark is not there, and no proof of ours: {:?}", proof.0));
    };
    if origin.is_expired(found.now_s) {
        let hours = found.now_s.saturating_sub(origin.began_s) / 3600;
        return Some(format!(
            "proof expired: its mark is not there, but it began {hours} h ago and marks are kept \
             for {KEPT_HOURS} h; look at its rows to see whether it was committed"
        ));
    }
    let is_witnessed = origin.witness.is_some() && found.witness;
    if !is_witnessed && origin.may_be_outside(table, found.born_s) {
        let other = origin.table.as_deref().filter(|used| *used != table);
        return Some(format!(
            "its mark is not there, but may be in {}, which was the marker table when the branch \
             ran: see the setting `marker_table`; look there, or at its rows",
            other.unwrap_or("another table")
        ));
    }
    let Some(server) = &origin.server else {
        return (here.started_s > origin.began_s).then(|| {
            "its mark is not there, but the server was restarted since, and may have lost it; \
             look at its rows to see whether it was committed"
                .into()
        });
    };
    if here.name.is_empty() {
        return Some("its mark is not there, and the server does not tell which one it is".into());
    }
    if server == here {
        return None;
    }
    if server.name != here.name {
        return Some(format!(
            "its mark is not there, but it ran on {server}, and this is {here}, which may be \
             behind or lack it; ask again at the server where it ran, or look at its rows"
        ));
    }
    match (&origin.witness, found.witness) {
        (Some(_), true) => None,
        (Some(_), false) => Some(format!(
            "its mark is not there, nor is one that was committed before it: the data of {here} is \
             older than the branch; look at its rows to see whether it was committed"
        )),
        (None, _) => Some(format!(
            "it is neither prepared nor committed, and {here} was restarted since it voted: it was \
             rolled back by hand, or the data is older than the branch; look at its rows"
        )),
    }
}

/// The mark that this process knows to have been committed last, when, and on which server: the
/// next held branch's witness.
#[derive(Default)]
pub(super) struct LastMark(Mutex<Option<(String, Instant, Arc<Identity>)>>);

impl LastMark {
    /// The mark, if it was committed on this server a short time ago.
    pub(super) fn get(&self, server: &Identity) -> Option<String> {
        let last = self.0.lock();
        let (mark, at, of) = last.as_ref()?;
        (at.elapsed() < WITNESS_LASTS && **of == *server).then(|| mark.clone())
    }

    /// Notes that a mark is committed.
    pub(super) fn set(&self, mark: &str, server: &Arc<Identity>) {
        *self.0.lock() = Some((mark.into(), Instant::now(), server.clone()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(name: &str, started_s: i64) -> Identity {
        Identity { name: name.into(), place: "db1/3306".into(), started_s }
    }

    fn origin(witness: Option<&str>) -> Origin {
        Origin {
            began_s: 1000,
            server: Some(server("1", 900)),
            witness: witness.map(Into::into),
            table: Some("marks".into()),
        }
    }

    #[test]
    fn proofs_are_read_as_written() {
        for one in [
            origin(Some("hf1_a_1_2_0w")),
            origin(None),
            Origin { table: None, ..origin(None) },
            Origin { began_s: 7, server: None, witness: None, table: None },
        ] {
            assert_eq!(Origin::parse(&one.proof()), Some(one));
        }
        let text = origin(Some("hf1_a_1_2_0")).proof().0;
        assert_eq!(text, "my:1000:900:1:db1/3306:hf1_a_1_2_0:marks");
        for text in ["", "my:", "my:x", "my:1:2", "my:1:2:a:b:c:d:e", "my:1:2:a:b:'", "pg:1"] {
            assert_eq!(Origin::parse(&Proof(text.into())), None, "{text}");
        }
    }

    #[test]
    fn a_missing_mark_proves_a_rollback_only_where_the_data_is_no_older() {
        let judged = |origin: &Origin, here: Identity, witness: bool| {
            let found = Missing { now_s: 2000, witness, born_s: Some(1000) };
            doubt(&origin.proof(), &here, "marks", found)
        };
        let (held, prepared) = (origin(Some("hf1_a_1_2_0")), origin(None));
        let old = Origin { server: None, ..prepared.clone() };
        // The very server, still running.
        assert_eq!(judged(&held, server("1", 900), false), None);
        assert_eq!(judged(&prepared, server("1", 900), false), None);
        assert_eq!(judged(&old, server("1", 900), false), None);
        // A server that tells nothing of itself.
        assert!(judged(&held, server("", 900), true).is_some());
        // Restarted.
        assert_eq!(judged(&held, server("1", 1500), true), None);
        for (origin, word) in [(&held, "older"), (&prepared, "by hand"), (&old, "restarted")] {
            let why = judged(origin, server("1", 1500), false);
            assert!(why.as_ref().is_some_and(|why| why.contains(word)), "{why:?}");
        }
        // Another server, which may have the witness and still be behind.
        let why = judged(&held, server("2", 900), true);
        assert!(why.as_ref().is_some_and(|why| why.contains("server 2")), "{why:?}");
        let here = &server("1", 900);
        let doubt = |origin: &Origin, found| doubt(&origin.proof(), here, "marks", found);
        let found = Missing { now_s: 2000, witness: false, born_s: Some(1000) };
        let late = Missing { now_s: 1000 + 22 * 3600, witness: true, ..found };
        assert!(doubt(&held, late).is_some_and(|why| why.contains("proof expired")));
        // Another marker table is used since, or one that tells nothing of its age.
        for born_s in [Some(1001), None] {
            let young = Missing { born_s, ..found };
            for origin in [&held, &prepared, &old] {
                let why = doubt(origin, young);
                assert!(why.is_some_and(|why| why.contains("`marker_table`")), "{origin:?}");
            }
            assert_eq!(doubt(&held, Missing { witness: true, ..young }), None);
        }
        // An older table is used again.
        let why = super::doubt(&prepared.proof(), here, "old", found);
        assert!(why.is_some_and(|why| why.contains("may be in marks")));
    }
}
