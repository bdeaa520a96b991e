//! The table `handfast_projection`, with a row for each version of a projection.
//!
//! A version is `building`, then `swapping`, then `live`. The transaction that makes it `swapping`
//! ends all earlier versions. The views follow in another one, because MySQL cannot change them in
//! the same; after a crash, that is done again.

use sqlx::{Connection as _, Pool, Transaction, pool::PoolConnection};

use super::{Connection, Error, Projection, catching_panics, database::Dialect};
use crate::sql_file::part;

/// With its version, the name of a table must fit into PostgreSQL's 63 bytes.
const NAME_BYTES_MAX: usize = 48;

/// A version of a projection.
#[derive(Clone, Debug)]
pub(super) struct Row {
    name: String,
    pub version: u32,
    pub position: u64,
    pub state: State,
    tables: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Building,
    Swapping,
    Live,
    /// A later version has taken over, and has not dropped its tables yet.
    Replaced,
}

impl State {
    fn name(self) -> &'static str {
        match self {
            Self::Building => "building",
            Self::Swapping => "swapping",
            Self::Live => "live",
            Self::Replaced => "replaced",
        }
    }
}

impl Row {
    fn read(columns: &[String]) -> Option<Self> {
        let [name, version, position, state, tables] = columns else { return None };
        let states = [State::Building, State::Swapping, State::Live, State::Replaced];
        let tables = tables.split_whitespace().map(|name| is_name(name).then(|| name.into()));
        Some(Self {
            name: name.clone(),
            version: version.parse().ok()?,
            position: position.parse().ok()?,
            state: states.into_iter().find(|known| known.name() == state)?,
            tables: tables.collect::<Option<_>>()?,
        })
    }
}

/// The name of a table in a version.
pub(super) fn table(name: &str, version: u32) -> String {
    format!("{name}__v{version}")
}

/// Names become part of statements.
fn is_name(name: &str) -> bool {
    name.len() <= NAME_BYTES_MAX
        && name.starts_with(|first: char| first.is_ascii_lowercase())
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'))
}

/// The row of this version. If there is none, it is made, with the tables.
pub(super) async fn open<P: Projection>(
    projection: &P,
    pool: &Pool<P::Database>,
) -> Result<Row, Error> {
    if let Some(name) = P::TABLES.iter().chain([&P::NAME]).find(|name| !is_name(name)) {
        return Err(Error::Setup(format!(
            "the name {name:?} must have up to {NAME_BYTES_MAX} of the characters a-z, 0-9 and _, \
             and begin with a letter"
        )));
    }
    let mut db = pool.acquire().await?;
    // In PostgreSQL, its failure would abort the transaction.
    let found = P::Database::run(&mut db, P::Database::FIND_TABLE.into()).await;
    let has_table = found.is_ok_and(|rows| !rows.is_empty());
    let mut tx = alone(&mut db).await?;
    if !has_table {
        run::<P>(&mut tx, "schema", &[]).await?;
    }
    let all = select::<P>(&mut tx, "all").await?;
    check_others::<P>(&all)?;
    if !all.iter().any(|row| row.name == P::NAME && row.version == P::VERSION) {
        // In MySQL, a crash may have left them.
        drop_tables::<P>(&mut tx, P::TABLES, P::VERSION).await?;
        let created = async { projection.create(&mut tx).await };
        catching_panics(created).await.flatten().map_err(Error::Create)?;
        run::<P>(&mut tx, "insert", &[("{tables}", &P::TABLES.join(" "))]).await?;
    }
    let row = lock::<P>(&mut tx).await?;
    tx.commit().await?;
    match row.tables == P::TABLES {
        true => Ok(row),
        false => Err(Error::Setup("`TABLES` has changed: raise `VERSION`".into())),
    }
}

/// Checks that no later version, and no other projection, has this one's place.
fn check_others<P: Projection>(all: &[Row]) -> Result<(), Error> {
    for Row { name, version, state, tables, .. } in all {
        let shared = tables.iter().find(|table| P::TABLES.contains(&table.as_str()));
        if name == P::NAME && *version > P::VERSION && *state != State::Building {
            return Err(Error::Replaced(*version));
        } else if name != P::NAME
            && let Some(table) = shared
        {
            return Err(Error::Setup(format!("`{table}` belongs to the projection `{name}`")));
        }
    }
    Ok(())
}

/// Locks the row of this version until the transaction ends.
pub(super) async fn lock<P: Projection>(db: &mut Connection<P>) -> Result<Row, Error> {
    match select::<P>(db, "lock").await?.pop() {
        Some(row) if row.state != State::Replaced => Ok(row),
        _ => {
            check_others::<P>(&select::<P>(db, "all").await?)?;
            Err(Error::Setup("its row in `handfast_projection` was deleted".into()))
        }
    }
}

/// Ends the earlier versions when the transaction commits. Returns how far they have come.
pub(super) async fn replace<P: Projection>(db: &mut Connection<P>) -> Result<u64, Error> {
    let locked = select::<P>(db, "lock_earlier").await?;
    run::<P>(db, "replace", &[]).await?;
    Ok(locked.iter().map(|row| row.position).max().unwrap_or(0))
}

/// Writes the row of this version, which must be locked.
pub(super) async fn write<P: Projection>(db: &mut Connection<P>, row: &Row) -> Result<(), Error> {
    let position = row.position.to_string();
    run::<P>(db, "write", &[("{position}", &position), ("{state}", row.state.name())]).await?;
    Ok(())
}

/// Gives the views to this version, and drops the tables of earlier ones.
pub(super) async fn swap<P: Projection>(pool: &Pool<P::Database>) -> Result<Row, Error> {
    let mut db = pool.acquire().await?;
    let mut tx = alone(&mut db).await?;
    let row = lock::<P>(&mut tx).await?;
    if row.state == State::Swapping {
        for name in P::TABLES {
            let table = table(name, P::VERSION);
            run::<P>(&mut tx, "show", &[("{view}", name), ("{table}", &table)]).await?;
        }
        for old in select::<P>(&mut tx, "earlier").await? {
            for name in &old.tables {
                if !row.tables.contains(name) {
                    run::<P>(&mut tx, "drop_view", &[("{view}", name)]).await?;
                }
            }
            drop_tables::<P>(&mut tx, &old.tables, old.version).await?;
        }
        // Not the position: in MySQL, the row is not locked any more.
        run::<P>(&mut tx, "finish", &[]).await?;
    }
    tx.commit().await?;
    Ok(Row { state: State::Live, ..row })
}

/// Begins a transaction during which no other process changes tables or views.
async fn alone<D: Dialect>(db: &mut PoolConnection<D>) -> sqlx::Result<Transaction<'_, D>> {
    if D::LOCKS_SESSION {
        db.close_on_drop();
    }
    let mut tx = db.begin_with(D::BEGIN).await?;
    match D::run(&mut tx, part(D::FILE, "alone").into()).await? == [["1"]] {
        true => Ok(tx),
        false => Err(sqlx::Error::Protocol("another projection is changing its tables".into())),
    }
}

async fn drop_tables<P: Projection>(
    db: &mut Connection<P>,
    names: &[impl AsRef<str>],
    version: u32,
) -> sqlx::Result<()> {
    // Later tables may refer to earlier ones.
    for name in names.iter().rev() {
        run::<P>(db, "drop_table", &[("{table}", &table(name.as_ref(), version))]).await?;
    }
    Ok(())
}

/// Runs a part of the dialect's file for this version, with further words replaced.
async fn run<P: Projection>(
    db: &mut Connection<P>,
    name: &str,
    words: &[(&str, &str)],
) -> sqlx::Result<Vec<Vec<String>>> {
    let sql = part(P::Database::FILE, name).replace("{name}", P::NAME);
    let sql = sql.replace("{version}", &P::VERSION.to_string());
    P::Database::run(db, words.iter().fold(sql, |sql, (word, by)| sql.replace(word, by))).await
}

async fn select<P: Projection>(db: &mut Connection<P>, name: &str) -> Result<Vec<Row>, Error> {
    let rows = run::<P>(db, name, &[]);
    let rows: Option<_> = rows.await?.iter().map(|columns| Row::read(columns)).collect();
    rows.ok_or_else(|| Error::Setup("`handfast_projection` has a row that cannot be read".into()))
}
