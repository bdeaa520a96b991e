//! The import of a log, as large fenced batches.

use std::time::Duration;

use handfast_core::labels;
use handfast_log::{
    Entry, LogError,
    transfer::{Gap, Import, LogItem, Order, StreamHead},
};
use handfast_storage::{LogName, Part};

use super::{changes::slot, on_demand};
use crate::{
    args::{Arg, arg, capped},
    schema::NO_TIME_LIMITS,
    tenure::{PartitionId, Tenure},
    trouble::Trouble,
    writer::{Reached, Writer},
};

/// A batch ends at about this size. Each item counts for at least [`ITEM_BYTES`].
const BATCH_BYTES: usize = 4 << 20;
const ITEM_BYTES: usize = 200;
/// How long the search for a repeated position may take. It reads all records.
const SEARCH_WITHIN: Duration = Duration::from_secs(3_600);

/// Begins to fill a log that was never written. It cannot be opened until the import is finished,
/// and then only in a later epoch.
pub(crate) fn import(tenure: &Tenure, name: LogName) -> Result<Box<dyn Import<LogItem>>, LogError> {
    let partition = PartitionId::of(Part::Log(name));
    let (mut writer, kind) = (on_demand::writer(tenure, name)?, partition.0);
    if !writer.is_new() {
        return Err(tenure.database().error(Trouble::refused(
            format!("it has a log of {}", Part::Log(name)),
            "A restore overwrites nothing. Give it an empty database or schema.",
        )));
    }
    writer.append("begin_log", &[arg(&kind)])?;
    let (order, columns, stream, stamp) = (Order::default(), Columns::default(), first_id(kind), 0);
    Ok(Box::new(Importing { writer, kind, order, columns, head: None, stream, stamp }))
}

/// Imported streams have negative ids, which the table's own counter never gives.
fn first_id(kind: i16) -> i64 {
    i64::MIN + (i64::from(kind) << 48)
}

struct Importing {
    writer: Writer,
    kind: i16,
    order: Order,
    columns: Columns,
    /// The last stream, until its first record tells its first version.
    head: Option<StreamHead>,
    /// The id of the last stream.
    stream: i64,
    stamp: u64,
}

impl Importing {
    fn take(&mut self, item: LogItem) -> Result<(), LogError> {
        if let LogItem::Stream(head) = &item {
            self.check_labels(head)?;
        }
        let columns = &mut self.columns;
        columns.bytes += ITEM_BYTES;
        match item {
            LogItem::Head(_) => {}
            LogItem::Age(note) => {
                columns.age_ms.push(capped(note.open_ms));
                columns.age_positions.push(capped(note.position));
            }
            LogItem::Held(name) => columns.held.push(name.into()),
            LogItem::Stream(head) => (self.head, self.stream) = (Some(head), self.stream + 1),
            LogItem::Record(entry) => {
                if let Some(head) = self.head.take() {
                    columns.add_stream(self.stream, head, entry.version);
                }
                self.stamp = self.stamp.max(entry.at_ms);
                columns.add_record(self.stream, entry);
            }
        }
        if columns.bytes >= BATCH_BYTES { self.flush() } else { Ok(()) }
    }

    /// A later migration would not index these labels.
    fn check_labels(&self, head: &StreamHead) -> Result<(), LogError> {
        let database = self.writer.tenure().database();
        if database.is_migrated()
            || self.kind != PartitionId::of(Part::Log(LogName::Transactions)).0
            || !head.label.split(' ').any(|word| word.starts_with(labels::MARK))
        {
            return Ok(());
        }
        Err(database.error(Trouble::refused(
            "it is not migrated, and the backup has transactions with labels",
            "Let the schema's owner run what `handfast store schema --migrate` prints, and restore \
             again.",
        )))
    }

    fn flush(&mut self) -> Result<(), LogError> {
        let columns = std::mem::take(&mut self.columns);
        self.writer.append("import_log", &columns.args(&self.kind))
    }

    /// No index has the positions, so none has refused a repeated one.
    fn check_positions(&self) -> Result<(), LogError> {
        let sql = "SELECT position FROM {s}.record WHERE stream BETWEEN $1 AND $2 \
                   GROUP BY position HAVING count(*) > 1 LIMIT 1";
        let (tenure, first) = (self.writer.tenure(), first_id(self.kind));
        let (database, args) = (tenure.database(), [arg(&first), arg(&self.stream)]);
        let wait = tenure.wait(SEARCH_WITHIN);
        let rows = database.pooled(|link| {
            link.script(&format!("BEGIN READ ONLY; {NO_TIME_LIMITS}"), wait)?;
            let rows = self.writer.reader().attempt(link, sql, &args, wait)?;
            link.script("ROLLBACK", wait).map(|()| rows)
        });
        let Some(row) = rows.map_err(|trouble| database.error(trouble))?.pop() else {
            return Ok(());
        };
        Err(LogError::Unusable {
            location: "the exported log".into(),
            cause: format!("it has position {} twice", row.get::<_, i64>(0)),
            cure: "Export the log again, or use another backup.".into(),
        })
    }
}

impl Import<LogItem> for Importing {
    fn add(&mut self, item: LogItem) -> Result<(), LogError> {
        self.order.check(&item)?;
        self.take(item).inspect_err(|_| self.order.fail())
    }

    fn finish(mut self: Box<Self>, gap: Gap) -> Result<(), LogError> {
        let head = std::mem::take(&mut self.order).finish(gap)?;
        self.flush()?;
        self.check_positions()?;
        let (cluster, id, secret) =
            (head.cluster.as_str(), head.id.cast_signed(), &head.secret[..]);
        let (epoch, holds_open) = (i64::from(head.epoch), gap == Gap::Lost);
        let loss_epoch = head.accepted_loss.map(|loss| i64::from(loss.epoch));
        let loss_position = head.accepted_loss.map(|loss| loss.position.cast_signed());
        let args = [
            arg(&self.kind),
            arg(&cluster),
            arg(&id),
            arg(&secret),
            arg(&epoch),
            arg(&loss_epoch),
            arg(&loss_position),
            arg(&holds_open),
        ];
        let (position, stamp, open_ms) = (head.last_position, self.stamp, head.open_ms);
        self.writer.append_to(Reached { position, stamp, open_ms }, "finish_log", &args)
    }
}

/// The arrays that `import_log` takes.
#[derive(Default)]
struct Columns {
    bytes: usize,
    age_ms: Vec<i64>,
    age_positions: Vec<i64>,
    held: Vec<Vec<u8>>,
    ids: Vec<i64>,
    names: Vec<Vec<u8>>,
    slots: Vec<i32>,
    states: Vec<Vec<u8>>,
    labels: Vec<Vec<u8>>,
    marks: Vec<Option<Vec<u8>>>,
    opens: Vec<bool>,
    keeps: Vec<bool>,
    /// First position and version, last position and version, time of the last change.
    of_streams: [Vec<i64>; 5],
    /// Stream, version, position, time.
    of_records: [Vec<i64>; 4],
    bodies: Vec<Vec<u8>>,
}

impl Columns {
    fn add_stream(&mut self, id: i64, head: StreamHead, first_version: u64) {
        let StreamHead { first_position, last_position, last_version, changed_at_ms, .. } = head;
        let numbers = [first_position, first_version, last_position, last_version, changed_at_ms];
        push_each(&mut self.of_streams, numbers);
        self.bytes += head.name.len() + head.label.len();
        self.ids.push(id);
        self.slots.push(slot(&head.name));
        self.names.push(head.name.into());
        self.states.push(head.state.into());
        self.labels.push(head.label.into());
        self.marks.push(head.mark.map(String::into_bytes));
        self.opens.push(head.open);
        self.keeps.push(head.kept);
    }

    fn add_record(&mut self, stream: i64, Entry { position, version, at_ms, body }: Entry) {
        push_each(&mut self.of_records, [stream.cast_unsigned(), version, position, at_ms]);
        self.bytes += body.len();
        self.bodies.push(body.into());
    }

    fn args<'a>(&'a self, kind: &'a i16) -> Vec<Arg<'a>> {
        let mut args =
            vec![arg(kind), arg(&self.age_ms), arg(&self.age_positions), arg(&self.held)];
        args.extend([arg(&self.ids), arg(&self.names), arg(&self.slots), arg(&self.states)]);
        args.extend([arg(&self.labels), arg(&self.marks), arg(&self.opens), arg(&self.keeps)]);
        args.extend(self.of_streams.iter().chain(&self.of_records).map(arg));
        args.push(arg(&self.bodies));
        args
    }
}

fn push_each<const N: usize>(columns: &mut [Vec<i64>; N], numbers: [u64; N]) {
    columns.iter_mut().zip(numbers).for_each(|(column, number)| column.push(number.cast_signed()));
}
