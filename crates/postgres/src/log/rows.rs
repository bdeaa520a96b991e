//! The statements that several readers share, and what their rows mean.

use std::{collections::BTreeSet, path::PathBuf};

use handfast_core::id::Cluster;
use handfast_log::{
    Entry, LogError,
    log::FirstPages,
    sqlite::AcceptedLoss,
    transfer::{AgeNote, LogHead},
};
use handfast_storage::{LogName, Part};
use tokio_postgres::Row;

use super::{
    bundles::{self, RecordRow},
    packs::{self, Unpacked},
};

pub(super) const HEAD: &str = "SELECT m.cluster, p.log_id, p.secret, b.position, b.open_ms, \
    p.loss_epoch, p.loss_position, p.is_importing FROM {s}.meta m, {s}.partition p, \
    (SELECT * FROM {s}.batch WHERE partition = $1 ORDER BY number DESC LIMIT 1) b WHERE p.id = $1";
pub(super) const AGES: &str =
    "SELECT open_ms, position FROM {s}.age WHERE partition = $1 ORDER BY open_ms";
pub(super) const HELD: &str = "SELECT name FROM {s}.held WHERE kind = $1";
pub(super) const PAGES: &str = "SELECT * FROM {s}.pages($1, $2, $3, $4)";

pub(super) fn number(row: &Row, column: usize) -> u64 {
    row.get::<_, i64>(column).cast_unsigned()
}

/// Reads a row of [`AGES`].
pub(super) fn age(row: &Row) -> AgeNote {
    AgeNote { open_ms: number(row, 0), position: number(row, 1) }
}

/// The records of a row, in order. `None` if it is damaged.
fn decode(row: RecordRow<'_>, last_version: u64) -> Option<Vec<Entry>> {
    let mut entries = Vec::new();
    for RecordRow { position: last_position, at_ms, body } in bundles::split(row)? {
        let Unpacked { records, positions } = packs::unpack(body)?;
        let before = last_position.checked_sub(records.len() as u64)?;
        for (index, body) in records.into_iter().enumerate() {
            let position = positions.get(index).copied().unwrap_or(before + index as u64 + 1);
            entries.push(Entry { position, version: 0, at_ms, body });
        }
    }
    let before = last_version.checked_sub(entries.len() as u64)?;
    entries.iter_mut().zip(before + 1..).for_each(|(entry, version)| entry.version = version);
    Some(entries)
}

/// Reads the rows of one log, which its errors name.
#[derive(Clone)]
pub(super) struct Rows(PathBuf);

impl Rows {
    pub(super) fn new(location: &str, name: LogName) -> Self {
        Self(format!("the log of {} in {location}", Part::Log(name)).into())
    }

    pub(super) fn damaged(&self, cause: String) -> LogError {
        LogError::Unusable {
            location: self.0.display().to_string(),
            cause,
            cure: "Look for faults of the store's disk, and for changes made by hand.".into(),
        }
    }

    pub(super) fn text<'a>(&self, row: &'a Row, column: usize) -> Result<&'a str, LogError> {
        let name = row.columns()[column].name();
        str::from_utf8(row.get(column)).map_err(|_| self.damaged(format!("a {name} is not UTF-8")))
    }

    /// The first column of each row.
    pub(super) fn names(&self, rows: &[Row]) -> Result<BTreeSet<String>, LogError> {
        rows.iter().map(|row| self.text(row, 0).map(String::from)).collect()
    }

    /// The records of a row, at least one. From this column on, the row has the position and the
    /// version of its last record, its time and its body.
    pub(super) fn entries(&self, row: &Row, from: usize) -> Result<Vec<Entry>, LogError> {
        let [position, last_version, at_ms] = [0, 1, 2].map(|at| number(row, from + at));
        decode(RecordRow { position, at_ms, body: row.get(from + 3) }, last_version).ok_or_else(
            || {
                let what = format!("the record at position {position} cannot be decoded");
                LogError::DamagedStream { file: self.0.clone(), what }
            },
        )
    }

    /// Reads the answer to [`HEAD`].
    pub(super) fn head(&self, rows: &[Row], epoch: u32) -> Result<LogHead, LogError> {
        let head = rows.first().and_then(|row| {
            let accepted_loss = match row.get::<_, Option<i64>>(5).zip(row.get::<_, Option<i64>>(6))
            {
                Some((epoch, position)) => Some(AcceptedLoss {
                    epoch: epoch.try_into().ok()?,
                    position: position.cast_unsigned(),
                }),
                None => None,
            };
            Some(LogHead {
                cluster: Cluster::new(row.try_get(0).ok()?).ok()?,
                id: number(row, 1),
                secret: row.get::<_, &[u8]>(2).try_into().ok()?,
                epoch,
                last_position: number(row, 3),
                open_ms: number(row, 4),
                accepted_loss,
            })
        });
        head.ok_or_else(|| self.damaged("its row in `partition` or `meta` is damaged".into()))
    }

    /// Reads the answer to [`PAGES`], for the version `after`.
    pub(super) fn pages(
        &self,
        rows: &[Row],
        names: &[&str],
        after: u64,
        limit: usize,
    ) -> FirstPages {
        let mut of_name = vec![Vec::new(); names.len()];
        for row in rows {
            of_name[number(row, 0) as usize - 1].push(row);
        }
        names.iter().zip(of_name).map(|(name, rows)| self.page(name, &rows, after, limit)).collect()
    }

    /// Fails unless the page has exactly the versions that the stream's row promises.
    fn page(
        &self,
        name: &str,
        rows: &[&Row],
        after: u64,
        limit: usize,
    ) -> Result<Vec<Entry>, LogError> {
        let Some(head) = rows.first() else { return Ok(Vec::new()) };
        let versions = number(head, 1).max(after.saturating_add(1))..=number(head, 2);
        let mut entries = Vec::new();
        for row in rows.iter().filter(|row| row.get::<_, Option<i64>>(3).is_some()) {
            if entries.len() >= limit {
                break;
            }
            // The previous page may have ended inside this pack.
            entries.extend(self.entries(row, 3)?.into_iter().filter(|it| it.version > after));
        }
        entries.truncate(limit);
        if entries.iter().map(|entry| entry.version).eq(versions.take(limit)) {
            return Ok(entries);
        }
        let what = format!("a record of stream `{}` is missing", name.escape_debug());
        Err(LogError::DamagedStream { file: self.0.clone(), what })
    }
}
