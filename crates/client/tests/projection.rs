//! Projections at a real node: the same cases for each database.

use std::{marker::PhantomData, ops::Range, task::Poll, time::Duration};

use handfast_client::{
    Handfast,
    projection::{Database, Error, Failure, Projection, Projector},
    wire::{AppendEvents, EventFilter, NewEvent, StoredEvent},
};
use sqlx::{AssertSqlSafe, Executor as _, Pool};

use crate::{
    barrier::beds::{self, Bed},
    decider::{name, node},
};

const PANICS_AT: i64 = 3;

trait Db: Database {
    const PROJECTION: &'static str;

    fn execute(
        db: &mut Self::Connection,
        sql: String,
    ) -> impl Future<Output = sqlx::Result<()>> + Send;
}

/// A row for each event, without a key: an event that is applied twice is there twice. `v` tells
/// the version.
struct Seen<D, const V: u32> {
    tag: String,
    fails_at: Option<i64>,
    database: PhantomData<fn(D)>,
}

impl<D: Db, const V: u32> Projection for Seen<D, V> {
    type Database = D;
    const NAME: &str = D::PROJECTION;
    const VERSION: u32 = V;
    // `order` is a keyword, and the bed has a table `account`.
    const TABLES: &[&str] = match V {
        1 => &["seen", "order"],
        9 => &["seen", "account"],
        _ => &["seen"],
    };

    fn filter(&self) -> EventFilter {
        EventFilter { tags: vec![self.tag.clone()], ..EventFilter::default() }
    }

    async fn create(&self, db: &mut D::Connection) -> Result<(), Failure> {
        for table in Self::TABLES {
            let columns = format!("only_{V} bigint, n bigint, v bigint");
            D::execute(db, format!("CREATE TABLE {table}__v{V} ({columns})")).await?;
        }
        Ok(())
    }

    async fn apply(&self, db: &mut D::Connection, events: &[StoredEvent]) -> Result<(), Failure> {
        let rows: Vec<_> = events.iter().map(|one| format!("({}, {V})", one.data.text())).collect();
        D::execute(db, Self::sql("INSERT INTO {seen} (n, v) VALUES ").0 + &rows.join(",")).await?;
        match events.iter().any(|event| event.data.read().ok() == self.fails_at) {
            true if self.fails_at == Some(PANICS_AT) => panic!("out of paper"),
            true => Err("a bug".into()),
            false => Ok(()),
        }
    }
}

struct World<D: Db> {
    hf: Handfast,
    bed: Bed,
    pool: Pool<D>,
    tag: String,
}

impl<D: Db> World<D> {
    fn projector<const V: u32>(&self, fails_at: Option<i64>) -> Projector<Seen<D, V>> {
        let seen = Seen { tag: self.tag.clone(), fails_at, database: PhantomData };
        self.hf.projector(seen, self.pool.clone())
    }

    async fn append(&self, numbers: Range<i64>) -> u64 {
        let events = numbers.map(|n| NewEvent::new(&self.tag, "N", &n).unwrap().tag(&self.tag));
        let mut append = AppendEvents { events: events.collect(), ..AppendEvents::default() };
        self.hf.append_events(&mut append).await.unwrap().position
    }

    /// Readers see so many events, each once, from this version.
    #[track_caller]
    fn shows(&self, count: i64, version: i64) {
        let seen = ["count(*)", "count(DISTINCT n)", "max(v)"].map(|what| {
            tokio::task::block_in_place(|| self.bed.sql(&format!("SELECT {what} FROM seen")))
        });
        assert_eq!(seen, [count, count, version].map(Some));
    }

    async fn execute(&self, sql: &str) -> sqlx::Result<()> {
        D::execute(&mut *self.pool.acquire().await?, sql.into()).await
    }

    async fn several_processes_apply_each_event_once(self) {
        let [a, b, c] = [(); 3].map(|()| self.projector::<1>(None));
        let appends = async {
            for n in 0..30 {
                a.reached(self.append(n * 50..n * 50 + 50).await).await;
            }
        };
        tokio::select! {
            () = appends => {}
            ended = async { tokio::try_join!(a.run(), b.run(), c.run()) } => panic!("{ended:?}"),
        }
        self.shows(1_500, 1);
    }

    async fn an_event_that_fails_is_named_and_never_skipped(self) {
        self.projector::<1>(None).catch_up().await.unwrap();
        let last = self.append(0..100).await;
        let failed = self.projector::<1>(Some(60)).catch_up().await;
        assert!(matches!(failed, Err(Error::Apply { position, .. }) if position == last - 39));
        self.shows(60, 1);
        self.projector::<1>(None).catch_up().await.unwrap();
        self.shows(100, 1);
        self.execute("UPDATE handfast_projection SET position = 999999999999").await.unwrap();
        assert!(matches!(self.projector::<1>(None).run().await, Err(Error::Setup(_))));
        self.projector::<2>(None).catch_up().await.unwrap();
        self.shows(100, 2);
    }

    async fn a_panic_is_the_error_of_its_event(self) {
        self.projector::<1>(None).catch_up().await.unwrap();
        self.append(0..10).await;
        let failed = self.projector::<1>(Some(PANICS_AT)).catch_up().await.unwrap_err();
        assert!(failed.to_string().ends_with("not applied: panic: out of paper"), "{failed}");
        self.shows(PANICS_AT, 1);
    }

    async fn a_new_version_takes_over_when_it_is_complete(self) {
        let old = self.projector::<1>(None);
        let last = self.append(0..1_000).await;
        old.catch_up().await.unwrap();
        assert!(self.projector::<2>(Some(700)).catch_up().await.is_err());
        self.shows(1_000, 1);
        let is_postgres = D::PROJECTION == "postgres";
        if is_postgres {
            self.execute("GRANT SELECT ON seen TO PUBLIC").await.unwrap();
        }
        // It does not begin again, so it does not meet this event.
        let new = self.projector::<2>(Some(5));
        let (ended, caught_up, _) =
            tokio::join!(old.run(), new.catch_up(), self.append(1_000..1_100));
        assert!(ended.is_ok() && caught_up.unwrap() >= last, "{ended:?}");
        new.catch_up().await.unwrap();
        self.shows(1_100, 2);
        assert!(matches!(old.catch_up().await, Err(Error::Replaced(2))));
        assert!(self.execute("SELECT 1 FROM seen__v1").await.is_err());
        if is_postgres {
            let may = "SELECT 1 / has_table_privilege('public', 'seen', 'SELECT')::int";
            self.execute(may).await.unwrap();
        }
    }

    async fn a_table_of_the_user_is_never_replaced(self) {
        assert!(matches!(self.projector::<9>(None).catch_up().await, Err(Error::Database(_))));
        assert_eq!(tokio::task::block_in_place(|| self.bed.balance()), 0);
    }

    /// Each try is cut off one wait later than the one before, and loses its connections.
    async fn cut_off_anywhere_it_holds_each_event_once(mut self) {
        self.append(0..200).await;
        self.projector::<1>(None).catch_up().await.unwrap();
        for waits in 1.. {
            self.append(199 + waits..200 + waits).await;
            self.pool = Pool::connect(&self.bed.url).await.unwrap();
            let projector = self.projector::<2>(None);
            let (mut work, mut left) = (Box::pin(projector.catch_up()), waits);
            let cut = std::future::poll_fn(|context| {
                left -= 1;
                if left < 0 { Poll::Ready(None) } else { work.as_mut().poll(context).map(Some) }
            });
            if let Some(ended) = cut.await {
                ended.unwrap();
                return self.shows(200 + waits, 2);
            }
        }
    }
}

macro_rules! suite {
    ($module:ident, $database:ty, $bed:path) => {
        suite!($module, $database, $bed:
            several_processes_apply_each_event_once, an_event_that_fails_is_named_and_never_skipped,
            a_new_version_takes_over_when_it_is_complete, a_table_of_the_user_is_never_replaced,
            cut_off_anywhere_it_holds_each_event_once, a_panic_is_the_error_of_its_event);
    };
    ($module:ident, $database:ty, $bed:path: $($case:ident),*) => {
        mod $module {
            use super::*;

            impl Db for $database {
                const PROJECTION: &'static str = stringify!($module);

                async fn execute(db: &mut Self::Connection, sql: String) -> sqlx::Result<()> {
                    db.execute(sqlx::raw_sql(AssertSqlSafe(sql))).await.map(drop)
                }
            }

            $(#[test]
            fn $case() {
                let Some((bed, hf)) = $bed(stringify!($case)).zip(node()) else { return };
                tokio::runtime::Runtime::new().unwrap().block_on(async {
                    let pool = Pool::<$database>::connect(&bed.url).await.unwrap();
                    let case = World { hf, bed, pool, tag: name() }.$case();
                    tokio::time::timeout(Duration::from_secs(120), case).await.unwrap();
                });
            })*
        }
    };
}

suite!(postgres, sqlx::Postgres, beds::sqlx_postgres);
suite!(mysql, sqlx::MySql, beds::sqlx_mysql);
suite!(sqlite, sqlx::Sqlite, beds::sqlx_sqlite);

#[test]
fn an_existing_table_needs_no_right_to_create() {
    let Some((bed, hf)) = beds::sqlx_postgres("rights").zip(node()) else { return };
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let pool = Pool::<sqlx::Postgres>::connect(&bed.url).await.unwrap();
        let mut world = World { hf, bed, pool, tag: name() };
        world.projector::<1>(None).catch_up().await.unwrap();
        // Every server has this role, which may use the schema but create nothing in it.
        let (schema, role) = (world.bed.name(), "pg_read_all_data");
        let grant = format!("GRANT INSERT, UPDATE ON ALL TABLES IN SCHEMA {schema} TO {role}");
        world.execute(&grant).await.unwrap();
        let options = world.pool.connect_options().as_ref().clone().options([("role", role)]);
        world.pool = Pool::connect_lazy_with(options);
        assert!(world.execute("CREATE TABLE other (v bigint)").await.is_err());
        world.append(0..5).await;
        world.projector::<1>(None).catch_up().await.unwrap();
        world.shows(5, 1);
    });
}

#[test]
fn the_first_schema_of_a_search_path_gets_its_own_positions() {
    let Some((shared, hf)) = beds::sqlx_postgres("shared").zip(node()) else { return };
    let bed = beds::sqlx_postgres("tenant").unwrap();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let pool = Pool::<sqlx::Postgres>::connect(&shared.url).await.unwrap();
        let first = World { hf: hf.clone(), bed: shared, pool, tag: name() };
        first.append(0..5).await;
        first.projector::<1>(None).catch_up().await.unwrap();
        let path = format!("{},{}", bed.name(), first.bed.name());
        let options = first.pool.connect_options().as_ref().clone();
        let pool = Pool::connect_lazy_with(options.options([("search_path", path)]));
        let second = World::<sqlx::Postgres> { hf, bed, pool, tag: first.tag.clone() };
        // Its tables have the names of the shared ones.
        second.projector::<1>(None).catch_up().await.unwrap();
        // With the shared table of positions, this version would replace the shared one.
        second.projector::<2>(None).catch_up().await.unwrap();
        second.shows(5, 2);
        first.shows(5, 1);
    });
}

/// Users run it in a task.
#[allow(dead_code, reason = "it only has to compile")]
fn futures_can_be_spawned(projector: Projector<Seen<sqlx::Postgres, 1>>) {
    tokio::spawn(async move { projector.run().await });
}
