//! A node's handle on the store, as a standby and as the owner.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    thread,
    time::{Duration, Instant},
};

use handfast_core::id::Cluster;
use handfast_log::LogError;
use handfast_storage::{Moved, Storage as _};
use parking_lot::Mutex;

use super::{
    COMMAND_PATIENCE, Member, Observation, Owned, STUCK_AFTER_MS, Status, WATCH_EVERY,
    holders::Newest,
    migration::Migration,
    state, status,
    watch::{Attempts, Watcher, passing},
};
use crate::{
    StoreSettings,
    args::{arg, capped},
    database::{ANSWER_WITHIN, Database},
    link::{Link, Wait},
    outer_key, schema,
    tenure::{Epoch, Role, Tenure},
    trouble::Trouble,
};

mod logins;
mod shares;

pub(super) use shares::MAY_ALTER;

/// How often a node renews its row.
const ANNOUNCE_EVERY: Duration = Duration::from_secs(1);
/// How long a node that stops tries to remove its row.
const LEAVE_WITHIN: Duration = Duration::from_secs(1);

/// The store of a cluster. A node keeps one for its whole life, because it remembers what it has
/// seen. Clones share it.
///
/// Of the errors, [`LogError::Unavailable`] may pass; every other one needs an operator.
#[derive(Clone)]
pub struct Store(Arc<Shared>);

struct Shared {
    database: Database,
    cluster: Cluster,
    id: i64,
    watcher: Mutex<Watcher>,
    membership: Mutex<Membership>,
    newest: Newest,
    /// The attempts to begin a share.
    joins: Mutex<Attempts>,
}

#[derive(Default)]
struct Membership {
    member: Option<Member>,
    has_left: bool,
    /// The tenures whose parts are being opened. That waits while the store is down.
    opening: Vec<Tenure>,
}

impl Store {
    /// Connects, and makes the schema if it is not there. Joins nothing and deposes nobody.
    ///
    /// # Errors
    /// The store does not answer, or this node cannot use it.
    pub fn connect(settings: StoreSettings) -> Result<Self, LogError> {
        Self::of(Database::new(&settings)?)
    }

    /// Checks the settings and the files that they name, without connecting. Returns the
    /// [location](Store::location).
    ///
    /// # Errors
    /// No store can be used with them.
    pub fn check_settings(settings: &StoreSettings) -> Result<String, LogError> {
        let database = Database::new(settings)?;
        outer_key::OuterKeys::read(&database).map(|_| database.location().into())
    }

    fn of(database: Database) -> Result<Self, LogError> {
        let meta = schema::prepare(&database)?;
        state::check(&database, &meta.state, meta.detail.as_deref())?;
        outer_key::check(&database)?;
        let (id, cluster) = (meta.id.cast_signed(), meta.cluster);
        let (membership, newest, joins) = Default::default();
        let watcher = Mutex::new(Watcher::new(&database, id, &newest));
        Ok(Self(Arc::new(Shared { database, cluster, id, watcher, membership, newest, joins })))
    }

    /// The mark of a store whose content has moved. Changes nothing.
    ///
    /// # Errors
    /// It could not be read.
    pub fn moved(settings: &StoreSettings) -> Result<Option<Moved>, LogError> {
        let meta = state::existing(&Database::new(settings)?)?;
        Ok(meta.and_then(|meta| state::moved(&meta.state, meta.detail.as_deref())))
    }

    /// The cluster that it belongs to.
    pub fn cluster(&self) -> &Cluster {
        &self.0.cluster
    }

    /// Its address without secrets, for messages.
    pub fn location(&self) -> String {
        self.0.database.location().into()
    }

    /// Lists this node in the store, and keeps it listed until it leaves or all clones are dropped.
    /// It migrates a store of an older program, now or as soon as that is possible.
    ///
    /// # Errors
    /// It is not listed; the call may be repeated.
    pub fn join(&self, me: Member) -> Result<(), LogError> {
        let database = &self.0.database;
        let announced = database.pooled(|link| announce(database, link, &me));
        announced.map_err(|trouble| database.error(trouble))?;
        let mut migration = Migration::new(database);
        migration.attempt();
        let mut membership = self.0.membership.lock();
        if membership.member.is_none() {
            let shared = Arc::downgrade(&self.0);
            self.spawn("member", Box::new(move || keep_listed(&shared)))?;
            // It may wait for the standby, which must not delay the announcements.
            if !migration.is_done() {
                let shared = Arc::downgrade(&self.0);
                let is_member = move || {
                    shared.upgrade().is_some_and(|it| it.membership.lock().member.is_some())
                };
                self.spawn("migration", Box::new(move || migration.repeat_while(is_member)))?;
            }
        }
        (membership.member, membership.has_left) = (Some(me), false);
        Ok(())
    }

    fn spawn(&self, name: &str, work: Box<dyn FnOnce() + Send>) -> Result<(), LogError> {
        thread::Builder::new().name(name.into()).spawn(work).map(drop).map_err(|error| {
            self.0.database.error(Trouble::Passing(format!("no thread could be started: {error}")))
        })
    }

    /// Removes this node from the list, if the store answers soon, and ends a take-over that waits
    /// for the store. It does not release the store: closing the [`Owned`] does.
    pub fn leave(&self) {
        let mut membership = self.0.membership.lock();
        membership.has_left = true;
        membership.opening.drain(..).for_each(|tenure| tenure.interrupt());
        let Some(me) = membership.member.take() else { return };
        drop(membership);
        // On the connection of the announcements, so that none of them comes later.
        let Some(mut watcher) = self.0.watcher.try_lock_for(LEAVE_WITHIN) else { return };
        let sql = "DELETE FROM {s}.node WHERE name = $1 AND address = $2 \
                   AND set_config('synchronous_commit', 'off', true) = 'off'";
        let (name, address) = (me.name.as_bytes(), me.address.as_bytes());
        // Otherwise it is shown as dead, and removed later.
        let _ = watcher.link.query(sql, &[arg(&name), arg(&address)], Wait::up_to(LEAVE_WITHIN));
    }

    /// Makes sure that the store refuses nodes from before session leases, once it has had one.
    ///
    /// # Errors
    /// The store does not answer, or an older program has made it and this role may not change it.
    pub fn add_version_triggers(&self) -> Result<(), LogError> {
        let database = &self.0.database;
        let script = format!(
            "SELECT {{s}}.durable({}); SET LOCAL lock_timeout = '500ms';\n{}",
            database.settings().accept_unreplicated,
            schema::VERSION_TRIGGERS
        );
        let added = database.pooled(|link| link.script(&script, Wait::up_to(ANSWER_WITHIN)));
        added.map_err(|trouble| database.error(trouble))
    }

    /// Polls once. A standby calls it every [`WATCH_EVERY`], and so does every node of a spread
    /// store.
    ///
    /// # Errors
    /// The store does not answer; or it has lost data, has moved, or has a newer format.
    pub fn watch(&self) -> Result<Observation, LogError> {
        self.0.watcher.lock().poll()
    }

    /// Becomes the owner, if nothing has changed since `seen`. `None` if another node was faster,
    /// or the owner has written again.
    ///
    /// # Errors
    /// Go on watching after [`LogError::Unavailable`]: if the epoch has changed after all, the next
    /// observation says to take over again.
    pub fn take_over(&self, seen: &Observation) -> Result<Option<Owned>, LogError> {
        self.take(seen, None)
    }

    /// Becomes the owner at once, whether or not another one lives.
    ///
    /// # Errors
    /// As for [`Store::watch`] and [`Store::take_over`].
    pub fn take_now(&self) -> Result<Owned, LogError> {
        loop {
            if let Some(owned) = self.take_over(&Observation { beat: None, ..self.watch()? })? {
                return Ok(owned);
            }
        }
    }

    /// Becomes the owner of a store whose nodes are stopped, for a command. If the last owner has
    /// not released it, or a share is left, this waits until the lease has run out. No share joins
    /// while the command owns the store.
    ///
    /// # Errors
    /// There is no store, or its owner or a share lives.
    pub fn take_stopped(settings: &StoreSettings) -> Result<Owned, LogError> {
        let database = Database::new(settings)?;
        if state::existing(&database)?.is_none() {
            let cause = format!("it has no store in the schema `{}`", settings.schema);
            let cure = "Give it the `store.url` and `store.schema` of the nodes.";
            return Err(database.error(Trouble::refused(cause, cure)));
        }
        let (store, began) = (Self::of(database.clone())?, Instant::now());
        let (first, mut first_beats) = (store.watch()?, BTreeMap::new());
        while began.elapsed() < COMMAND_PATIENCE + settings.takeover_after {
            let seen = store.watch()?;
            if seen.beat.is_some() && (seen.epoch_id, seen.beat) != (first.epoch_id, first.beat) {
                let owner =
                    seen.owner.map_or("another command".into(), |it| format!("node `{}`", it.name));
                return Err(store.in_use(format!("{owner} owns it")));
            }
            if store.end_stopped(&seen, &mut first_beats)?
                && seen.may_take_over
                && let Some(owned) = store.take(&seen, Some(COMMAND_PATIENCE))?
            {
                // If the release fails, too, the nodes only wait for a lease.
                store.bar_shares(&owned).inspect_err(|_| drop(owned.close()))?;
                return Ok(owned);
            }
            thread::sleep(WATCH_EVERY);
        }
        Err(database.error(Trouble::Passing("it takes no writes".into())))
    }

    /// The refusal of a command that needs the store for itself.
    fn in_use(&self, cause: String) -> LogError {
        let cure = "Stop all nodes first. A running node gives a backup itself: leave out --store \
                    and --move.";
        self.0.database.error(Trouble::refused(cause, cure))
    }

    /// The nodes, the owner, and the health of the store.
    ///
    /// # Errors
    /// The store does not answer.
    pub fn status(&self) -> Result<Status, LogError> {
        status::read(&self.0.database, self.cluster())
    }

    fn take(
        &self,
        seen: &Observation,
        patience: Option<Duration>,
    ) -> Result<Option<Owned>, LogError> {
        let database = &self.0.database;
        // A node that could not go on must depose nobody.
        outer_key::check(database)?;
        let Some(epoch) = self.change_epoch(seen)? else { return Ok(None) };
        // The take-over has required the format that was seen.
        let role = if seen.format >= schema::SPREAD { Role::Owner } else { Role::Whole };
        self.open(Tenure::with_role(database, epoch, patience, role), Owned::open)
    }

    /// `None` if the epoch has ended meanwhile.
    fn open<T>(
        &self,
        tenure: Tenure,
        open: impl FnOnce(Tenure, Cluster, &Newest) -> Result<T, LogError>,
    ) -> Result<Option<T>, LogError> {
        let epoch = tenure.epoch();
        let mut membership = self.0.membership.lock();
        if membership.has_left {
            tenure.interrupt();
        }
        membership.opening.push(tenure.clone());
        drop(membership);
        let opened = open(tenure, self.cluster().clone(), &self.0.newest);
        self.0.membership.lock().opening.retain(|other| other.epoch() != epoch);
        match opened {
            Err(LogError::Deposed { .. }) => Ok(None),
            opened => opened.map(Some),
        }
    }

    /// Returns only an acknowledged epoch, so that nothing is read that could still be lost.
    fn change_epoch(&self, seen: &Observation) -> Result<Option<Epoch>, LogError> {
        let (database, me) = (&self.0.database, self.0.membership.lock().member.clone());
        let [name, address, version] = me.as_ref().map_or([&[][..]; 3], Member::bytes);
        let mut watcher = self.0.watcher.lock();
        let (settings, format) = (database.settings(), seen.format.cast_signed());
        let lease_ms = capped(settings.takeover_after.as_millis());
        let args = [
            arg(&settings.accept_unreplicated),
            arg(&format),
            arg(&self.0.id),
            arg(&seen.epoch_id),
            arg(&seen.beat),
            arg(&name),
            arg(&address),
            arg(&version),
            arg(&lease_ms),
        ];
        let sql = format!(
            "SELECT number, id FROM {{s}}.take_over({}, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11)",
            schema::declaring_format("$1")
        );
        let rows = database.pooled(|link| {
            let wait = Wait::up_to(ANSWER_WITHIN);
            link.query("SELECT {s}.end_stuck($1)", &[arg(&STUCK_AFTER_MS)], wait)?;
            let (id, earlier) = watcher.attempts.add();
            link.query(&sql, &[&args[..], &[arg(&id), arg(&earlier)]].concat(), wait)
        });
        let rows = rows.map_err(|trouble| passing(database, &trouble))?;
        let Some(row) = rows.first() else { return Ok(None) };
        let (number, id): (i64, i64) = (row.get(0), row.get(1));
        watcher.took_over(number, id);
        self.epoch(number, id).map(Some)
    }

    fn epoch(&self, number: i64, id: i64) -> Result<Epoch, LogError> {
        let database = &self.0.database;
        let number = u32::try_from(number).map_err(|_| {
            let cure = "Its tables were changed by hand. Restore a backup into a new schema.";
            database.error(Trouble::refused(format!("its epoch {number} is out of range"), cure))
        })?;
        Ok(Epoch { number, id: id.cast_unsigned() })
    }
}

/// Also finds out whether older nodes live. One that is silent for a moment may only be restarting.
fn announce(database: &Database, link: &mut Link, me: &Member) -> Result<(), Trouble> {
    let [name, address, version] = me.bytes();
    let args = [arg(&name), arg(&address), arg(&version), arg(&schema::ANNOUNCED_FORMAT)];
    let sql = "SELECT {s}.announce($1, $2, $3, $4), least($4, (SELECT min(format_max) \
        FROM {s}.node WHERE name <> $1 AND seen_at > now() - interval '30 s'))";
    let rows = link.query(sql, &args, Wait::up_to(2 * ANNOUNCE_EVERY))?;
    rows.iter().for_each(|row| database.set_oldest_node_format(row.get(1)));
    Ok(())
}

fn keep_listed(shared: &Weak<Shared>) {
    loop {
        thread::sleep(ANNOUNCE_EVERY);
        let Some(shared) = shared.upgrade() else { return };
        let mut watcher = shared.watcher.lock();
        let Some(me) = shared.membership.lock().member.clone() else { return };
        // The node's other calls report an outage.
        let is_up = announce(&shared.database, &mut watcher.link, &me).is_ok();
        // An owner does not watch, but must know what was acknowledged when it is a standby again.
        if is_up && watcher.polled_at.is_some_and(|at| at.elapsed() >= ANNOUNCE_EVERY) {
            let _ = watcher.poll();
        }
    }
}
