//! Two databases with accounts, and a node over them. The node and the application are ordinary
//! users, with the rights that the manual lists.

use std::{cell::Cell, fs::File, os::unix::fs::FileExt as _, path::Path, sync::Arc};

use handfast_client::Handfast;
use tempfile::TempDir;

use crate::{
    Result,
    bank::{check_total, eventually, open_accounts, total},
    link::Link,
    node::{self, PREALLOCATED, Process},
};

/// The names of the resources, which the branches have too.
pub const RESOURCES: [&str; 2] = ["checking", "savings"];

pub struct Bank {
    pub node: Process,
    pub client: Handfast,
    /// The name of the database server in the report.
    pub product: &'static str,
    pub databases: [Database; 2],
    /// The number of transfers that were begun, and of those that committed.
    pub begun: Cell<u64>,
    pub moved: Cell<u64>,
    decisions: Arc<File>,
    _dir: TempDir,
}

pub struct Database {
    /// The administrator's address for the server.
    server: String,
    /// Unique, so that runs can share a server. The names of its users begin with it.
    name: String,
}

impl Bank {
    pub async fn start(binary: &Path, servers: [&String; 2]) -> Result<Self> {
        let name = |side: usize| format!("bench_{}_{side}", std::process::id());
        let databases = [0, 1].map(|at| Database { server: servers[at].clone(), name: name(at) });
        let mut link = Link::connect(servers[0]).await?;
        let product = match link.send("SELECT version()").await?.unwrap_or_default() {
            _ if link.is_postgres() => "PostgreSQL",
            version if version.contains("MariaDB") => "MariaDB",
            _ => "MySQL",
        };
        let mut flags = Vec::new();
        for (database, resource) in databases.iter().zip(RESOURCES) {
            database.create(product).await?;
            flags.push(format!("--resource={resource}={}", database.url("node")?));
            flags.push(format!("--set=resources.{resource}.session_leases=true"));
        }
        let dir = node::directory()?;
        let node = Process::start(binary, "serve", &dir.path().join("node"), &flags).await?;
        for database in &databases {
            database.allow_marks().await?;
        }
        let decisions = Arc::new(node::preallocated(&dir.path().join("decisions"))?);
        let (begun, moved) = Default::default();
        let client = Handfast::connect(&node.url).await?;
        Ok(Self { node, client, product, databases, begun, moved, decisions, _dir: dir })
    }

    /// Syncs a decision of two-phase commit by hand. Callers do not wait for each other.
    pub async fn decide(&self, number: u64) -> Result<()> {
        let (file, record) = (Arc::clone(&self.decisions), number.to_le_bytes());
        let write = move || {
            file.write_all_at(&record, number * 8 % PREALLOCATED)?;
            file.sync_data()
        };
        Ok(tokio::task::spawn_blocking(write).await??)
    }

    /// Checks that nothing stays prepared, and that the books have exactly the transfers that were
    /// reported as committed.
    pub async fn verify(&self) -> Result<()> {
        let moved = i64::try_from(self.moved.get())?;
        for (database, expected) in self.databases.iter().zip([-moved, moved]) {
            let mut link = database.administer().await?;
            let nothing_prepared = match link.is_postgres() {
                true => {
                    "DO 'BEGIN ASSERT NOT EXISTS (SELECT FROM pg_prepared_xacts \
                     WHERE database = current_database()), ''branches stay prepared''; END'"
                }
                // `XA RECOVER` does not show the database, but each branch has locked an account.
                false => "SELECT concat(sum(balance)) FROM account FOR UPDATE NOWAIT",
            };
            eventually(async || link.send(nothing_prepared).await.map(drop)).await?;
            check_total(total(&mut link).await?, expected)?;
        }
        Ok(())
    }

    /// Stops the node, and drops the databases and their users.
    pub async fn remove(self) -> Result<()> {
        self.node.terminate().await?;
        for Database { server, name } in &self.databases {
            let mut link = Link::connect(server).await?;
            let force = if link.is_postgres() { "WITH (FORCE)" } else { "" };
            link.send(&format!("DROP DATABASE {name} {force}")).await?;
            link.send(&format!("DROP USER {name}_node, {name}_shop")).await?;
        }
        Ok(())
    }
}

impl Database {
    /// The address for the user `node` or `shop`.
    pub fn url(&self, user: &str) -> Result<String> {
        let Self { server, name } = self;
        let (scheme, _) = server.split_once("://").ok_or("an address needs a scheme")?;
        let host = server.rsplit_once('@').and_then(|(_, rest)| rest.split_once('/'));
        let (host, _) = host.ok_or("an address needs a user and a database")?;
        Ok(format!("{scheme}://{name}_{user}@{host}/{name}"))
    }

    async fn administer(&self) -> Result<Link> {
        let (server, _) = self.server.rsplit_once('/').ok_or("an address needs a database")?;
        Link::connect(&format!("{server}/{}", self.name)).await
    }

    async fn create(&self, product: &str) -> Result<()> {
        let name = &self.name;
        Link::connect(&self.server).await?.send(&format!("CREATE DATABASE {name}")).await?;
        let mut link = self.administer().await?;
        open_accounts(&mut link).await?;
        let rights = match product {
            "PostgreSQL" => format!(
                "GRANT USAGE, CREATE ON SCHEMA public TO {name}_node;
                 GRANT {name}_shop TO {name}_node"
            ),
            "MariaDB" => format!(
                "GRANT SELECT, INSERT, UPDATE, DELETE ON {name}.* TO {name}_node;
                 GRANT CREATE, ALTER ON {name}.handfast_marker TO {name}_node;
                 GRANT PROCESS, CONNECTION ADMIN ON *.* TO {name}_node"
            ),
            _ => format!(
                "GRANT SELECT, INSERT, UPDATE, DELETE ON {name}.* TO {name}_node;
                 GRANT CREATE, ALTER ON {name}.handfast_marker TO {name}_node;
                 GRANT PROCESS, CONNECTION_ADMIN, XA_RECOVER_ADMIN ON *.* TO {name}_node;
                 GRANT SELECT ON performance_schema.data_lock_waits TO {name}_node"
            ),
        };
        let setup = format!(
            "CREATE USER {name}_node; CREATE USER {name}_shop;
             GRANT SELECT, UPDATE ON account TO {name}_shop; {rights}"
        );
        link.send(&setup).await.map(drop)
    }

    /// The node creates the marker table when it has connected.
    async fn allow_marks(&self) -> Result<()> {
        let grant = format!("GRANT INSERT ON handfast_marker TO {}_shop", self.name);
        let mut link = self.administer().await?;
        eventually(async || link.send(&grant).await.map(drop)).await
    }
}
