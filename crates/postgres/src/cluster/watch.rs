//! A node's view of the store: who owns it, whether that owner lives, and whether data is missing.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_log::LogError;
use tokio_postgres::Row;

use super::{
    Member,
    holders::{Holders, MAP, Newest},
    leases::{Leases, Silent},
    promotion::PromotionSearch,
    silence::Silence,
    state,
};
use crate::{
    FORMAT,
    args::{arg, random},
    database::Database,
    link::{Link, Wait},
    primary::ServerId,
    schema::{self, SPREAD},
    trouble::Trouble,
};

/// How long a poll waits for its answer.
const POLL_WITHIN: Duration = Duration::from_secs(2);
/// How many attempts to take over are remembered. An older one's epoch looks like a dead node's.
const ATTEMPTS_MAX: usize = 256;

/// The result of [`Store::watch`](super::Store::watch).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observation {
    /// The node of the newest epoch, which may be dead. `None` if the store is released, was never
    /// owned, or is held by a command such as `handfast backup`.
    pub owner: Option<Member>,
    /// Whether that epoch was begun through this very [`Store`](super::Store).
    pub is_mine: bool,
    /// The newest epoch; 0 if there is none.
    pub epoch: u32,
    /// How long the owner has not written, while the store answered.
    pub silent_for: Duration,
    /// Whether to call [`Store::take_over`](super::Store::take_over) now.
    pub may_take_over: bool,
    /// The store's format.
    pub format: u32,
    /// The shares, if the store is spread.
    pub holders: Option<Arc<Holders>>,
    /// The shares for which to call [`Store::end_share`](super::Store::end_share) now.
    pub silent: Vec<Silent>,
    pub(super) epoch_id: Option<i64>,
    /// The last heartbeat; `None` if there is no owner whose life matters.
    pub(super) beat: Option<i64>,
}

const NEVER_OWNED: Observation = Observation {
    owner: None,
    is_mine: false,
    epoch: 0,
    silent_for: Duration::ZERO,
    may_take_over: true,
    format: 1,
    holders: None,
    silent: Vec::new(),
    epoch_id: None,
    beat: None,
};

/// What the store is known to have acknowledged, to whichever node.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Acknowledged {
    pub epoch: i64,
    pub epoch_id: i64,
    pub beat: i64,
}

/// The ids of a node's attempts to begin an epoch since its last one. Any may have succeeded.
#[derive(Default)]
pub(super) struct Attempts(Vec<i64>);

impl Attempts {
    /// The id for a new attempt, and the ids of the earlier attempts.
    ///
    /// One id for all attempts could begin the same epoch on a former primary and on the true one.
    /// The former would then pass every fence, although it lacks batches.
    pub(super) fn add(&mut self) -> (i64, Vec<i64>) {
        self.0.truncate(ATTEMPTS_MAX);
        let (id, earlier) = (random().cast_signed(), self.0.clone());
        self.0.insert(0, id);
        (id, earlier)
    }
}

pub(super) struct Watcher {
    database: Database,
    pub link: Link,
    /// The id in `meta` when this node connected.
    store: i64,
    silence: Silence,
    /// The server that answered last.
    server: Option<ServerId>,
    acknowledged: Acknowledged,
    /// How many servers in a row have lacked that.
    behind: usize,
    pub attempts: Attempts,
    /// The id of this node's last epoch.
    own_id: Option<i64>,
    pub polled_at: Option<Instant>,
    pub leases: Leases,
    newest: Newest,
    promotion: PromotionSearch,
}

impl Watcher {
    pub(super) fn new(database: &Database, store: i64, newest: &Newest) -> Self {
        Self {
            database: database.clone(),
            link: database.link(),
            store,
            silence: Silence::default(),
            server: None,
            acknowledged: Acknowledged::default(),
            behind: 0,
            attempts: Attempts::default(),
            own_id: None,
            polled_at: None,
            leases: Leases::default(),
            newest: newest.clone(),
            promotion: PromotionSearch::default(),
        }
    }

    /// This node need not let the others go first after its release.
    pub(super) fn forget_own_epoch(&mut self) {
        self.own_id = None;
    }

    /// An attempt was acknowledged.
    pub(super) fn took_over(&mut self, epoch: i64, epoch_id: i64) {
        self.attempts = Attempts::default();
        self.own_id = Some(epoch_id);
        self.acknowledged = Acknowledged { epoch, epoch_id, ..self.acknowledged };
    }

    pub(super) fn poll(&mut self) -> Result<Observation, LogError> {
        let (asked, watched) = (Instant::now(), self.leases.watched());
        self.polled_at = Some(asked);
        let known = self.acknowledged;
        self.link.follow_primary();
        let row = self.read(&watched).map_err(|trouble| self.failed(trouble, known))?;
        self.check_identity(&row)?;
        let server = ServerId::of(&row);
        let is_new = self.server.replace(server).is_some_and(|before| before != server);
        // A poll proves less than a commit, since a former primary answers it, too.
        self.link.note_primary(server, is_new);
        if is_new {
            self.outage();
        }
        let format = row.get::<_, i32>("format").unsigned_abs();
        if format >= SPREAD {
            let known = self.leases.acknowledged.unwrap_or_default();
            self.read_shares(&row, &watched, asked)
                .map_err(|trouble| self.failed(trouble, known))?;
        }
        self.behind = 0;
        let seen = self.observe(&row).map_err(|trouble| self.failed(trouble, known))?;
        if self.promotion.is_due((seen.epoch_id, row.get("beat"))) {
            self.promotion.start(&self.database, &mut self.link, self.store, self.acknowledged);
        }
        let holders = self.leases.holders.clone();
        Ok(Observation { format, holders, silent: self.leases.silent(), ..seen })
    }

    fn read(&mut self, watched: &Vec<i16>) -> Result<Row, Trouble> {
        let Acknowledged { epoch, epoch_id, beat } = self.acknowledged;
        let args = [arg(&self.store), arg(&epoch), arg(&epoch_id), arg(&beat), arg(watched)];
        let wait = Wait::up_to(POLL_WITHIN);
        if self.leases.holders.is_some() {
            let sql = "SELECT * FROM {s}.watch($1, $2, $3, $4), {s}.watch_shares($5)";
            match self.link.query(sql, &args, wait) {
                // It may be another store by now, which the plain poll explains.
                Err(Trouble::Refused { .. }) => {}
                rows => return Ok(rows?.pop().expect("each function returns one row")),
            }
        }
        let sql = "SELECT * FROM {s}.watch($1, $2, $3, $4)";
        Ok(self.link.query(sql, &args[..4], wait)?.pop().expect("the function returns one row"))
    }

    /// Reads the map if its version has changed, and counts the silence of the shares.
    fn read_shares(&mut self, row: &Row, watched: &[i16], asked: Instant) -> Result<(), Trouble> {
        let wait = Wait::up_to(POLL_WITHIN);
        let version = row.try_get("map_version").ok().map(i64::cast_unsigned);
        if let Some(known) =
            self.leases.holders.as_ref().filter(|it| Some(it.map.version) == version)
        {
            self.database.clock().follow(row.get("now_us"), asked);
            self.newest.keep(known, asked);
            self.leases.set_beats(watched, &row.get::<_, Vec<_>>("beats"));
        } else {
            let (asked, rows) = (Instant::now(), self.link.query(MAP, &[], wait)?);
            let holders = self.newest.read(&self.database, &rows, asked);
            self.leases.set_map(holders, &rows, self.database.settings().takeover_after);
        }
        if let Some(Acknowledged { epoch, epoch_id, beat }) = self.leases.unproven() {
            let args = [&self.store, &epoch, &epoch_id, &beat].map(arg);
            if !self.link.query("SELECT WHERE {s}.lacks($1, $2, $3, $4)", &args, wait)?.is_empty() {
                // So that the next poll asks the next host.
                self.link.avoid_host();
                let what = format!("epoch {epoch} or its heartbeat {beat} is missing");
                return Err(Trouble::Behind(what));
            }
        }
        if self.leases.count(Instant::now()) && self.is_stalled()? {
            self.leases.outage();
        }
        Ok(())
    }

    fn outage(&mut self) {
        self.silence.outage();
        self.leases.outage();
    }

    fn check_identity(&self, row: &Row) -> Result<(), LogError> {
        let format: Option<i32> = row.get("format");
        if let Some(format) = format.filter(|format| i64::from(*format) > FORMAT.into()) {
            return Err(self.database.error(schema::newer(format)));
        }
        if let Some(state) = row.get("state") {
            state::check(&self.database, state, row.get("detail"))?;
        }
        if row.get::<_, Option<i64>>("store") == Some(self.store) {
            return Ok(());
        }
        Err(self.database.error(Trouble::refused(
            "it is not the store that this node was started on",
            "If it was restored or made anew on purpose, start this node again. Otherwise correct \
             `store.url`.",
        )))
    }

    fn observe(&mut self, row: &Row) -> Result<Observation, Trouble> {
        let Some(epoch_id) = row.get::<_, Option<i64>>("id") else { return Ok(NEVER_OWNED) };
        let beat: i64 = row.get("beat");
        let (epoch, is_released): (i64, bool) = (row.get("number"), row.get("is_released"));
        // A visible write may be unreplicated. But an owner sends a heartbeat only after its epoch
        // and its previous heartbeat were acknowledged.
        if beat > row.get::<_, i64>("after_beat") {
            self.acknowledged = Acknowledged { epoch, epoch_id, beat: beat - 1 };
        }
        let theirs = Duration::from_millis(row.get::<_, i64>("lease_ms").unsigned_abs());
        let lease = theirs.max(self.database.settings().takeover_after);
        self.silence.saw((epoch_id, beat, is_released), Instant::now());
        if !is_released && self.silence.counted() >= lease / 2 && self.is_stalled()? {
            self.silence.outage();
        }
        let (is_unanswered, was_mine) =
            (self.attempts.0.contains(&epoch_id), Some(epoch_id) == self.own_id);
        let owner =
            Some(Member::of(row, "node")).filter(|it| !is_released && !it.address.is_empty());
        Ok(Observation {
            owner,
            is_mine: is_unanswered || was_mine,
            epoch: u32::try_from(epoch).unwrap_or(u32::MAX),
            silent_for: self.silence.counted(),
            // After its own release, a node lets the others go first.
            may_take_over: is_unanswered || is_released && !was_mine || self.silence.exceeds(lease),
            epoch_id: Some(epoch_id),
            beat: (!is_released).then_some(beat),
            ..NEVER_OWNED
        })
    }

    fn is_stalled(&mut self) -> Result<bool, Trouble> {
        let args = [arg(&self.database.settings().accept_unreplicated)];
        let rows = self.link.query("SELECT {s}.is_stalled($1)", &args, Wait::up_to(POLL_WITHIN))?;
        Ok(rows.first().is_some_and(|row| row.get(0)))
    }

    /// `known` is what the server was asked to have.
    fn failed(&mut self, trouble: Trouble, known: Acknowledged) -> LogError {
        self.outage();
        if let Trouble::Behind(what) = &trouble {
            // It may be a former primary, so every other host gets its turn first.
            self.behind += 1;
            if self.behind >= self.database.host_count() && self.mark_lost(what, known) {
                return self.database.error(schema::lost(what, &self.database.settings().schema));
            }
        }
        passing(&self.database, &trouble)
    }

    /// Only this node may know of the loss. Returns whether the mark was acknowledged, which a
    /// former primary cannot do.
    fn mark_lost(&mut self, what: &str, known: Acknowledged) -> bool {
        let Acknowledged { epoch, epoch_id, beat } = known;
        let accept = self.database.settings().accept_unreplicated;
        let args =
            [arg(&accept), arg(&what), arg(&self.store), arg(&epoch), arg(&epoch_id), arg(&beat)];
        let sql = "SELECT WHERE {s}.stop_at_loss($1, $2, $3, $4, $5, $6)";
        self.link.query(sql, &args, Wait::up_to(POLL_WITHIN)).is_ok_and(|rows| !rows.is_empty())
    }
}

/// The error for a running standby. Like an owner, it waits until an operator has fixed the cause.
pub(super) fn passing(database: &Database, trouble: &Trouble) -> LogError {
    database.error(Trouble::Passing(trouble.describe()))
}
