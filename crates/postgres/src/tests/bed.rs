//! A store of a test's own, and what the tests do with it.

use std::{
    env, thread,
    time::{Duration, Instant},
};

use handfast_core::{id::Cluster, machine::Summary};
use handfast_log::{
    Batch, Change, LogError, NodeLog,
    conformance::Disk,
    transfer::{Import, LogItem},
};
use handfast_storage::LogName;
use xtask::{
    process::Interrupt,
    servers::{Options, POSTGRES, Server, Servers},
};

use crate::{
    StoreSettings,
    args::{arg, random},
    database::Database,
    link::Wait,
    log, schema,
    tenure::{Epoch, Tenure},
};

const PATIENCE: Duration = Duration::from_secs(60);

/// The server that all tests share.
pub fn shared_url() -> String {
    let urls = env::var("HANDFAST_TEST_POSTGRES").expect("run the tests with `cargo xtask test`");
    urls.split(',').next().unwrap().into()
}

/// A server for one test, which lives as long as its thread.
pub fn own_server() -> Server {
    let options = Options::of([POSTGRES.in_this_round()]);
    Servers::start(&options, &Interrupt::default()).unwrap().0.remove(0)
}

pub fn settings(url: &str) -> StoreSettings {
    let (schema, cluster) = (format!("test_{:x}", random()), Cluster::new("shop").ok());
    StoreSettings { schema, cluster, accept_unreplicated: true, ..StoreSettings::new(url) }
}

pub fn run(database: &Database, sql: &str) {
    database.link().script(sql, Wait::up_to(PATIENCE)).unwrap();
}

pub fn count(database: &Database, sql: &str) -> i64 {
    database.query(sql, &[]).unwrap()[0].get(0)
}

/// Waits for a change that no event announces.
pub fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    let began = Instant::now();
    while !is_so() {
        assert!(began.elapsed() < PATIENCE, "not in time: {what}");
        thread::sleep(Duration::from_millis(10));
    }
}

/// Its schema is dropped with it.
pub struct Bed(pub Database);

impl Bed {
    pub fn new() -> Self {
        Self::with(&settings(&shared_url()))
    }

    pub fn with(settings: &StoreSettings) -> Self {
        let database = Database::new(settings).unwrap();
        schema::prepare(&database).unwrap();
        Self(database)
    }

    /// The same store with other settings.
    pub fn through(&self, change: impl FnOnce(&mut StoreSettings)) -> Database {
        let mut settings = self.0.settings().clone();
        change(&mut settings);
        Database::new(&settings).unwrap()
    }

    pub fn take(&self) -> Tenure {
        Tenure::new(&self.0, self.next_epoch(), None)
    }

    /// Deposes the owner.
    pub fn next_epoch(&self) -> Epoch {
        let sql = "UPDATE {s}.partition SET epoch_id = $1, \
                   epoch = greatest(epoch, (SELECT epoch_floor FROM {s}.meta)) + 1 RETURNING epoch";
        let id = random();
        let rows = self.0.query(sql, &[arg(&id.cast_signed())]).unwrap();
        Epoch { number: rows[0].get::<_, i64>(0).try_into().unwrap(), id }
    }

    pub fn state(&self) -> String {
        schema::read_meta(&self.0).unwrap().state
    }
}

impl Drop for Bed {
    fn drop(&mut self) {
        let sql = "SET LOCAL client_min_messages = error; DROP SCHEMA {s} CASCADE";
        // The test may have ended its server.
        let _ = self.0.link().script(sql, Wait::up_to(Duration::from_secs(10)));
    }
}

impl Disk for Bed {
    fn open(&self) -> Result<Box<dyn NodeLog>, LogError> {
        log::open(&self.take(), LogName::Transactions)
    }

    fn import(&self) -> Result<Box<dyn Import<LogItem>>, LogError> {
        log::import(&self.take(), LogName::Transactions)
    }
}

pub fn open(tenure: &Tenure) -> Box<dyn NodeLog> {
    log::open(tenure, LogName::Transactions).unwrap()
}

/// One record of an open stream.
pub fn change(stream: &str) -> Change {
    let (records, summary) = (vec!["{}".into()], Summary { state: "working", label: "".into() });
    Change { stream: stream.into(), records, snapshot: false, open: true, kept: false, summary }
}

pub fn batch(changes: impl IntoIterator<Item = Change>) -> Batch {
    let mut batch = Batch::default();
    changes.into_iter().for_each(|change| batch.push(change));
    batch
}

/// Appends one record, and returns its position.
pub fn append(log: &mut dyn NodeLog, stream: &str) -> Result<u64, LogError> {
    log.append(&batch([change(stream)]), 1).map(|positions| positions.start)
}

pub fn versions(log: &mut dyn NodeLog, stream: &str) -> Vec<u64> {
    log.read(stream).unwrap().iter().map(|entry| entry.version).collect()
}

/// The message of an error that must be [`LogError::Unusable`].
pub fn unusable<T>(result: Result<T, LogError>) -> String {
    match result.map(drop) {
        Err(error @ LogError::Unusable { .. }) => error.to_string(),
        other => panic!("{other:?}"),
    }
}
