//! The store: a PostgreSQL primary whose commits wait for a standby.

use xtask::{
    process::Interrupt,
    servers::{Options, POSTGRES, Servers},
};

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
    pub fn start() -> Result<Self> {
        let mut store = Self(servers(2)?);
        let [primary, standby] = &mut store.0.0[..] else { return Err("no two servers".into()) };
        primary.replicate_to(standby).map_err(|error| error.to_string())?;
        Ok(store)
    }

    /// Waits until the primary says that its commits wait for the standby.
    pub fn check_standby(&self) -> Result<()> {
        Ok(self.0.0[0].wait_for_standby().map_err(|error| error.to_string())?)
    }

    /// Makes an empty database on the primary, and returns its address.
    pub async fn empty_database(&self) -> Result<String> {
        saga::empty_database(self.url(), "store").await
    }

    /// The process ids of the primary and the standby.
    pub fn ids(&self) -> Vec<u32> {
        self.0.0.iter().map(|server| server.pid().as_raw_nonzero().get().unsigned_abs()).collect()
    }

    fn url(&self) -> &str {
        &self.0.0[0].url
    }
}
