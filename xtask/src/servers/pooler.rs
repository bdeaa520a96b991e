//! PgBouncer in front of a PostgreSQL server.

use std::{fs, process::Command};

use rustix::process::Signal;

use super::{Kind, Options, Server, Servers, kinds::Recipe};
use crate::{
    Result,
    install::Needs,
    process::{Interrupt, output},
};

/// The file that has the port of the server behind it.
const SERVER_PORT: &str = "server-port";
/// How long a backend is used. It keeps the plans of every schema that it has served, and looks at
/// all of them whenever a table is made or dropped.
const BACKEND_SECONDS: u32 = 5;

/// PgBouncer, which only [`Server::pooler`] can start.
pub const POOLER: Kind = Kind {
    name: "PgBouncer",
    variable: "HANDFAST_TEST_POOLER",
    count: 1,
    needs: Needs { programs: &["pgbouncer"], packages: &["pgbouncer"] },
    conda: None,
    recipe: |site| {
        let (port, server) = (site.port, fs::read_to_string(site.directory.join(SERVER_PORT))?);
        let settings = format!(
            "[databases]\npostgres = host=127.0.0.1 port={server} user=postgres\n\
             [pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\n\
             auth_type = any\npool_mode = transaction\nmax_client_conn = 500\n\
             default_pool_size = 100\nlog_connections = 0\nlog_disconnections = 0\n\
             server_lifetime = {BACKEND_SECONDS}\n{}",
            site.extra()
        );
        fs::write(site.directory.join("pgbouncer.ini"), settings)?;
        let mut serve = site.command("pgbouncer")?;
        serve.arg("pgbouncer.ini");
        let address = format!("postgres://postgres@127.0.0.1:{port}");
        let mut ask = Command::new(site.program("psql")?);
        ask.args(["-XAtq", "-c", "SHOW VERSION", &format!("{address}/pgbouncer")]);
        let ask =
            Box::new(move || Ok(output(&mut ask)?.trim_start_matches("PgBouncer ").trim().into()));
        let url = format!("{address}/postgres");
        Ok(Recipe { initialize: None, serve, stop: Signal::KILL, ask, url })
    },
};

impl Server {
    /// Starts PgBouncer in transaction mode in front of this PostgreSQL, with further lines of
    /// settings. Must be called on a thread that lives as long as the pooler.
    ///
    /// A node opens about 20 connections as it starts and stops. Without a pooler, their new
    /// backends take half of the processor time of a short test on a cluster.
    pub fn pooler(&self, settings: &str) -> Result<Self> {
        let port = self.url.rsplit([':', '/']).nth(1).ok_or("the server's address has no port")?;
        let files = vec![(SERVER_PORT.into(), port.into()), ("extra".into(), settings.into())];
        let options = Options { files, ..Options::of([&POOLER]) };
        Ok(Servers::start(&options, &Interrupt::default())?.0.remove(0))
    }
}
