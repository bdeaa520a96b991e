//! Stores for tests: schemas of the test's own.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use handfast_events::{
    NodeStore,
    conformance::Home,
    tables::{TableImport, TableStore},
    transfer::EventItem,
};
use handfast_log::{LogError, transfer::Import};
use handfast_storage::StoreName;
use parking_lot::Mutex;

use crate::{
    StoreSettings,
    args::random,
    database::Database,
    events::{EventTables, TABLES},
    link::Wait,
    schema,
    tenure::{Epoch, Tenure},
};

/// Schemas that are dropped with the last store.
pub struct Bed {
    admin: Database,
    name: String,
    url: String,
    has_database: bool,
    count: AtomicUsize,
    /// Emptying a schema is much quicker than making one.
    unused: Mutex<Vec<Database>>,
}

pub fn run(database: &Database, sql: &str) {
    let done = database.link().script(sql, Wait::up_to(std::time::Duration::from_secs(120)));
    done.map_err(|trouble| database.error(trouble)).unwrap();
}

impl Bed {
    /// `None` if there is no server.
    pub fn new() -> Option<Arc<Self>> {
        Self::in_database(None)
    }

    /// With options, it makes a database of its own, which takes longer.
    pub fn in_database(options: Option<&str>) -> Option<Arc<Self>> {
        let url = &handfast_testkit::server_url("HANDFAST_TEST_POSTGRES")?;
        let admin = Database::new(&StoreSettings::new(url)).unwrap();
        let name = format!("events_{:x}", random());
        let url = options.map_or(url.into(), |options| {
            run(&admin, &format!("CREATE DATABASE {name} TEMPLATE template0 {options}"));
            format!("{}/{name}", url.rsplit_once('/').unwrap().0)
        });
        let (has_database, (count, unused)) = (options.is_some(), Default::default());
        Some(Arc::new(Self { admin, name, url, has_database, count, unused }))
    }

    /// An empty store.
    pub fn place(self: &Arc<Self>, name: StoreName) -> Place {
        let database = self.unused.lock().pop().unwrap_or_else(|| {
            let mut settings = StoreSettings::new(&self.url);
            settings.schema =
                format!("{}_{}", self.name, self.count.fetch_add(1, Ordering::Relaxed));
            settings.accept_unreplicated = true;
            let database = Database::new(&settings).unwrap();
            schema::prepare(&database).unwrap();
            database
        });
        let place = Place { bed: Arc::clone(self), database, name };
        take_over(&place.database);
        run(&place.database, &TABLES.map(|table| format!("DELETE FROM {{s}}.{table};")).concat());
        place
    }
}

impl Drop for Bed {
    fn drop(&mut self) {
        if self.has_database {
            return run(&self.admin, &format!("DROP DATABASE {} WITH (FORCE)", self.name));
        }
        self.unused.lock().iter().for_each(|database| run(database, "DROP SCHEMA {s} CASCADE"));
    }
}

/// Deposes the owner.
pub fn take_over(database: &Database) -> Tenure {
    let sql = "UPDATE {s}.partition SET epoch = epoch + 1 RETURNING epoch";
    let number: i64 = database.query(sql, &[]).unwrap()[0].get(0);
    Tenure::new(database, Epoch { number: number.try_into().unwrap(), id: 0 }, None)
}

/// Where one event store is kept.
pub struct Place {
    bed: Arc<Bed>,
    pub database: Database,
    name: StoreName,
}

impl Place {
    pub fn tables(&self) -> EventTables {
        EventTables::open(&take_over(&self.database), self.name).unwrap()
    }

    pub fn store(&self) -> Arc<TableStore> {
        Arc::new(TableStore::open(self.tables()).unwrap())
    }

    /// The same schema, for a node with other settings.
    pub fn with(&self, change: impl FnOnce(&mut StoreSettings)) -> Database {
        let mut settings = self.database.settings().clone();
        change(&mut settings);
        Database::new(&settings).unwrap()
    }

    pub fn count(&self, rows: &str) -> i64 {
        self.database.query(&format!("SELECT count(*) FROM {{s}}.{rows}"), &[]).unwrap()[0].get(0)
    }
}

impl Home for Place {
    fn open(&self) -> Result<Arc<dyn NodeStore>, LogError> {
        Ok(Arc::new(TableStore::open(self.tables())?))
    }

    fn import(&self) -> Result<Box<dyn Import<EventItem>>, LogError> {
        Ok(Box::new(TableImport::new(self.tables())))
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.bed.unused.lock().push(self.database.clone());
    }
}
