//! The fenced read: an answer only from a server that has our epoch and our last batch.

use std::{sync::Arc, time::Duration};

use handfast_log::LogError;
use tokio_postgres::Row;

use crate::{
    args::{Arg, arg, placeholders},
    database::{ANSWER_WITHIN, TRIES_FOR},
    link::{Link, Wait},
    progress::Progress,
    schema::NO_TIME_LIMITS,
    tenure::{PartitionId, Tenure},
    trouble::Trouble,
};

/// How long a page of a snapshot may take.
const PAGE_WITHIN: Duration = Duration::from_secs(60);

/// Tells servers apart.
const SERVER: &str = "SELECT date_part('epoch', pg_postmaster_start_time())";

/// Reads of one partition, for any thread. They fail after a few seconds if the store is down.
#[derive(Clone)]
pub(crate) struct Reader {
    tenure: Tenure,
    partition: PartitionId,
    progress: Arc<Progress>,
    /// Whether it reads what other nodes write, too.
    has_others: bool,
}

impl Reader {
    pub(crate) fn new(tenure: &Tenure, partition: PartitionId, progress: &Arc<Progress>) -> Self {
        Self {
            tenure: tenure.clone(),
            partition,
            progress: Arc::clone(progress),
            has_others: false,
        }
    }

    /// For rows that other nodes write, too, if `has_others`.
    pub(crate) fn of_several(self, has_others: bool) -> Self {
        Self { has_others, ..self }
    }

    pub(crate) fn has_others(&self) -> bool {
        self.has_others
    }

    pub(crate) fn tenure(&self) -> &Tenure {
        &self.tenure
    }

    /// The rows of a `SELECT`, in its order. The fence is checked in the same snapshot, so
    /// functions that it calls must be `STABLE`. It may see the batch that is under way. A
    /// statement that the planner can prove empty, such as `x = NULL`, is not fenced.
    pub(crate) fn read(&self, sql: &str, args: &[Arg<'_>]) -> Result<Vec<Row>, LogError> {
        self.tenure.check()?;
        let wait = self.tenure.wait(ANSWER_WITHIN);
        let rows = self.tenure.database().pooled(|link| self.attempt(link, sql, args, wait));
        rows.map_err(|trouble| self.error(trouble))
    }

    /// As [`Reader::read`], but returns only once all that it may have seen is acknowledged. After
    /// a cancelled wait for the standby, a batch is visible and can still be lost.
    pub(crate) fn read_settled(&self, sql: &str, args: &[Arg<'_>]) -> Result<Vec<Row>, LogError> {
        if self.has_others {
            // Nobody tells when their batches are acknowledged, so the read itself waits for the
            // standby. Without one, each read would leave a backend that waits.
            self.tenure.availability()?;
            let unreplicated = self.tenure.database().settings().accept_unreplicated;
            let settle = format!("(SELECT {{s}}.settle({unreplicated}))");
            return self.read(&format!("SELECT * FROM ({sql}) AS seen WHERE {settle}"), args);
        }
        let rows = self.read(sql, args)?;
        self.settle().map(|()| rows)
    }

    /// Fixes the store as it is now, for an export. It has a connection of its own.
    pub(crate) fn snapshot(&self) -> Result<Snapshot, LogError> {
        self.tenure.check()?;
        let (mut link, wait) = (self.tenure.database().link(), self.tenure.wait(ANSWER_WITHIN));
        let begin = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; \
                     SET LOCAL idle_in_transaction_session_timeout = '1h'; \
                     SET LOCAL jit = off";
        link.script(begin, wait).map_err(|trouble| self.error(trouble))?;
        let fenced = self.fenced(SERVER, &[], |sql, args| link.query_connected(sql, args, wait));
        let seen = fenced.map_err(|trouble| self.error(trouble))?;
        // Only now, because the snapshot must not be older than the position in the fence.
        link.script_connected(NO_TIME_LIMITS, wait).map_err(|trouble| self.error(trouble))?;
        let server = |rows: &[Row]| rows.first().map(|row| row.get::<_, f64>(0).to_bits());
        if !self.has_others {
            self.settle()?;
        } else if server(&self.read_settled(SERVER, &[])?) != server(&seen) {
            return Err(self.error(Trouble::Passing("its primary has just changed".into())));
        }
        Ok(Snapshot { link, reader: self.clone() })
    }

    /// One attempt of a fenced read.
    pub(crate) fn attempt(
        &self,
        link: &mut Link,
        sql: &str,
        args: &[Arg<'_>],
        wait: Wait<'_>,
    ) -> Result<Vec<Row>, Trouble> {
        self.fenced(sql, args, |sql, args| link.query(sql, args, wait))
    }

    fn fenced<T>(&self, sql: &str, args: &[Arg<'_>], run: impl FnOnce(&str, &[Arg<'_>]) -> T) -> T {
        let (epoch, last) = (self.tenure.epoch(), self.progress.acknowledged());
        let numbers = [epoch.number.into(), epoch.id.cast_signed(), last];
        let mut all = args.to_vec();
        all.extend([arg(&self.partition.0)].into_iter().chain(numbers.iter().map(arg)));
        // The condition has no column, so it is checked once and first, also if there is no row.
        let fence = placeholders(args.len() + 1, 4);
        run(&format!("SELECT * FROM ({sql}) AS asked WHERE {{s}}.is_current({fence})"), &all)
    }

    fn settle(&self) -> Result<(), LogError> {
        if self.progress.settle(TRIES_FOR) {
            return Ok(());
        }
        self.tenure.availability()?;
        Err(self.error(Trouble::Passing("it has not acknowledged the last write".into())))
    }

    fn error(&self, trouble: Trouble) -> LogError {
        match trouble {
            Trouble::Deposed => self.tenure.end_as_deposed(),
            Trouble::Interrupted => self.tenure.end(trouble),
            _ => self.tenure.database().error(trouble),
        }
    }
}

/// An open transaction that sees one moment of the store. After an error, every call fails.
pub(crate) struct Snapshot {
    link: Link,
    reader: Reader,
}

impl Snapshot {
    /// Runs a statement in the transaction: a `SELECT`, or `DECLARE` and `FETCH` of a cursor.
    pub(crate) fn query(&mut self, sql: &str, args: &[Arg<'_>]) -> Result<Vec<Row>, LogError> {
        let rows = self.link.query_connected(sql, args, self.reader.tenure.wait(PAGE_WITHIN));
        rows.map_err(|trouble| self.reader.error(trouble))
    }
}
