//! A log in the store: the writer's side.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
    time::Duration,
};

use handfast_core::id::Cluster;
use handfast_log::{
    Batch, Entry, Line, Log, LogError, LogReader, NodeLog, Position, lanes::Lanes, log::FirstPages,
    sqlite::AcceptedLoss, transfer::LogHead,
};
use handfast_storage::{LogName, Part};
use tokio_postgres::Row;

use self::{
    blocks::Shared, changes::Changes, finished::Finished, lists::Lists, read_ahead::ReadAhead,
    rows::Rows,
};
use crate::{
    args::{Arg, arg, capped, placeholders},
    schema::LogLayout,
    tenure::{PartitionId, Pulse, Tenure},
    trouble::Trouble,
    writer::{Reached, Writer},
};

mod blocks;
mod bundles;
mod changes;
mod export;
mod finished;
mod import;
mod lanes;
mod lists;
pub(crate) mod on_demand;
mod packs;
mod read_ahead;
mod rows;

pub(crate) use blocks::visit_open;
pub(crate) use import::import;
pub(crate) use on_demand::is_there;

/// About so many notes of age cover the time for which streams are kept.
const NOTES: u64 = 1_000;

/// How many open streams are read in one round trip.
const OPEN_PAGE: usize = 16_384;

/// Opens a log, or makes one that is made on demand. Open each only once in a tenure.
pub(crate) fn open(tenure: &Tenure, name: LogName) -> Result<Box<dyn NodeLog>, LogError> {
    let (mut writer, kind) = (on_demand::writer(tenure, name)?, PartitionId::of(Part::Log(name)).0);
    let rows = Rows::new(tenure.database().location(), name);
    let args = [arg(&kind)];
    let head = writer.read(rows::HEAD, &args)?;
    if head.first().is_some_and(|row| row.get("is_importing")) {
        let cause = format!("the import of its log of {} is not finished", Part::Log(name));
        return Err(tenure.database().error(Trouble::refused(cause, "Restore it again.")));
    }
    let mut head = rows.head(&head, tenure.epoch().number)?;
    if name.is_made_on_demand() && on_demand::follow_loss(&mut writer, kind, &head)? {
        head = rows.head(&writer.read(rows::HEAD, &args)?, head.epoch)?;
    }
    let notes = writer.read(rows::AGES, &args)?;
    let notes = notes.iter().map(rows::age).map(|note| (note.open_ms, note.position)).collect();
    let held = rows.names(&writer.read(rows::HELD, &args)?)?;
    let shared = blocks::is_shared(tenure, name).then(Shared::default);
    let mut log = StoreLog {
        writer,
        name,
        kind,
        rows,
        head,
        notes,
        held,
        shared,
        ahead: ReadAhead::default(),
        finished: Finished::default(),
        pulse: None,
    };
    if log.layout() < LogLayout::Generations {
        log.confirm_layout()?;
    }
    if log.shared.is_some() {
        log.begin_shared()?;
    }
    Ok(Box::new(log))
}

struct StoreLog {
    writer: Writer,
    name: LogName,
    /// The key of its rows. It is the id of the owner's partition, which has its identity and ages.
    kind: i16,
    rows: Rows,
    /// As it was at the opening.
    head: LogHead,
    /// Positions by the time open.
    notes: BTreeMap<u64, Position>,
    held: BTreeSet<String>,
    /// Only if several shares write it.
    shared: Option<Shared>,
    ahead: ReadAhead,
    finished: Finished,
    /// From the first check on, since only a running partition is checked regularly.
    pulse: Option<Pulse>,
}

impl StoreLog {
    fn ask(&mut self, sql: &str, args: &[Arg<'_>]) -> Result<Vec<Row>, LogError> {
        self.follow_moves()?;
        self.writer.read(sql, args).inspect(|_| self.note_pulse())
    }

    fn write(&mut self, to: Reached, function: &str, args: &[Arg<'_>]) -> Result<(), LogError> {
        self.ahead.forget_pages();
        self.writer.append_to(to, function, args).inspect(|()| self.note_pulse())
    }

    fn layout(&self) -> LogLayout {
        self.writer.tenure().database().layout()
    }

    /// Appends an empty batch, and learns of a migration with it. That must precede all work on
    /// streams that another node has written, since that node may have moved them to `finished`.
    fn confirm_layout(&mut self) -> Result<(), LogError> {
        let layout = format!(", {}", LogLayout::SQL);
        let row = self.writer.send(self.writer.reached(), "true", &[], &layout)?;
        self.writer.tenure().database().raise_layout(LogLayout::of(&row, 1));
        Ok(())
    }

    /// The first record gets the position after `last`. Must come before the batch is sent.
    fn changes<'a>(&mut self, batch: &'a Batch, last: Position, now_ms: u64) -> Changes<'a> {
        let layout = self.layout();
        let mut changes = Changes::new(self.kind, batch, now_ms, layout);
        if layout >= LogLayout::Generations {
            changes.generation = self.finished.generation(now_ms);
            let names = batch.changes().iter().map(|change| &*change.stream);
            let unchecked = names.filter(|name| self.ahead.may_be_finished(name));
            changes.unchecked = unchecked.map(str::as_bytes).collect();
        }
        self.ahead.note_batch(batch);
        changes.place_after(last);
        changes
    }

    /// Reads first: the answer of a write can be lost, and an idle log should write nothing.
    fn prune_streams(&mut self, last: Position, limit: usize) -> Result<usize, LogError> {
        let (kind, last, most) = (self.kind, capped(last), capped(limit));
        let args = [arg(&kind), arg(&last), arg(&most)];
        let rows = self.ask("SELECT * FROM {s}.old_streams($1, $2, $3)", &args)?;
        let names: Vec<&[u8]> = rows.iter().map(|row| row.get(0)).collect();
        if !names.is_empty() {
            self.write(self.writer.reached(), "remove_streams", &[arg(&kind), arg(&names)])?;
        }
        Ok(names.len())
    }

    fn note_pulse(&self) {
        self.pulse.iter().for_each(Pulse::note);
    }

    fn pages(&mut self, names: &[&str], after: u64, limit: usize) -> Result<FirstPages, LogError> {
        let bytes: Vec<_> = names.iter().map(|name| name.as_bytes()).collect();
        let (kind, version, most) = (self.kind, capped(after), capped(limit));
        let rows = self.ask(rows::PAGES, &[arg(&kind), arg(&bytes), arg(&version), arg(&most)])?;
        Ok(self.rows.pages(&rows, names, after, limit))
    }
}

impl Log for StoreLog {
    fn epoch(&self) -> u32 {
        self.head.epoch
    }

    fn append(&mut self, batch: &Batch, now_ms: u64) -> Result<Range<Position>, LogError> {
        let before = self.writer.reached();
        if batch.changes().is_empty() {
            let next = self.last_position() + 1;
            return self.confirm().map(|()| next..next);
        }
        if self.shared.is_some() {
            return self.append_shared(batch, now_ms);
        }
        let changes = self.changes(batch, before.position, now_ms);
        let position = changes.last_position();
        let reached = Reached { position, stamp: now_ms, ..before };
        let (function, args) = changes.call();
        let call = format!("{{s}}.{function}({}) IS NULL", placeholders(1, args.len()));
        self.write_reading_ahead(reached, &call, &args)?;
        Ok(before.position + 1..position + 1)
    }

    fn page(
        &mut self,
        stream: &str,
        after: Option<&Entry>,
        limit: usize,
    ) -> Result<Vec<Entry>, LogError> {
        let mut pages = match after {
            Some(entry) => self.pages(&[stream], entry.version, limit)?,
            None => self.first_pages_reading_ahead(&[stream], limit)?,
        };
        pages.pop().expect("each name has a page")
    }

    fn first_pages(&mut self, streams: &[Arc<str>], limit: usize) -> Result<FirstPages, LogError> {
        if streams.is_empty() {
            return Ok(Vec::new());
        }
        let names: Vec<_> = streams.iter().map(|name| &**name).collect();
        self.first_pages_reading_ahead(&names, limit)
    }

    fn read_ahead(&mut self, streams: Vec<Arc<str>>) {
        self.ahead.announce(streams);
    }

    fn needs_round_trip(&self, stream: &str) -> bool {
        self.ahead.records(stream).is_none()
    }

    fn tail(&mut self, after: Position, limit: usize) -> Result<Vec<(Arc<str>, Entry)>, LogError> {
        let (kind, position, most) = (self.kind, capped(after), capped(limit));
        let args = [arg(&kind), arg(&position), arg(&most)];
        let mut records = Vec::new();
        for row in self.ask("SELECT * FROM {s}.tail($1, $2, $3)", &args)? {
            let stream = Arc::<str>::from(self.rows.text(&row, 0)?);
            let later = self.rows.entries(&row, 1)?.into_iter().filter(|it| it.position > after);
            records.extend(later.map(|entry| (Arc::clone(&stream), entry)));
        }
        records.sort_unstable_by_key(|(_, entry)| entry.position);
        records.truncate(limit);
        Ok(records)
    }

    fn open_streams(&mut self) -> Result<Vec<Arc<str>>, LogError> {
        if self.shared.is_some() {
            let mut names = BTreeSet::new();
            self.visit_open(&mut |line| _ = names.insert(Arc::from(line.name)))?;
            return Ok(names.into_iter().collect());
        }
        let kind = self.kind;
        let rows = self.ask("SELECT name FROM {s}.open_streams($1)", &[arg(&kind)])?;
        Ok(self.rows.names(&rows)?.into_iter().map(Arc::from).collect())
    }

    fn last_position(&self) -> Position {
        self.shared.as_ref().map_or(self.writer.reached().position, |shared| shared.last)
    }

    /// The old rows in `stream` go first, as most of them are from before a migration or a restore.
    fn prune(&mut self, last: Position, limit: usize) -> Result<usize, LogError> {
        let removed = match self.shared {
            Some(_) => self.prune_own(last, limit)?,
            None => self.prune_streams(last, limit)?,
        };
        Ok(removed + self.prune_finished(last, limit - removed)?)
    }

    fn check(&mut self) -> Result<(), LogError> {
        let tenure = self.writer.tenure();
        self.pulse.get_or_insert_with(|| tenure.pulse()).note();
        // The heartbeat checks the epoch and the last batches of all partitions.
        if tenure.has_heartbeat() { tenure.check() } else { self.ask("SELECT", &[]).map(drop) }
    }

    fn confirm(&mut self) -> Result<(), LogError> {
        self.write_reading_ahead(self.writer.reached(), "true", &[]).map(drop)
    }

    fn lanes(&mut self) -> Option<&mut dyn Lanes> {
        let has_lanes = self.shared.is_some() && self.name == LogName::Transactions;
        has_lanes.then_some(self)
    }

    fn close(self) -> Result<(), LogError> {
        Ok(())
    }
}

impl NodeLog for StoreLog {
    fn cluster(&self) -> &Cluster {
        &self.head.cluster
    }

    fn id(&self) -> u64 {
        self.head.id
    }

    fn secret(&self) -> Result<[u8; 32], LogError> {
        Ok(self.head.secret)
    }

    fn open_before(&self) -> Result<Duration, LogError> {
        let of_all = self.shared.as_ref().and_then(Shared::time_of_keys);
        Ok(of_all.unwrap_or(Duration::from_millis(self.head.open_ms)))
    }

    fn aged(&mut self, passed: Duration, kept: Duration) -> Result<Position, LogError> {
        let ms = |time: Duration| capped(time.as_millis()).cast_unsigned();
        let kept = ms(kept);
        self.finished.set_retention(kept);
        if self.shared.is_some() {
            let old = self.old_position(kept)?;
            if self.writer.tenure().share().is_some() {
                return Ok(old);
            }
        }
        let before = Reached { position: self.last_position(), ..self.writer.reached() };
        let open_ms = capped(before.open_ms.saturating_add(ms(passed))).cast_unsigned();
        let old = open_ms.checked_sub(kept).and_then(|ms| self.notes.range(..=ms).next_back());
        let (&from_ms, &old) = old.unwrap_or((&0, &0));
        // A note of the same position says nothing new, and would make an idle store grow.
        let is_due = self.notes.last_key_value().is_none_or(|(at, position)| {
            *position != before.position && open_ms.saturating_sub(*at) > kept / NOTES
        });
        let noted = is_due.then_some(open_ms);
        let (kind, from, at) = (self.kind, capped(from_ms), noted.map(capped));
        let position = capped(before.position);
        let args = [arg(&kind), arg(&from), arg(&at), arg(&position)];
        self.write(Reached { open_ms, ..before }, "note_age", &args)?;
        self.notes = self.notes.split_off(&from_ms);
        self.notes.extend(noted.map(|at| (at, before.position)));
        Ok(old)
    }

    fn accepted_loss(&self) -> Option<AcceptedLoss> {
        self.head.accepted_loss
    }

    fn held(&self) -> Result<Vec<String>, LogError> {
        if self.shared.is_none() || self.held.is_empty() {
            return Ok(self.held.iter().cloned().collect());
        }
        // Other shares release streams, too. None is added while a node runs.
        let tenure = self.writer.tenure();
        let mut reader = Writer::reading(tenure, tenure.partition(self.name));
        Ok(Vec::from_iter(self.rows.names(&reader.read(rows::HELD, &[arg(&self.kind)])?)?))
    }

    fn release(&mut self, stream: &str) -> Result<(), LogError> {
        let (kind, name) = (self.kind, stream.as_bytes());
        self.write(self.writer.reached(), "release_stream", &[arg(&kind), arg(&name)])?;
        self.held.remove(stream);
        Ok(())
    }

    fn visit_open(&mut self, visit: &mut dyn FnMut(Line)) -> Result<(), LogError> {
        if self.shared.is_some() {
            let tenure = self.writer.tenure();
            return visit_open(tenure, self.name, tenure.blocks(), visit);
        }
        let sql = "SELECT * FROM {s}.list($1, $2, $3, 0, true, '{}', ' ', ' ', '')";
        let (kind, most, mut before) = (self.kind, capped(OPEN_PAGE), i64::MAX);
        loop {
            let rows = self.ask(sql, &[arg(&kind), arg(&before), arg(&most)])?;
            for row in &rows {
                let line = lists::line(&self.rows, row)?;
                before = capped(line.last_position);
                visit(line);
            }
            if rows.len() < OPEN_PAGE {
                return Ok(());
            }
        }
    }

    fn reader(&self) -> Arc<dyn LogReader> {
        let reader = self.writer.reader().of_several(self.shared.is_some());
        Arc::new(Lists::new(reader, self.kind, self.rows.clone()))
    }

    fn close_boxed(self: Box<Self>) -> Result<(), LogError> {
        self.close()
    }
}
