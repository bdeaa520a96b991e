//! Reads the rows that statements return.

use handfast_events::{
    store::{Event, Stream},
    tables::{EventRow, StreamRow},
};
use handfast_log::LogError;
use tokio_postgres::{Row, types::FromSql};

use super::Layout;
use crate::outer_key::OuterKey;

/// The columns for [`Layout::stream`].
pub(super) const STREAM: &str = "name, first, last, erased, is_closed";
/// The bytes of an event that count for a page. PostgreSQL knows them without fetching the values.
pub(super) const EVENT_BYTES: &str =
    "coalesce(length(data) + length(metadata) + length(sealed), 0)";

/// The columns for [`Layout::event`].
pub(super) fn event_columns(needs_data: bool) -> String {
    let data = match needs_data {
        true => "key_id, data, metadata, sealed",
        false => {
            "NULL::int8 AS key_id, ''::bytea AS data, ''::bytea AS metadata, ''::bytea AS sealed"
        }
    };
    format!(
        "position, version, at_ms, id_hash, content, stream, id, type, tags, schema_version, time, \
         {data}"
    )
}

/// The rows of a query up to the one that brings them to `most` bytes.
pub(super) fn up_to_bytes(rows: &str, order: &str, bytes: &str, most: &str) -> String {
    format!(
        "SELECT * FROM (
            SELECT *, sum({bytes}) OVER (ORDER BY {order} ROWS UNBOUNDED PRECEDING) - {bytes}
                AS bytes_before
            FROM ({rows}) found
        ) summed WHERE bytes_before < {most} ORDER BY {order}"
    )
}

/// The first name after all that begin with a prefix. UTF-8 never has the byte 255.
pub(super) fn end_of(prefix: &str) -> Vec<u8> {
    [prefix.as_bytes(), &[0xff]].concat()
}

impl Layout {
    pub(super) fn damaged(&self, cause: &str) -> LogError {
        LogError::Unusable {
            location: self.location.clone(),
            cause: format!("it is damaged: {cause}"),
            cure: "Restore it from a backup.".into(),
        }
    }

    pub(super) fn get<'a, T: FromSql<'a>>(&self, row: &'a Row, name: &str) -> Result<T, LogError> {
        row.try_get(name).map_err(|_| self.damaged(&format!("a column `{name}` cannot be read")))
    }

    pub(super) fn number(&self, row: &Row, name: &str) -> Result<u64, LogError> {
        self.get(row, name).map(i64::cast_unsigned)
    }

    pub(super) fn text(&self, row: &Row, name: &str) -> Result<String, LogError> {
        self.utf8(self.get(row, name)?)
    }

    pub(super) fn maybe_text(&self, row: &Row, name: &str) -> Result<Option<String>, LogError> {
        self.get::<Option<_>>(row, name)?.map(|bytes| self.utf8(bytes)).transpose()
    }

    fn utf8(&self, bytes: Vec<u8>) -> Result<String, LogError> {
        String::from_utf8(bytes).map_err(|_| self.damaged("a name is not UTF-8"))
    }

    pub(super) fn stream(&self, row: &Row) -> Result<StreamRow, LogError> {
        let (first, last) = (self.number(row, "first")?, self.number(row, "last")?);
        Ok(StreamRow {
            name: self.text(row, "name")?,
            state: Stream { first, last, is_closed: self.get(row, "is_closed")? },
            erased: self.number(row, "erased")?,
        })
    }

    pub(super) fn event(&self, row: &Row) -> Result<EventRow, LogError> {
        let stream = self.maybe_text(row, "stream")?;
        Ok(EventRow {
            position: self.number(row, "position")?,
            version: self.number(row, "version")?,
            at_ms: self.number(row, "at_ms")?,
            id_hash: self.get::<Option<i64>>(row, "id_hash")?.map(i64::cast_unsigned),
            content: self.get(row, "content")?,
            event: stream.map(|stream| self.body(row, stream)).transpose()?,
        })
    }

    fn body(&self, row: &Row, stream: String) -> Result<Event, LogError> {
        let tags = self.get::<Vec<Vec<u8>>>(row, "tags")?.into_iter().map(|tag| self.utf8(tag));
        let schema = self.number(row, "schema_version")?.try_into();
        Ok(Event {
            stream,
            id: self.maybe_text(row, "id")?,
            event_type: self.text(row, "type")?,
            tags: tags.collect::<Result<_, _>>()?,
            data: self.data(row, self.key.as_slice())?,
            metadata: self.get(row, "metadata")?,
            schema: schema.map_err(|_| self.damaged("the version of a schema is too high"))?,
            sealed: self.get(row, "sealed")?,
            time: self.text(row, "time")?,
        })
    }

    /// The data of an event, decrypted with one of these keys if it is encrypted.
    pub(super) fn data(&self, row: &Row, keys: &[OuterKey]) -> Result<Vec<u8>, LogError> {
        let data: Vec<u8> = self.get(row, "data")?;
        let Some(id) = self.get::<Option<i64>>(row, "key_id")? else { return Ok(data) };
        let (position, stream) = (self.number(row, "position")?, self.get(row, "stream")?);
        let key = keys.iter().find(|key| key.id() == id);
        key.and_then(|key| key.open(position, stream, &data)).ok_or_else(|| {
            self.damaged(&format!(
                "the outer key does not decrypt the event at position {position}"
            ))
        })
    }
}
