//! An application's database, with an outbox table.

use std::{
    process::Command,
    time::{Duration, Instant},
};

use serde_json::json;

use crate::{
    Args, Result,
    link::Link,
    orders::{self, CUSTOMERS, PLAIN, Shop},
    saga::Gid,
    site::Topology,
};

/// The longest time from the last call of a run until the database shows its end.
const RECORDED_WITHIN: Duration = Duration::from_secs(60);
const ORDERS: &str = "CREATE TABLE orders \
    (id bigint PRIMARY KEY, customer varchar(100) NOT NULL, amount bigint NOT NULL)";

/// A database server.
#[derive(Clone, Copy, clap::ValueEnum)]
pub enum Product {
    Postgres,
    Mariadb,
}

impl Product {
    /// Its name in the report.
    pub fn name(self) -> &'static str {
        match self {
            Self::Postgres => "PostgreSQL",
            Self::Mariadb => "MariaDB",
        }
    }

    fn server(self, args: &Args) -> Result<&String> {
        let url = match self {
            Self::Postgres => args.postgres.first(),
            Self::Mariadb => args.mariadb.as_ref(),
        };
        Ok(url.ok_or_else(|| format!("no {} server is given", self.name()))?)
    }
}

pub struct Database {
    pub url: String,
    pub link: Link,
    /// The administrator's address for the server.
    server: String,
    /// Unique, so that runs can share a server.
    name: String,
}

/// A transaction that began before the first order.
pub struct Snapshot(Link);

impl Database {
    /// An empty database on a server.
    pub async fn create_empty(args: &Args, product: Product, purpose: &str) -> Result<Self> {
        let server = product.server(args)?.clone();
        let name = format!("bench_{}_{purpose}", std::process::id());
        Link::connect(&server).await?.send(&format!("CREATE DATABASE {name}")).await?;
        let (address, _) = server.rsplit_once('/').ok_or("the server's address has no database")?;
        let url = format!("{address}/{name}");
        Ok(Self { link: Link::connect(&url).await?, url, server, name })
    }

    /// A database with the measured program's own tables, with `orders`, and with `plain_outbox`,
    /// which is like the outbox table.
    pub async fn create(args: &Args, purpose: &str) -> Result<Self> {
        let mut database = Self::create_empty(args, args.outbox.outbox_on, purpose).await?;
        let (dialect, like) = match args.outbox.outbox_on {
            Product::Postgres => ("postgres", "(LIKE handfast_outbox INCLUDING ALL)"),
            Product::Mariadb => ("mysql", "LIKE handfast_outbox"),
        };
        let mut program = Command::new(&args.binary);
        let schema = program.args(["outbox", "schema", "--for", dialect]).output()?;
        if !schema.status.success() {
            return Err(String::from_utf8_lossy(&schema.stderr).into());
        }
        let plain = format!("CREATE TABLE plain_outbox {like}");
        database.link.send_each(&[String::from_utf8(schema.stdout)?, plain, ORDERS.into()]).await?;
        Ok(database)
    }

    /// Starts a node that drains the table.
    pub async fn start_shop(&self, args: &Args) -> Result<Shop> {
        start_shop(args, &self.url, true).await
    }

    /// Inserts so many starts with one statement.
    pub async fn fill(&mut self, rows: u64) -> Result<()> {
        let numbers = Gid::reserve(rows);
        let (first, last) = (numbers.start, numbers.end - 1);
        let source = match self.link {
            Link::Postgres(_) => format!("generate_series({first}, {last}) seq"),
            Link::Mysql(..) => format!("seq_{first}_to_{last}"),
        };
        // Each of these values ends the SQL string around it, and begins the next one.
        let gid = format!("', {GID_OF_SEQ}, '");
        let customer = format!("', left(md5(concat(seq % {CUSTOMERS})), 16), '@example.test");
        let request = format!("concat('{}')", start_request(&gid, &customer));
        let insert =
            format!("INSERT INTO handfast_outbox (request) SELECT {request} FROM {source}");
        self.link.send(&insert).await.map(drop)
    }

    /// Opens a snapshot that keeps all later rows from being removed.
    pub async fn open_snapshot(&mut self) -> Result<Snapshot> {
        let mut link = Link::connect(&self.url).await?;
        link.send(match link {
            Link::Postgres(_) => "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1",
            Link::Mysql(..) => "START TRANSACTION WITH CONSISTENT SNAPSHOT",
        })
        .await?;
        self.link.send("INSERT INTO orders VALUES (0, 'after the snapshot', 0)").await?;
        Ok(Snapshot(link))
    }

    /// Waits until the node has deleted all rows.
    pub async fn until_empty(&mut self) -> Result<()> {
        self.until_count("handfast_outbox", 0).await
    }

    /// Waits until there are so many `rows`: a table, with or without a condition.
    pub async fn until_count(&mut self, rows: &str, wanted: u64) -> Result<()> {
        let began = Instant::now();
        loop {
            let found = count(&mut self.link, rows).await?;
            if found == wanted {
                return Ok(());
            }
            if began.elapsed() > RECORDED_WITHIN {
                return Err(format!("{rows} has {found} rows, not {wanted}").into());
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Drops it, so that its vacuum or purge does not slow the next measurement.
    pub async fn remove(self) -> Result<()> {
        let force = if self.link.is_postgres() { " WITH (FORCE)" } else { "" };
        let statement = format!("DROP DATABASE {}{force}", self.name);
        Link::connect(&self.server).await?.send(&statement).await.map(drop)
    }
}

impl Snapshot {
    /// Fails if the snapshot has not lasted until now.
    pub async fn check_and_end(mut self) -> Result<()> {
        if count(&mut self.0, "orders").await? > 0 {
            return Err("the snapshot has not stayed open".into());
        }
        self.0.send("ROLLBACK").await.map(drop)
    }
}

/// [`orders::gid`] in SQL, for the number in the column `seq`.
pub const GID_OF_SEQ: &str = "concat('b-', lpad(concat(seq), 12, '0'), '-0')";

/// A row's `request`, as the SDKs write it.
pub fn start_request(gid: &str, customer: &str) -> String {
    json!({ "start": PLAIN, "version": 1, "gid": gid, "input": orders::input(customer) })
        .to_string()
}

/// Starts a node with the database at `url` as a resource.
pub async fn start_shop(args: &Args, url: &str, drains: bool) -> Result<Shop> {
    let flags =
        vec![format!("--resource=shop={url}"), format!("--set=resources.shop.outbox={drains}")];
    Shop::start(args, Topology::Directory, flags, &[orders::saga(PLAIN)]).await
}

async fn count(link: &mut Link, rows: &str) -> Result<u64> {
    let count = link.send(&format!("SELECT concat(count(*)) FROM {rows}")).await?;
    Ok(count.unwrap_or_default().parse()?)
}
