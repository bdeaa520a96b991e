//! A PostgreSQL standby.

use std::{
    fs,
    process::Command,
    thread,
    time::{Duration, Instant},
};

use super::{READY_WITHIN, Server};
use crate::{Result, install::find_in_path, process::output};

impl Server {
    /// Runs SQL at a PostgreSQL server. Returns a line for each row, with tabs between the values.
    pub fn psql(&self, sql: &str) -> Result<String> {
        let mut psql = Command::new(find_in_path("psql").ok_or("psql is missing")?);
        output(psql.args(["-XAtq", "-F", "\t", "-c", sql]).arg(&self.url))
    }

    /// Makes another PostgreSQL server the standby of this one, and returns when commits wait for
    /// it. Must be called on the thread that started both.
    pub fn replicate_to(&mut self, standby: &mut Self) -> Result<()> {
        // Both servers get both settings, and each heeds the one for its role.
        self.psql(&format!("ALTER SYSTEM SET primary_conninfo = '{}'", self.url))?;
        self.psql("ALTER SYSTEM SET synchronous_standby_names = '*'")?;
        self.crash()?;
        standby.crash()?;
        let [from, to] = [&*self, &*standby].map(|server| server.directory().join("data"));
        fs::remove_dir_all(&to)?;
        output(Command::new("cp").arg("-a").arg(from).arg(&to))?;
        fs::write(to.join("standby.signal"), "")?;
        self.restart()?;
        standby.restart()?;
        self.wait_for_standby()
    }

    /// Waits until this PostgreSQL server says that its commits wait for a standby.
    pub fn wait_for_standby(&self) -> Result<()> {
        let until = Instant::now() + READY_WITHIN;
        while self.psql("SELECT 1 FROM pg_stat_replication WHERE sync_state = 'sync'")?.is_empty() {
            if Instant::now() > until {
                return Err(format!("{} has no synchronous standby", self.url).into());
            }
            thread::sleep(Duration::from_millis(20));
        }
        Ok(())
    }
}
