//! The store: a PostgreSQL primary whose commits wait for a standby.

use std::{fs, process::Command, time::Instant};

use xtask::{
    process::{Interrupt, output},
    servers::{Options, POSTGRES, Servers},
};

use super::{connect, look_again};
use crate::{Result, saga};

/// The primary and its standby.
pub struct Store(Servers);

/// Starts this many private PostgreSQL servers.
pub fn servers(count: usize) -> Result<Servers> {
    let started = Servers::start(&Options::of(vec![&POSTGRES; count]), &Interrupt::default());
    Ok(started.map_err(|error| error.to_string())?)
}

impl Store {
    /// Returns when the standby is synchronous.
    pub async fn start() -> Result<Self> {
        let mut store = Self(servers(2)?);
        // Both servers get both settings, and each heeds the one for its role.
        let primary = connect(store.url()).await?;
        let follow = format!("ALTER SYSTEM SET primary_conninfo = '{}'", store.url());
        primary.batch_execute(&follow).await?;
        primary.batch_execute("ALTER SYSTEM SET synchronous_standby_names = '*'").await?;
        store.copy_to_standby().map_err(|error| error.to_string())?;
        store.check_standby().await?;
        Ok(store)
    }

    fn copy_to_standby(&mut self) -> xtask::Result<()> {
        let servers = &mut self.0.0;
        servers.iter_mut().try_for_each(|server| server.crash())?;
        let [from, to] = [0, 1].map(|server| servers[server].directory().join("data"));
        fs::remove_dir_all(&to)?;
        output(Command::new("cp").arg("-a").arg(from).arg(&to))?;
        fs::write(to.join("standby.signal"), "")?;
        servers.iter_mut().try_for_each(|server| server.restart())
    }

    /// Waits until the primary says that its commits wait for the standby.
    pub async fn check_standby(&self) -> Result<()> {
        let (primary, since) = (connect(self.url()).await?, Instant::now());
        let sql = "SELECT FROM pg_stat_replication WHERE sync_state = 'sync'";
        while primary.query(sql, &[]).await?.is_empty() {
            look_again(since, "the store has no synchronous standby").await?;
        }
        Ok(())
    }

    /// Makes an empty database on the primary, and returns its address.
    pub async fn empty_database(&self) -> Result<String> {
        saga::empty_database(self.url(), "store").await
    }

    /// The process ids of both servers.
    pub fn ids(&self) -> Vec<u32> {
        self.0.0.iter().map(|server| server.pid().as_raw_nonzero().get().unsigned_abs()).collect()
    }

    fn url(&self) -> &str {
        &self.0.0[0].url
    }
}
