//! The fenced append: the only way in which an owner writes.

use std::{
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use handfast_log::LogError;
use tokio_postgres::Row;

use crate::{
    args::{Arg, arg, placeholders, random},
    database::{ANSWER_WITHIN, PAUSE},
    link::{Link, Wait},
    progress::Progress,
    reader::Reader,
    schema,
    tenure::{PartitionId, Tenure},
    trouble::Trouble,
};

/// The wait for an answer doubles up to this, so that a large batch gets through in the end.
const ANSWER_WITHIN_MAX: Duration = Duration::from_secs(80);

/// What a batch records of its partition. Only logs use it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reached {
    pub position: u64,
    /// The time of its last record, in milliseconds since 1970.
    pub stamp: u64,
    /// How long the partition was open, in all epochs.
    pub open_ms: u64,
}

/// The one writer of a partition, with a connection of its own.
///
/// Its calls wait while the store is down. An error ends the tenure, so no batch follows one whose
/// outcome is unknown.
pub(crate) struct Writer {
    link: Link,
    tenure: Tenure,
    partition: PartitionId,
    /// The number and the id of the last acknowledged batch.
    last: (i64, i64),
    reached: Reached,
    progress: Arc<Progress>,
}

impl Writer {
    /// Continues after the partition's last batch. Open only one for a partition in each tenure.
    pub(crate) fn open(tenure: &Tenure, partition: PartitionId) -> Result<Self, LogError> {
        Self::new(tenure, partition).find_end()
    }

    /// As [`Writer::open`], after a statement that adds the partition. That must be fenced, and may
    /// run more than once.
    pub(crate) fn add(
        tenure: &Tenure,
        partition: PartitionId,
        sql: &str,
        args: &[Arg<'_>],
    ) -> Result<Self, LogError> {
        let mut writer = Self::new(tenure, partition);
        writer.write(sql, args)?;
        writer.find_end()
    }

    /// Only for [`Writer::read`], beside the partition's open writer: it asks for that one's last
    /// batch, on a connection of its own.
    pub(crate) fn reading(tenure: &Tenure, partition: PartitionId) -> Self {
        let writer = Self::new(tenure, partition);
        writer.progress.acknowledge(tenure.last_batch(partition));
        writer
    }

    fn new(tenure: &Tenure, partition: PartitionId) -> Self {
        let (link, tenure) = (tenure.database().link(), tenure.clone());
        let (last, reached, progress) = Default::default();
        Self { link, tenure, partition, last, reached, progress }
    }

    fn find_end(self) -> Result<Self, LogError> {
        let (partition, mut writer) = (self.partition, self);
        // A server that has our epoch has all batches before it, and no other can follow them.
        let sql = "SELECT number, id, position, stamp, open_ms FROM {s}.batch \
                   WHERE partition = $1 ORDER BY number DESC LIMIT 1";
        let rows = writer.read(sql, &[arg(&partition.0)])?;
        let row = rows.first().expect("the fence has seen a batch");
        let number = |column| row.get::<_, i64>(column).cast_unsigned();
        writer.last = (row.get(0), row.get(1));
        writer.reached = Reached { position: number(2), stamp: number(3), open_ms: number(4) };
        writer.progress.acknowledge(writer.last.0);
        writer.tenure.follow(partition, &writer.progress);
        Ok(writer)
    }

    /// The read side, for other threads.
    pub(crate) fn reader(&self) -> Reader {
        Reader::new(&self.tenure, self.partition, &self.progress)
    }

    pub(crate) fn tenure(&self) -> &Tenure {
        &self.tenure
    }

    /// As of the last acknowledged batch.
    pub(crate) fn reached(&self) -> Reached {
        self.reached
    }

    /// Whether the partition has never had a batch.
    pub(crate) fn is_new(&self) -> bool {
        self.last.0 == 0
    }

    /// Appends a batch whose content is what `function` of the schema writes. That runs exactly
    /// once, however often the batch is sent, and its result is not used.
    pub(crate) fn append(&mut self, function: &str, args: &[Arg<'_>]) -> Result<(), LogError> {
        self.append_to(self.reached, function, args)
    }

    /// Appends an empty batch. A read would prove less: a former primary still shows our epoch.
    pub(crate) fn confirm(&mut self) -> Result<(), LogError> {
        self.send(self.reached, "true", &[], "").map(drop)
    }

    /// As [`Writer::append`], for a batch that changes what the partition has reached.
    pub(crate) fn append_to(
        &mut self,
        reached: Reached,
        function: &str,
        args: &[Arg<'_>],
    ) -> Result<(), LogError> {
        let call = format!("{{s}}.{function}({}) IS NULL", placeholders(1, args.len()));
        self.send(reached, &call, args, "").map(drop)
    }

    /// As [`Writer::append_to`]. From its column 1 on, the row has `select`, as the store was
    /// before the acknowledged attempt. An earlier attempt may have written the batch.
    pub(crate) fn append_returning(
        &mut self,
        reached: Reached,
        function: &str,
        args: &[Arg<'_>],
        select: &str,
    ) -> Result<Row, LogError> {
        let call = format!("{{s}}.{function}({}) IS NULL", placeholders(1, args.len()));
        self.send(reached, &call, args, &format!(", {select}"))
    }

    /// As [`Reader::read`], but it waits while the store is down.
    pub(crate) fn read(&mut self, sql: &str, args: &[Arg<'_>]) -> Result<Vec<Row>, LogError> {
        let reader = self.reader();
        self.persist(|link, wait| reader.attempt(link, sql, args, wait))
    }

    /// Closes the connection. The next call makes another.
    pub(crate) fn disconnect(&mut self) {
        self.link.disconnect();
    }

    /// Appends a batch whose content is what the expression `call` writes. The row has its result,
    /// or null if an earlier attempt has written the batch, and then the columns of `more`.
    pub(crate) fn send(
        &mut self,
        reached: Reached,
        call: &str,
        args: &[Arg<'_>],
        more: &str,
    ) -> Result<Row, LogError> {
        let (epoch, partition) = (self.tenure.epoch(), self.partition.0);
        let (number, id) = (self.last.0 + 1, random().cast_signed());
        let Reached { position, stamp, open_ms } = reached;
        let [epoch_id, position, stamp, open_ms] =
            [epoch.id, position, stamp, open_ms].map(u64::cast_signed);
        let numbers =
            [epoch.number.into(), epoch_id, number, id, self.last.1, position, stamp, open_ms];
        let unreplicated = self.tenure.database().settings().accept_unreplicated;
        let mut all = args.to_vec();
        all.extend(
            [arg(&unreplicated), arg(&partition)].into_iter().chain(numbers.iter().map(arg)),
        );
        let fence = placeholders(args.len() + 1, all.len() - args.len());
        let sql = format!("SELECT CASE WHEN {{s}}.add_batch({fence}) THEN {call} END{more}");
        self.progress.send(number);
        let row = self.write(&sql, &all)?.pop().expect("it selects from nothing");
        (self.last, self.reached) = ((number, id), reached);
        self.progress.acknowledge(number);
        Ok(row)
    }

    fn write(&mut self, sql: &str, args: &[Arg<'_>]) -> Result<Vec<Row>, LogError> {
        let mut is_repeated = false;
        self.persist(|link, wait| {
            if std::mem::replace(&mut is_repeated, true) {
                // An earlier attempt may hold the batch's key, and never hear that we have left.
                link.query("SELECT {s}.end_stuck(1000)", &[], wait)?;
            }
            link.query(sql, args, wait).inspect(|_| link.note_commit())
        })
    }

    /// Makes attempts until one succeeds, or the tenure ends.
    fn persist<T>(
        &mut self,
        mut attempt: impl FnMut(&mut Link, Wait<'_>) -> Result<T, Trouble>,
    ) -> Result<T, LogError> {
        let (tenure, began) = (self.tenure.clone(), Instant::now());
        let (mut within, mut failures, mut behind) = (ANSWER_WITHIN, 0_u64, 0);
        self.link.follow_primary();
        loop {
            tenure.check()?;
            let mut trouble = match attempt(&mut self.link, tenure.wait(within)) {
                Ok(answer) => {
                    if failures > 0 {
                        tenure.note_answered(self.partition);
                    }
                    return Ok(answer);
                }
                Err(trouble) => trouble,
            };
            // It may be a former primary, so every other host gets its turn first.
            behind += usize::from(matches!(trouble, Trouble::Behind(_)));
            if behind == tenure.database().host_count() {
                let _loss_check = tenure.lock_loss_check();
                (trouble, behind) = (self.judge_loss(trouble, tenure.wait(within)), 0);
                if matches!(trouble, Trouble::Final { .. }) {
                    return Err(tenure.end(trouble));
                }
            }
            match &trouble {
                Trouble::Passing(_)
                | Trouble::LockTimeout
                | Trouble::Refused { .. }
                | Trouble::Behind(_) => {}
                Trouble::Silent(_) => within = ANSWER_WITHIN_MAX.min(2 * within),
                Trouble::Deposed => return Err(tenure.end_as_deposed()),
                Trouble::Final { .. } | Trouble::Interrupted => return Err(tenure.end(trouble)),
            }
            if tenure.patience().is_some_and(|patience| began.elapsed() >= patience) {
                return Err(tenure.end(trouble));
            }
            tenure.note_waiting(self.partition, began, trouble.describe());
            if failures > 0 {
                thread::sleep(PAUSE);
            }
            failures += 1;
        }
    }

    /// Asks whether the primary has lost data. If so, the store is marked as well: only this node
    /// knows, and a standby would go on without a word.
    fn judge_loss(&mut self, doubt: Trouble, wait: Wait<'_>) -> Trouble {
        let (settings, epoch) = (self.tenure.database().settings(), self.tenure.epoch());
        let own = [(self.partition.0, self.last.0)];
        let all = self.tenure.acknowledged().into_iter().chain(own);
        let (partitions, numbers): (Vec<i16>, Vec<i64>) = all.unzip();
        let (number, id) = (i64::from(epoch.number), epoch.id.cast_signed());
        let unreplicated = settings.accept_unreplicated;
        let args = [arg(&unreplicated), arg(&number), arg(&id), arg(&partitions), arg(&numbers)];
        match self.link.query("SELECT {s}.confirm_loss($1, $2, $3, $4, $5)", &args, wait) {
            Ok(rows) => (rows.first().and_then(|row| row.get(0)))
                .map_or(doubt, |what| schema::lost(what, &settings.schema)),
            Err(trouble) => trouble,
        }
    }
}
