//! A node's handle on a spread store: spreading it, joining it, and ending silent shares.

use std::{
    collections::BTreeMap,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use handfast_log::LogError;
use ring::hmac;

use super::Store;
use crate::{
    Holders, Member, NodeRole, Observation, Owned, OwnedShare, Silent,
    args::{arg, capped},
    cluster::{
        STUCK_AFTER_MS, epochs, holders,
        share::end,
        watch::{Attempts, passing},
    },
    database::{ANSWER_WITHIN, Database, PAUSE},
    link::Wait,
    schema::{self, SPREAD},
    tenure::{Role, Tenure},
    trouble::Trouble,
};

/// How long the migration may take. It may have to read every open stream.
const SPREAD_WITHIN: Duration = Duration::from_secs(600);

/// Whether our role may add tables, and replace the functions.
pub(in crate::cluster) const MAY_ALTER: &str = "SELECT FROM pg_catalog.pg_class WHERE oid = \
    (SELECT tableoid FROM {s}.meta) AND pg_has_role(relowner, 'USAGE') \
    AND has_schema_privilege(relnamespace, 'CREATE')";

/// The `lock_timeout` of the migration.
const LOCK_WITHIN: Duration = Duration::from_secs(2);

/// The other transactions that have locked a table which the migration alters, with their sessions.
const LOCK_HOLDERS: &str = "SELECT DISTINCT l.virtualtransaction, \
        coalesce('process ' || l.pid || coalesce(' (' || nullif(a.application_name, '') || ')', \
            ''), 'a prepared transaction') \
    FROM pg_locks l LEFT JOIN pg_stat_activity a USING (pid) \
    WHERE l.granted AND l.pid IS DISTINCT FROM pg_backend_pid() \
        AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database()) \
        AND l.relation IN ('{s}.meta'::regclass, '{s}.lane'::regclass) \
        AND a.backend_type IS DISTINCT FROM 'autovacuum worker'";

impl Store {
    /// Checks that [`Store::spread`] can succeed. Changes nothing.
    ///
    /// # Errors
    /// A living node does not read format 2, this role may not change the schema, another session
    /// keeps its tables locked, or the store does not answer.
    pub fn check_spread(&self) -> Result<(), LogError> {
        let (database, status) = (&self.0.database, self.status()?);
        if status.format >= SPREAD {
            return Ok(());
        }
        let living = status.nodes.iter().filter(|node| node.role != NodeRole::Dead);
        let old = living.filter(|node| node.format_max < SPREAD);
        let old: Vec<_> = old.map(|node| format!("`{}`", node.member.name)).collect();
        if !old.is_empty() {
            let cause = format!("these nodes read only format 1: {}", old.join(", "));
            return Err(database.error(Trouble::refused(cause, "Upgrade or stop them first.")));
        }
        if database.query(MAY_ALTER, &[])?.is_empty() {
            return Err(database.error(Trouble::refused(
                "the nodes' role does not own its schema, so it cannot change the format",
                "Let the schema's owner run what `handfast store schema --spread` prints.",
            )));
        }
        match lasting_locks(database)? {
            holders if holders.is_empty() => Ok(()),
            holders => Err(database.error(locked_by(&holders.join(", ")))),
        }
    }

    /// Changes the store to format 2, in which nodes share transactions and keys. There is no way
    /// back but a backup. It deposes the owner, and any node may take over at once. It may be
    /// repeated.
    ///
    /// # Errors
    /// As for [`Store::check_spread`]. After [`LogError::Unavailable`], it may have happened.
    pub fn spread(&self) -> Result<(), LogError> {
        let database = &self.0.database;
        if schema::format(database)? >= SPREAD {
            return Ok(());
        }
        self.check_spread()?;
        let accept = database.settings().accept_unreplicated;
        let script = format!(
            "{} SELECT {{s}}.durable({accept});\n{}",
            schema::NO_TIME_LIMITS,
            schema::SPREAD_FILES.join("\n")
        );
        let mut link = database.link();
        link.follow_primary();
        if let Err(trouble) = link.script(&script, Wait::up_to(SPREAD_WITHIN))
            // Another node was faster, or only the answer is lost. The next epoch is acknowledged
            // before anything depends on the format.
            && !schema::format(database).is_ok_and(|format| format >= SPREAD)
        {
            let is_locked = trouble == Trouble::LockTimeout;
            return Err(database.error(if is_locked {
                locked_by("another session")
            } else {
                trouble
            }));
        }
        self.0.watcher.lock().forget_own_epoch();
        Ok(())
    }

    /// The newest map that this node has seen; `None` before it has seen a spread store. Does not
    /// block.
    pub fn holders(&self) -> Option<Arc<Holders>> {
        self.0.newest.get()
    }

    /// A secret that only those have who can read the store, for calls between nodes.
    ///
    /// # Errors
    /// The store does not answer.
    pub fn node_secret(&self) -> Result<[u8; 32], LogError> {
        let database = &self.0.database;
        let rows = database.query("SELECT secret FROM {s}.meta WHERE secret IS NOT NULL", &[])?;
        let row = rows.first().ok_or_else(|| database.error(schema::not_a_store()))?;
        // Nodes of different versions must agree, so this text never changes.
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, row.get(0)), b"handfast nodes");
        Ok(*tag.as_ref().first_chunk().expect("a hash has 32 bytes"))
    }

    /// Begins a share of a spread store. `None` if that cannot be now: all numbers are in use, a
    /// command holds the store, or [`Store::watch`] has something to refuse.
    ///
    /// # Errors
    /// Call it again after [`LogError::Unavailable`]: it finds a share that has begun after all.
    pub fn join_share(&self) -> Result<Option<OwnedShare>, LogError> {
        let mut attempts = self.0.joins.lock();
        let Some(tenure) = self.begin_share(&mut attempts)? else { return Ok(None) };
        let epoch = tenure.epoch().number;
        let opened = self.open(tenure, OwnedShare::open)?;
        self.0.watcher.lock().leases.own = Some(epoch);
        Ok(opened)
    }

    /// Returns only an acknowledged epoch, as a take-over does.
    fn begin_share(&self, attempts: &mut Attempts) -> Result<Option<Tenure>, LogError> {
        let (database, me) = (&self.0.database, self.0.membership.lock().member.clone());
        let [name, address, version] = me.as_ref().map_or([&[][..]; 3], Member::bytes);
        let settings = database.settings();
        let lease_ms = capped(settings.takeover_after.as_millis());
        let accept = arg(&settings.accept_unreplicated);
        let args =
            [accept, arg(&self.0.id), arg(&name), arg(&address), arg(&version), arg(&lease_ms)];
        let sql = format!(
            "SELECT epoch, id, number FROM {{s}}.join_share({}, $2, $3, $4, $5, $6, $7, $8)",
            schema::declaring_format("$1")
        );
        let rows = database.pooled(|link| {
            let wait = Wait::up_to(ANSWER_WITHIN);
            link.query("SELECT {s}.end_stuck($1)", &[arg(&STUCK_AFTER_MS)], wait)?;
            let (id, earlier) = attempts.add();
            link.query(&sql, &[&args[..], &[arg(&id), arg(&earlier)]].concat(), wait)
        });
        let rows = rows.map_err(|trouble| passing(database, &trouble))?;
        let Some(row) = rows.first() else { return Ok(None) };
        *attempts = Attempts::default();
        let (epoch, role) =
            (self.epoch(row.get(0), row.get(1))?, Role::Share(holders::number(row)));
        Ok(Some(Tenure::with_role(database, epoch, None, role)))
    }

    /// Ends a silent share, which frees its blocks. False if it has written again, or has ended
    /// already.
    ///
    /// # Errors
    /// It is not known whether it has ended. Go on watching.
    pub fn end_share(&self, silent: &Silent) -> Result<bool, LogError> {
        end(&self.0.database, [silent.epoch.into(), silent.id], Some(silent.beat))
    }

    /// For a command: ends the silent shares, and returns whether none is left. `first` keeps the
    /// first heartbeat that was seen of each.
    pub(super) fn end_stopped(
        &self,
        seen: &Observation,
        first: &mut BTreeMap<u32, i64>,
    ) -> Result<bool, LogError> {
        let Some(holders) = &seen.holders else { return Ok(true) };
        for (epoch, beat) in self.0.watcher.lock().leases.beats() {
            if *first.entry(epoch).or_insert(beat) != beat {
                let name = holders.members.get(&epoch).map_or("", |it| &it.name);
                return Err(self.in_use(format!("node `{name}` has a share of it")));
            }
        }
        for silent in &seen.silent {
            self.end_share(silent)?;
        }
        Ok(holders.map.shares.is_empty())
    }

    /// Keeps shares out for as long as a command owns the store: they would write behind its back.
    pub(super) fn bar_shares(&self, owned: &Owned) -> Result<(), LogError> {
        let (tenure, epoch) = (owned.tenure(), i64::from(owned.epoch()));
        if !tenure.is_spread() {
            return Ok(());
        }
        let rows = epochs::confirmed(tenure, "SELECT {s}.bar_shares($1)", &[arg(&epoch)])?;
        match rows.first().is_some_and(|row| row.get(0)) {
            true => Ok(()),
            false => Err(self.in_use("a node has a share of it".into())),
        }
    }
}

/// The sessions that hold a lock for longer than the migration would wait. Asking for the lock
/// instead would make all nodes wait behind the request.
fn lasting_locks(database: &Database) -> Result<Vec<String>, LogError> {
    let read = || -> Result<Vec<(String, String)>, LogError> {
        let rows = database.query(LOCK_HOLDERS, &[])?;
        Ok(rows.iter().map(|row| (row.get(0), row.get(1))).collect())
    };
    let (mut holders, began) = (read()?, Instant::now());
    while !holders.is_empty() && began.elapsed() < LOCK_WITHIN {
        thread::sleep(PAUSE);
        let present = read()?;
        holders.retain(|holder| present.contains(holder));
    }
    Ok(holders.into_iter().map(|(_, session)| session).collect())
}

fn locked_by(holders: &str) -> Trouble {
    Trouble::refused(
        format!("a lock on its tables is held by {holders}, so their format cannot be changed"),
        "Wait until that has ended, as a `pg_dump` or a backup does, and repeat the command.",
    )
}
