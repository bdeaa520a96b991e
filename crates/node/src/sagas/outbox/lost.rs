//! Rows that the node took in the lost period of its log, as their copies show them.
//!
//! Such a row may have had any part of its effect, under keys that are lost. So it is kept in a
//! paused transaction, until an operator retries or drops it. The gid of that transaction depends
//! only on the gid that a start or delivery names, so a repeat of it finds it, and is refused.

use std::{borrow::Cow, collections::HashSet};

use futures_util::future::try_join_all;
use handfast_core::{id::check_name, limits::NAME_BYTES_MAX};
use handfast_node_base::{
    platform::{refusal_after_restore::Hold, scope::Scope},
    problem::{Problem, codes},
};
use handfast_node_coordinator::start_deliveries::LOST_ROW;
use handfast_wire::{self as wire, outbox::Request};
use serde::{Deserialize, Serialize};

use super::{KeptBecause, RowKind, RowLane, RowOrigin, RowToStore, digest};
use crate::sagas::Definitions;

const GID_INFIX: &str = ":lost-";
const HASH_DIGITS: usize = 20;
/// Most rows in the report of a loss.
const LISTED_MAX: usize = 1_000;

/// The copy of a row. It is stored, as JSON.
#[derive(Serialize, Deserialize)]
pub(crate) struct CopiedRow<'a> {
    id: Cow<'a, str>,
    number: i64,
    written_at_ms: u64,
    /// The gid that it names, or else that of the transaction that keeps it.
    pub(crate) gid: Cow<'a, str>,
    /// `None` once it is erased.
    pub(crate) request: Option<Cow<'a, str>>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_no_utf8: bool,
}

impl RowToStore {
    pub(crate) fn id(&self) -> &str {
        &self.origin.id
    }

    pub(crate) fn copy(&self) -> CopiedRow<'_> {
        let is_named = check_name(self.about()).is_ok();
        CopiedRow {
            id: self.id().into(),
            number: self.number,
            written_at_ms: self.origin.written_at_ms,
            gid: if is_named { self.about().into() } else { self.kept_gid().into() },
            request: Some((&self.text).into()),
            is_no_utf8: matches!(self.because, KeptBecause::NoUtf8),
        }
    }
}

impl Definitions {
    /// Returns when the log has each of these rows, or a transaction that keeps it.
    pub(crate) async fn keep_lost_rows(
        &self,
        (resource, scope): (&str, &Option<Scope>),
        copies: Vec<CopiedRow<'static>>,
    ) -> Result<(), Problem> {
        let rows = copies.into_iter().map(|copy| self.row_if_lost((resource, scope), copy));
        let mut rows = Vec::from_iter(try_join_all(rows).await?.into_iter().flatten());
        // A row may have been copied twice, and several may name one gid.
        let mut gids = HashSet::new();
        rows.retain(|row| gids.insert(row.gid.clone()));
        let results = self.store_rows(rows.clone(), false).await;
        for row in rows.iter().filter(|row| row.is_signal_or_cancellation()) {
            self.note_waiting_row(row);
        }
        if results.len() < rows.len() {
            return Err(Problem::new(&codes::UNKNOWN, "a node of the cluster does not answer"));
        }
        results.into_iter().try_for_each(|(_, stored)| stored)
    }

    async fn row_if_lost(
        &self,
        (resource, scope): (&str, &Option<Scope>),
        copy: CopiedRow<'static>,
    ) -> Result<Option<RowToStore>, Problem> {
        let origin = RowOrigin {
            resource: resource.into(),
            id: copy.id.into_owned(),
            number: copy.number,
            written_at_ms: copy.written_at_ms,
            scope: scope.clone(),
            is_lost: true,
        };
        let row = self.read_row(origin, copy.request.as_deref().unwrap_or_default().as_bytes());
        let is_erased = copy.request.is_none();
        let makes_its_gid = is_erased
            || matches!(row.kind, RowKind::Start { .. } | RowKind::Delivery)
                && row.about() == copy.gid;
        if makes_its_gid && self.has_gid(&copy.gid).await? || self.has_gid(&row.kept_gid()).await? {
            return Ok(None);
        }
        let because = if copy.is_no_utf8 { KeptBecause::NoUtf8 } else { KeptBecause::Lost };
        let mut row = row.kept(because);
        row.lanes = vec![RowLane::Gid(copy.gid.to_string())];
        if makes_its_gid {
            row.gid = lost_gid(&copy.gid);
        }
        Ok((!makes_its_gid || !self.has_gid(&row.gid).await?).then_some(row))
    }

    /// Refuses to begin a gid that a lost row has named.
    pub(in crate::sagas) async fn refuse_if_lost(&self, gid: &str) -> Result<(), Problem> {
        if self.lost_at_ms().is_none() || check_name(gid).is_err() {
            return Ok(());
        }
        let kept = lost_gid(gid);
        if !self.has_gid(&kept).await? || self.has_gid(gid).await? {
            return Ok(());
        }
        let detail = format!(
            "`{gid}` came from an outbox table in the lost period of the node's log, and may have \
             run; `{kept}` keeps that request"
        );
        let cure = format!("An operator decides about it: see `handfast tx show {kept}`.");
        Err(Problem::new(&codes::RAN_BEFORE_LOSS, detail).cure(cure))
    }

    /// Lets the transaction `gid` carry out its lost row only after an operator's command.
    pub(super) async fn check_resumed(&self, gid: &str, text: &str) -> Result<(), Problem> {
        let detail = match Request::parse(text) {
            _ if text.is_empty() => {
                "the node took this row in the lost period of its log, and its request is erased: \
                 drop it"
            }
            _ if self.transactions.coordinator().api().was_resumed(gid).await? => return Ok(()),
            Ok(Request::Signal(_) | Request::Cancel(_)) => {
                "the node took this row in the lost period of its log: retry it before its run \
                 goes on, or drop it if the run has ended"
            }
            _ => {
                "the node took this row in the lost period of its log, so it may have run: drop it \
                 if its work is complete; or undo what is done, and retry it, which runs it anew"
            }
        };
        Err(Problem::new(&codes::RAN_BEFORE_LOSS, detail))
    }

    /// When the log of transactions had its last loss, unless that is past the retention.
    pub(crate) fn lost_at_ms(&self) -> Option<u64> {
        self.transactions.coordinator().loss().hold().and_then(Hold::lost_at_ms)
    }

    /// Adds the lost rows that wait for an operator.
    pub(crate) async fn add_lost_rows(&self, loss: &mut wire::Loss) -> Result<(), Problem> {
        let label = format!("{LOST_ROW}=true");
        let lines = self.open_with_labels(vec![label.clone()], LISTED_MAX + 1).await?;
        if lines.len() > LISTED_MAX {
            let list = format!("handfast tx ls --state open --label {label}");
            loss.incomplete.push(format!("more rows are lost: see `{list}`"));
        }
        loss.rows.extend(lines.into_iter().take(LISTED_MAX).rev().filter_map(|mut line| {
            let mut row = wire::LostRow::default();
            row.resource = line.labels.remove("outbox")?;
            row.gid = line.labels.remove("for");
            row.kept_as = line.gid;
            Some(row)
        }));
        Ok(())
    }
}

/// It begins like the row's gid, so that it stays within a token's prefix.
fn lost_gid(gid: &str) -> String {
    let room = NAME_BYTES_MAX - GID_INFIX.len() - HASH_DIGITS;
    let start = &gid[..gid.floor_char_boundary(room)];
    format!("{start}{GID_INFIX}{}", &digest(&[gid])[..HASH_DIGITS])
}

#[cfg(test)]
#[test]
fn copies_of_the_first_format_are_read() {
    let sample = r#"[{"id":"a","number":1,"written_at_ms":5,"gid":"o-1","request":"{}"},
        {"id":"b","number":2,"written_at_ms":6,"gid":"o-2","request":null,"is_no_utf8":true}]"#;
    let [kept, erased] = serde_json::from_str::<[CopiedRow<'_>; 2]>(sample).unwrap();
    assert_eq!((&*kept.gid, kept.request.as_deref(), kept.written_at_ms), ("o-1", Some("{}"), 5));
    assert_eq!((&*erased.id, erased.request, erased.is_no_utf8), ("b", None, true));
}
