//! The table `handfast_projection`, with a row for each version of a projection.
//!
//! A version is `building`, then `swapping`, then `live`. The transaction that makes it `swapping`
//! ends all earlier versions. The views follow in another one, because MySQL cannot change them in
//! the same; after a crash, that is done again.

use sqlx::{Connection as _, Pool, Transaction, pool::PoolConnection};

use super::{Connection, Error, Projection, database::Dialect};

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
    let mut tx = alone(&mut db).await?;
    let create = format!(
        "CREATE TABLE IF NOT EXISTS handfast_projection (name varchar(64) NOT NULL, version bigint \
         NOT NULL, position bigint NOT NULL, state varchar(16) NOT NULL, table_names text NOT \
         NULL, PRIMARY KEY (name, version)) {}",
        P::Database::ENGINE
    );
    P::Database::run(&mut tx, create).await?;
    let all = select::<P>(&mut tx, "").await?;
    check_others::<P>(&all)?;
    if !all.iter().any(|row| row.name == P::NAME && row.version == P::VERSION) {
        // In MySQL, a crash may have left them.
        drop_tables::<P>(&mut tx, P::TABLES, P::VERSION).await?;
        projection.create(&mut tx).await.map_err(Error::Create)?;
        let (name, version, tables) = (P::NAME, P::VERSION, P::TABLES.join(" "));
        let values = format!("('{name}', {version}, 0, 'building', '{tables}')");
        P::Database::run(&mut tx, format!("INSERT INTO handfast_projection VALUES {values}"))
            .await?;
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
    let locked = format!("{} {}", rows::<P>("="), P::Database::FOR_UPDATE);
    match select::<P>(db, &locked).await?.pop() {
        Some(row) if row.state != State::Replaced => Ok(row),
        _ => {
            check_others::<P>(&select::<P>(db, "").await?)?;
            Err(Error::Setup("its row in `handfast_projection` was deleted".into()))
        }
    }
}

/// Ends the earlier versions when the transaction commits. Returns how far they have come.
pub(super) async fn replace<P: Projection>(db: &mut Connection<P>) -> Result<u64, Error> {
    let earlier = rows::<P>("<");
    let locked = select::<P>(db, &format!("{earlier} {}", P::Database::FOR_UPDATE)).await?;
    P::Database::run(db, format!("UPDATE handfast_projection SET state = 'replaced' {earlier}"))
        .await?;
    Ok(locked.iter().map(|row| row.position).max().unwrap_or(0))
}

/// Writes the row of this version, which must be locked.
pub(super) async fn write<P: Projection>(db: &mut Connection<P>, row: &Row) -> Result<(), Error> {
    let set = format!("position = {}, state = '{}'", row.position, row.state.name());
    P::Database::run(db, format!("UPDATE handfast_projection SET {set} {}", rows::<P>("=")))
        .await?;
    Ok(())
}

/// Gives the views to this version, and drops the tables of earlier ones.
pub(super) async fn swap<P: Projection>(pool: &Pool<P::Database>) -> Result<Row, Error> {
    let mut db = pool.acquire().await?;
    let mut tx = alone(&mut db).await?;
    let quoted = |name: &str| format!("{0}{name}{0}", P::Database::QUOTE);
    let row = lock::<P>(&mut tx).await?;
    if row.state == State::Swapping {
        for name in P::TABLES {
            let show = P::Database::show(&quoted(name), &table(name, P::VERSION));
            P::Database::run(&mut tx, show).await?;
        }
        for old in select::<P>(&mut tx, &rows::<P>("<")).await? {
            for name in &old.tables {
                if !row.tables.contains(name) {
                    let drop = format!("DROP VIEW IF EXISTS {}", quoted(name));
                    P::Database::run(&mut tx, drop).await?;
                }
            }
            drop_tables::<P>(&mut tx, &old.tables, old.version).await?;
        }
        // Not the position: in MySQL, the row is not locked any more.
        let end = format!(
            "DELETE FROM handfast_projection {}; \
             UPDATE handfast_projection SET state = 'live' {} AND state = 'swapping'",
            rows::<P>("<"),
            rows::<P>("="),
        );
        P::Database::run(&mut tx, end).await?;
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
    match D::run(&mut tx, D::LOCK.into()).await? == [["1"]] {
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
        let drop = format!("DROP TABLE IF EXISTS {}", table(name.as_ref(), version));
        P::Database::run(db, drop).await?;
    }
    Ok(())
}

/// Selects the versions of this projection that compare so with this one.
fn rows<P: Projection>(comparison: &str) -> String {
    format!("WHERE name = '{}' AND version {comparison} {}", P::NAME, P::VERSION)
}

async fn select<P: Projection>(db: &mut Connection<P>, which: &str) -> Result<Vec<Row>, Error> {
    let columns = "name, version, position, state, table_names";
    let rows = P::Database::run(db, format!("SELECT {columns} FROM handfast_projection {which}"));
    let rows: Option<_> = rows.await?.iter().map(|columns| Row::read(columns)).collect();
    rows.ok_or_else(|| Error::Setup("`handfast_projection` has a row that cannot be read".into()))
}
