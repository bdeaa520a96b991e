//! All that is around the nodes: the store, two databases, a broker and the service.

use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    net::TcpStream,
    path::Path,
    process::Command,
    sync::Arc,
};

use xtask::{
    Result,
    process::{Interrupt, output},
    servers::{Kind, MARIADB, NATS, Options, POSTGRES, Server, Servers},
};

use super::{PATIENCE, service::Service};

/// The kinds of the servers, in the order of the fields of [`World`].
pub const KINDS: [&Kind; 5] = [&POSTGRES, &POSTGRES, &POSTGRES, &MARIADB, &NATS];
/// The accounts of plain transfers, from 0.
pub const ACCOUNTS: u64 = 40;
/// The accounts of serializable transfers, which follow them.
pub const VAULTS: u64 = 4;
/// The keys of each kind: of ordered deliveries, of locks, and of streams.
pub const KEYS: u64 = 3;

/// The servers.
pub struct World {
    pub store: Server,
    standby: Server,
    pub postgres: Server,
    mariadb: Server,
    broker: Server,
    pub service: Arc<Service>,
}

impl World {
    /// Starts them, and opens the books.
    pub fn start(interrupt: &Interrupt) -> Result<Self> {
        let servers = Servers::start(&Options::of(KINDS), interrupt)?.0;
        let Ok([mut store, mut standby, postgres, mariadb, broker]) = <[_; 5]>::try_from(servers)
        else {
            return Err("a server is missing".into());
        };
        store.replicate_to(&mut standby)?;
        let world = Self { store, standby, postgres, mariadb, broker, service: Service::start()? };
        world.admit_nodes()?;
        let zeros = |rows: u64| (0..rows).map(|id| format!("({id}, 0)")).collect::<Vec<_>>();
        // `entry` has no unique key, so that work that is done twice shows.
        world.in_both(&format!(
            "CREATE TABLE account (id bigint PRIMARY KEY, balance bigint NOT NULL);
             CREATE TABLE entry (gid varchar(64), account bigint, amount bigint);
             INSERT INTO account VALUES {}",
            zeros(ACCOUNTS + VAULTS).join(", ")
        ))?;
        world.postgres.psql(&format!(
            "CREATE TABLE counter (id bigint PRIMARY KEY, turn bigint NOT NULL);
             CREATE TABLE turn (gid text, key bigint, turn bigint);
             INSERT INTO counter VALUES {}",
            zeros(KEYS).join(", ")
        ))?;
        world.make_stream()?;
        Ok(world)
    }

    /// The servers begin by admitting only 127.0.0.1.
    fn admit_nodes(&self) -> Result<()> {
        for server in [&self.store, &self.postgres] {
            let rules = server.directory().join("data/pg_hba.conf");
            writeln!(
                fs::File::options().append(true).open(rules)?,
                "host all all 127.40.0.0/24 trust"
            )?;
            server.psql("SELECT pg_reload_conf()")?;
        }
        let user = "root@'127.40.0.%'";
        self.mariadb(&format!("CREATE USER {user}; GRANT ALL ON *.* TO {user}")).map(drop)
    }

    fn make_stream(&self) -> Result<()> {
        let mut socket = TcpStream::connect(("127.0.0.1", port(&self.broker)?))?;
        socket.set_read_timeout(Some(PATIENCE))?;
        let stream = r#"{"name": "soak", "subjects": ["orders"]}"#;
        write!(
            socket,
            "CONNECT {{\"verbose\": false}}\r\nSUB made 1\r\n\
             PUB $JS.API.STREAM.CREATE.soak made {}\r\n{stream}\r\n",
            stream.len()
        )?;
        let mut lines = BufReader::new(socket).lines().map_while(|line| line.ok());
        match lines.find(|line| line.starts_with('{')) {
            Some(answer) if answer.contains("\"created\"") => Ok(()),
            answer => Err(format!("NATS has made no stream: {answer:?}").into()),
        }
    }

    /// The settings of every node.
    pub fn settings(&self) -> String {
        let Self { store, postgres, mariadb, broker, service, .. } = self;
        // Twice the default: a debug build on a busy machine must not be taken for dead.
        format!(
            "[store]\nurl = \"{}\"\ntakeover_after_ms = 3000\n\
             [resources.postgres]\nurl = \"{}\"\n\
             [resources.mariadb]\nurl = \"{}\"\n\
             [resources.bus]\nurl = \"{}\"\n\
             [resources.service]\nurl = \"service+http://127.0.0.1:{}\"\n\
             [subscriptions.feed]\nresource = \"bus\"\nfrom = \"orders\"\nrun = \"feed\"\n\
             start = \"start\"\n",
            store.url, postgres.url, mariadb.url, broker.url, service.port
        )
    }

    /// Runs SQL at MariaDB. Returns a line for each row, with tabs between the values.
    pub fn mariadb(&self, sql: &str) -> Result<String> {
        let mut client = Command::new("mariadb");
        client.args(["--no-defaults", "--host=127.0.0.1", "--user=root", "--database=test"]);
        output(client.arg(format!("--port={}", port(&self.mariadb)?)).args(["-NBe", sql]))
    }

    /// Runs SQL at both databases, and returns their names and rows.
    pub fn in_both(&self, sql: &str) -> Result<[(&'static str, String); 2]> {
        Ok([("postgres", self.postgres.psql(sql)?), ("mariadb", self.mariadb(sql)?)])
    }

    /// Copies the servers' logs.
    pub fn keep_logs(&self, directory: &Path) -> Result<()> {
        for (name, server) in [
            ("store", &self.store),
            ("standby", &self.standby),
            ("postgres", &self.postgres),
            ("mariadb", &self.mariadb),
            ("broker", &self.broker),
        ] {
            fs::copy(server.directory().join("log"), directory.join(format!("{name}.log")))?;
        }
        Ok(())
    }
}

/// The port in a server's address.
pub fn port(server: &Server) -> Result<u16> {
    let end = server.url.rsplit(':').next().and_then(|end| end.split('/').next());
    Ok(end.ok_or("an address without a port")?.parse()?)
}
