//! The engine as the log of a node.

use std::{sync::Arc, time::Duration};

use handfast_core::id::Cluster;
use rusqlite::params;

use super::{
    AcceptedLoss, Line, Readers, Recent, Sqlite, fault::fault, from_sql, records::checksum, to_sql,
};
use crate::{
    log::{Entry, Log, LogError, Position},
    node_log::{LogReader, NodeLog},
};

/// The read side that all callers of [`NodeLog::reader`] share. It is closed with the log.
#[derive(Debug)]
pub(super) struct SharedReaders(pub Readers);

impl Drop for SharedReaders {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl NodeLog for Sqlite {
    fn cluster(&self) -> &Cluster {
        Self::cluster(self)
    }

    fn id(&self) -> u64 {
        Self::id(self)
    }

    fn secret(&self) -> Result<[u8; 32], LogError> {
        Self::secret(self)
    }

    fn open_before(&self) -> Result<Duration, LogError> {
        Self::open_before(self)
    }

    fn aged(&mut self, passed: Duration, kept: Duration) -> Result<Position, LogError> {
        Self::aged(self, passed, kept)
    }

    fn accepted_loss(&self) -> Option<AcceptedLoss> {
        Self::accepted_loss(self)
    }

    fn held(&self) -> Result<Vec<String>, LogError> {
        Self::held(self)
    }

    fn release(&mut self, stream: &str) -> Result<(), LogError> {
        Self::release(self, stream)
    }

    fn can_overwrite(&self) -> bool {
        true
    }

    fn overwrite(&mut self, records: &[Entry]) -> Result<bool, LogError> {
        self.change(|tables| {
            let change = tables.connection.transaction()?;
            for Entry { position, body, .. } in records {
                let sql = "UPDATE record SET body = ?2, crc = ?3 WHERE position = ?1";
                change.execute(sql, params![to_sql(*position), body, checksum(body)])?;
            }
            change.commit()
        })?;
        self.recent = Recent::default();
        self.erase_old_bytes()
    }

    fn visit_open(&mut self, visit: &mut dyn FnMut(Line)) -> Result<(), LogError> {
        self.follower.index().complete()?;
        let mut read = || {
            let sql = "SELECT name, state, label, changed_at_ms, last_position FROM stream
                       WHERE open = 1";
            let mut statement = self.reads.prepare(sql)?;
            let mut rows = statement.query([])?;
            while let Some(row) = rows.next()? {
                visit(Line {
                    name: row.get(0)?,
                    state: row.get(1)?,
                    label: row.get(2)?,
                    open: true,
                    changed_at_ms: from_sql(row.get(3)?),
                    last_position: from_sql(row.get(4)?),
                });
            }
            Ok(())
        };
        read().map_err(fault("read", &self.file))
    }

    fn reader(&self) -> Arc<dyn LogReader> {
        Arc::new(self.shared.get_or_init(|| SharedReaders(self.readers())).0.clone())
    }

    fn close_boxed(self: Box<Self>) -> Result<(), LogError> {
        self.close()
    }
}
