//! Reads and deletes the rows of the table `handfast_outbox`, on a connection of its own. No
//! statement waits for a transaction of an application, or makes one wait.

use std::time::Duration;

use handfast_core::outbox::ReadFloor;
use tokio::time::timeout;

use crate::{Finding, Level, Settings, mysql, postgres};

/// The most rows of one read. With 1000 values in a list, MariaDB would plan a `DELETE` otherwise.
pub const PAGE_ROWS: usize = 512;
/// A read returns requests up to this size at once, and asks for longer ones afterwards.
pub(crate) const SHORT_BYTES: usize = 8 * 1024;
/// About the most bytes of longer requests in one page.
const LONG_BYTES_PER_PAGE: usize = 8 * 1024 * 1024;
/// A survey walks over all deleted rows that the database still keeps.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(120);

/// The rows that the node takes. It *sets aside* all others, which stay in the table.
#[derive(Clone, Copy)]
pub struct RowLimits {
    /// The longest request.
    pub bytes_max: usize,
    /// The greatest age, in ms.
    pub age_ms_max: u64,
}

/// A committed row.
pub struct OutboxRow {
    /// Its position.
    pub number: i64,
    /// Its identity, also in a restored database.
    pub id: String,
    /// The time since its insertion, by the database's clock.
    pub age_ms: u64,
    pub(crate) bytes: usize,
    /// `None` if the row is set aside.
    pub request: Option<Vec<u8>>,
}

/// The rows that a read asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum WantedRows {
    /// All of them.
    All,
    /// The signals and cancellations, and other rows whose text has the same words.
    SignalsAndCancellations,
}

impl WantedRows {
    /// What follows another condition in SQL.
    pub(crate) fn condition(self) -> &'static str {
        match self {
            Self::All => "",
            Self::SignalsAndCancellations => {
                r#"AND (request LIKE '%"signal"%' OR request LIKE '%"cancel"%')"#
            }
        }
    }
}

/// The first rows above a floor, by their numbers.
pub struct OutboxPage {
    /// The rows.
    pub rows: Vec<OutboxRow>,
    /// Whether further rows may follow.
    pub is_full: bool,
    /// Whether the rows are the oldest instead, because the table's numbers have begun again.
    pub is_by_time: bool,
}

/// What is in the table up to some number.
#[derive(Default)]
pub struct OutboxSurvey {
    /// The cluster that owns the table.
    pub owner: Option<String>,
    /// How many rows are too long, and the number of the first.
    pub too_long: Option<(i64, i64)>,
    /// How many other rows are too old, and the number of the first.
    pub too_old: Option<(i64, i64)>,
    /// The age of the oldest row that is set aside.
    pub oldest_aside_ms: Option<u64>,
    /// The lowest number of a row that is not set aside.
    pub first_takeable: Option<i64>,
}

/// Why the table cannot be used. It has no secrets.
#[derive(Debug, thiserror::Error)]
pub enum OutboxFault {
    /// One of the two tables does not exist.
    #[error("{0}; create the tables with the SQL of `handfast outbox schema`")]
    Missing(String),
    /// The node's user lacks a right.
    #[error(
        "{0}; the node's user needs SELECT and DELETE on `handfast_outbox`, and SELECT and INSERT \
         on `handfast_outbox_owner`"
    )]
    Denied(String),
    /// Another cluster drains it.
    #[error(
        "the table belongs to the cluster `{0}`; if that one drains it no more, hand it over with \
         `DELETE FROM handfast_outbox_owner`; this cluster then runs the rows that are in \
         `handfast_outbox`, so first delete those of a copied database"
    )]
    OtherOwner(String),
    /// Anything else, such as a lost connection.
    #[error("{0}")]
    Failed(String),
}

/// The outbox table of one database. After an error it must be opened again.
pub struct OutboxTable {
    server: OutboxConnection,
    limits: RowLimits,
    statement_timeout: Duration,
}

enum OutboxConnection {
    Postgres(postgres::outbox::PostgresOutbox),
    Mysql(mysql::outbox::MysqlOutbox),
}

/// Calls the method of either server, for a bounded time.
macro_rules! ask {
    ($table:expr, $within:expr, $method:ident($($argument:expr),*)) => {
        in_time($within, async {
            match &mut $table.server {
                OutboxConnection::Postgres(server) => server.$method($($argument),*).await,
                OutboxConnection::Mysql(server) => server.$method($($argument),*).await,
            }
        })
        .await
    };
}

mod copies;

pub use copies::CopiedPage;
pub(crate) use copies::{COPIES_CHECKS, PAGES_PER_READ, PRUNED_AT_ONCE};

impl OutboxTable {
    /// Connects, and makes this cluster the owner of the table, unless it has one.
    ///
    /// # Errors
    /// The table cannot be drained.
    pub async fn open(settings: &Settings, limits: RowLimits) -> Result<Self, OutboxFault> {
        let mut table = Self::connect(settings, limits).await?;
        let statement_timeout = table.statement_timeout;
        let cluster = settings.cluster.to_string();
        match ask!(table, statement_timeout, claim(&cluster))? {
            owner if owner == cluster => Ok(table),
            owner => Err(OutboxFault::OtherOwner(owner)),
        }
    }

    /// Connects, whoever owns the table.
    ///
    /// # Errors
    /// The database could not be reached.
    pub async fn connect(settings: &Settings, limits: RowLimits) -> Result<Self, OutboxFault> {
        let statement_timeout = settings.statement_timeout;
        let connect = async {
            Ok(match settings.url.starts_with("postgres") {
                true => OutboxConnection::Postgres(postgres::outbox::connect(settings).await?),
                false => OutboxConnection::Mysql(mysql::outbox::connect(settings).await?),
            })
        };
        let server = in_time(settings.connect_timeout + statement_timeout, connect).await?;
        Ok(Self { server, limits, statement_timeout })
    }

    /// For a database whose table the node does not drain: warns if that has rows, and no owner.
    pub async fn check_unread(settings: &Settings, limits: RowLimits) -> Option<Finding> {
        let mut table = Self::connect(settings, limits).await.ok()?;
        let survey = table.survey(i64::MAX).await.ok()?;
        let has_rows = survey.first_takeable.is_some() || survey.oldest_aside_ms.is_some();
        (has_rows && survey.owner.is_none()).then(|| {
            let message = "the table `handfast_outbox` has rows, and no cluster reads it";
            let cure =
                format!("set `resources.{}.outbox = true`; those rows then run", settings.name);
            Finding::new(Level::Warning, "outbox_unread", message, cure)
        })
    }

    /// Checks whether the table can be drained. It deletes no row.
    pub async fn check(settings: &Settings, limits: RowLimits) -> Finding {
        let tried = async {
            let mut table = Self::open(settings, limits).await?;
            table.read(i64::MAX, WantedRows::All).await?;
            ask!(table, table.statement_timeout, check())
        };
        let (code, fault) = match tried.await {
            Ok(open_roles) if open_roles.is_empty() => {
                return Finding::new(Level::Ok, "outbox", "the outbox table can be drained", "");
            }
            Ok(open_roles) => {
                let roles = open_roles.join(", ");
                let message = format!("whoever has one of these roles can start sagas: {roles}");
                let tables = "handfast_outbox, handfast_outbox_owner, handfast_outbox_taken";
                let cure = format!("REVOKE ALL ON {tables} FROM {roles}");
                return Finding::new(Level::Warning, "outbox_open", message, cure);
            }
            Err(fault @ OutboxFault::Missing(_)) => ("outbox_missing", fault),
            Err(fault @ OutboxFault::Denied(_)) => ("permission", fault),
            Err(fault @ OutboxFault::OtherOwner(_)) => ("outbox_of_other_cluster", fault),
            Err(fault @ OutboxFault::Failed(_)) => ("check_failed", fault),
        };
        Finding::new(Level::Error, code, format!("the outbox cannot be drained: {fault}"), "")
    }

    /// The highest number up to which no writer can still commit a row, as far as is known.
    ///
    /// # Errors
    /// The database could not be asked.
    pub async fn settled(&mut self, floor: ReadFloor) -> Result<i64, OutboxFault> {
        ask!(self, self.statement_timeout, settled(floor, self.limits))
    }

    /// The first committed rows above `floor`.
    ///
    /// # Errors
    /// The database could not be asked.
    pub async fn read(
        &mut self,
        floor: i64,
        wanted: WantedRows,
    ) -> Result<OutboxPage, OutboxFault> {
        // After a connection the floor is 0, so a read may have as far to walk as a survey.
        let mut rows = ask!(self, SURVEY_TIMEOUT, read(floor, wanted))?;
        let mut is_by_time = false;
        // MariaDB and MySQL never give a number below that of a row.
        if let (OutboxConnection::Postgres(server), WantedRows::All) = (&self.server, wanted)
            && let Some(oldest) =
                in_time(SURVEY_TIMEOUT, server.read_if_renumbered(floor, &rows, self.limits))
                    .await?
        {
            (rows, is_by_time) = (oldest, true);
        }
        let mut is_full = rows.len() == PAGE_ROWS;
        let mut long = Vec::new();
        let mut long_bytes = 0;
        let mut end = rows.len();
        for (at, row) in rows.iter_mut().enumerate() {
            if row.bytes > self.limits.bytes_max || row.age_ms > self.limits.age_ms_max {
                row.request = None;
            } else if row.request.is_none() && long_bytes >= LONG_BYTES_PER_PAGE {
                end = at;
                break;
            } else if row.request.is_none() {
                long_bytes += row.bytes;
                long.push(row.number);
            }
        }
        is_full |= end < rows.len();
        rows.truncate(end);
        if !long.is_empty() {
            let bytes_max = self.limits.bytes_max;
            for (number, id, request) in
                ask!(self, self.statement_timeout, requests(&long, bytes_max))?
            {
                if let Some(row) = rows.iter_mut().find(|row| row.number == number && row.id == id)
                {
                    row.request = Some(request);
                }
            }
        }
        Ok(OutboxPage { rows, is_full, is_by_time })
    }

    /// Deletes rows whose requests are stored.
    ///
    /// # Errors
    /// They may be deleted or not.
    pub async fn delete(&mut self, rows: &[&OutboxRow]) -> Result<(), OutboxFault> {
        ask!(self, self.statement_timeout, delete(rows))
    }

    /// Looks at all rows up to this number.
    ///
    /// # Errors
    /// The database could not be asked.
    pub async fn survey(&mut self, up_to: i64) -> Result<OutboxSurvey, OutboxFault> {
        ask!(self, SURVEY_TIMEOUT, survey(up_to, self.limits))
    }
}

/// The query of a survey. `bytes` and `age_ms` are the server's expressions for a row.
pub(crate) fn survey_query(bytes: &str, age_ms: &str, up_to: i64, limits: RowLimits) -> String {
    let is_long = format!("({bytes} > {})", limits.bytes_max);
    let is_old = format!("NOT {is_long} AND {age_ms} > {}", limits.age_ms_max);
    format!(
        "SELECT (SELECT cluster FROM handfast_outbox_owner), \
         COUNT(CASE WHEN {is_long} THEN 1 END), MIN(CASE WHEN {is_long} THEN number END), \
         COUNT(CASE WHEN {is_old} THEN 1 END), MIN(CASE WHEN {is_old} THEN number END), \
         MAX(CASE WHEN {is_long} OR {is_old} THEN {age_ms} END), \
         MIN(CASE WHEN NOT ({is_long} OR {is_old}) THEN number END) \
         FROM handfast_outbox WHERE number <= {up_to}"
    )
}

impl OutboxSurvey {
    /// From the columns of [`survey_query`].
    pub(crate) fn new(owner: Option<String>, numbers: [Option<i64>; 6]) -> Self {
        let [long_count, first_long, old_count, first_old, oldest_ms, first_takeable] = numbers;
        Self {
            owner,
            too_long: long_count.zip(first_long),
            too_old: old_count.zip(first_old),
            oldest_aside_ms: oldest_ms.map(|ms| ms.try_into().unwrap_or(0)),
            first_takeable,
        }
    }
}

impl OutboxRow {
    pub(crate) fn new(
        (number, id): (i64, String),
        age_ms: i64,
        bytes: i64,
        request: Option<Vec<u8>>,
    ) -> Self {
        let age_ms = age_ms.try_into().unwrap_or(0);
        Self { number, id, age_ms, bytes: bytes.try_into().unwrap_or(usize::MAX), request }
    }
}

async fn in_time<T>(
    limit: Duration,
    answer: impl Future<Output = Result<T, OutboxFault>>,
) -> Result<T, OutboxFault> {
    let late = |_| OutboxFault::Failed(format!("no answer within {limit:?}"));
    timeout(limit, Box::pin(answer)).await.map_err(late)?
}
