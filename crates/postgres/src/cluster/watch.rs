//! A node's view of the store: who owns it, whether that owner lives, and whether data is missing.

use std::time::{Duration, Instant};

use handfast_log::LogError;
use tokio_postgres::Row;

use super::{Member, silence::Silence, state};
use crate::{
    FORMAT,
    args::{arg, random},
    database::Database,
    link::{Link, Wait},
    schema,
    trouble::Trouble,
};

/// How long a poll waits for its answer.
const POLL_WITHIN: Duration = Duration::from_secs(2);
/// How many attempts to take over are remembered. An older one's epoch looks like a dead node's.
const ATTEMPTS_MAX: usize = 256;

/// The result of [`Store::watch`](super::Store::watch).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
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
    epoch_id: None,
    beat: None,
};

/// What the store is known to have acknowledged, to whichever node.
#[derive(Clone, Copy, Debug, Default)]
struct Acknowledged {
    epoch: i64,
    epoch_id: i64,
    beat: i64,
}

pub(super) struct Watcher {
    database: Database,
    pub link: Link,
    /// The id in `meta` when this node connected.
    store: i64,
    silence: Silence,
    /// When the server that answered last was started.
    server: Option<u64>,
    acknowledged: Acknowledged,
    /// How many servers in a row have lacked that.
    behind: usize,
    /// The ids of this node's attempts to take over since its last epoch. Any may have succeeded.
    attempts: Vec<i64>,
    /// The id of this node's last epoch.
    own_id: Option<i64>,
    pub polled_at: Option<Instant>,
}

impl Watcher {
    pub(super) fn new(database: &Database, store: i64) -> Self {
        Self {
            database: database.clone(),
            link: database.link(),
            store,
            silence: Silence::default(),
            server: None,
            acknowledged: Acknowledged::default(),
            behind: 0,
            attempts: Vec::new(),
            own_id: None,
            polled_at: None,
        }
    }

    /// A new id for an attempt to take over, and the ids of the earlier attempts.
    ///
    /// One id for all attempts could begin the same epoch on a former primary and on the true one.
    /// The former would then pass every fence, although it lacks batches.
    pub(super) fn attempt(&mut self) -> (i64, Vec<i64>) {
        self.attempts.truncate(ATTEMPTS_MAX);
        let (id, earlier) = (random().cast_signed(), self.attempts.clone());
        self.attempts.insert(0, id);
        (id, earlier)
    }

    /// An attempt was acknowledged.
    pub(super) fn took_over(&mut self, epoch: i64, epoch_id: i64) {
        self.attempts.clear();
        self.own_id = Some(epoch_id);
        self.acknowledged = Acknowledged { epoch, epoch_id, ..self.acknowledged };
    }

    pub(super) fn poll(&mut self) -> Result<Observation, LogError> {
        self.polled_at = Some(Instant::now());
        let row = self.read().map_err(|trouble| self.failed(trouble))?;
        self.behind = 0;
        self.check_identity(&row)?;
        let server = row.get::<_, f64>("server").to_bits();
        if self.server.replace(server).is_some_and(|before| before != server) {
            self.silence.outage();
        }
        self.observe(&row).map_err(|trouble| self.failed(trouble))
    }

    fn read(&mut self) -> Result<Row, Trouble> {
        let Acknowledged { epoch, epoch_id, beat } = self.acknowledged;
        let args = [arg(&self.store), arg(&epoch), arg(&epoch_id), arg(&beat)];
        let sql = "SELECT * FROM {s}.watch($1, $2, $3, $4)";
        let mut rows = self.link.query(sql, &args, Wait::up_to(POLL_WITHIN))?;
        Ok(rows.pop().expect("the function returns one row"))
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
            (self.attempts.contains(&epoch_id), Some(epoch_id) == self.own_id);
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
        })
    }

    fn is_stalled(&mut self) -> Result<bool, Trouble> {
        let args = [arg(&self.database.settings().accept_unreplicated)];
        let rows = self.link.query("SELECT {s}.is_stalled($1)", &args, Wait::up_to(POLL_WITHIN))?;
        Ok(rows.first().is_some_and(|row| row.get(0)))
    }

    fn failed(&mut self, trouble: Trouble) -> LogError {
        self.silence.outage();
        if let Trouble::Behind(what) = &trouble {
            // It may be a former primary, so every other host gets its turn first.
            self.behind += 1;
            if self.behind >= self.database.host_count() && self.mark_lost(what) {
                return self.database.error(schema::lost(what, &self.database.settings().schema));
            }
        }
        passing(&self.database, &trouble)
    }

    /// Only this node may know of the loss. Returns whether the mark was acknowledged, which a
    /// former primary cannot do.
    fn mark_lost(&mut self, what: &str) -> bool {
        let Acknowledged { epoch, epoch_id, beat } = self.acknowledged;
        let accept = self.database.settings().accept_unreplicated;
        let args =
            [arg(&accept), arg(&what), arg(&self.store), arg(&epoch), arg(&epoch_id), arg(&beat)];
        let sql = "SELECT WHERE {s}.stop_at_loss($1, $2, $3, $4, $5, $6)";
        self.link.query(sql, &args, Wait::up_to(POLL_WITHIN)).is_ok_and(|rows| !rows.is_empty())
    }
}

/// The error for a running standby. Like an owner, it waits until an operator has mended the cause.
pub(super) fn passing(database: &Database, trouble: &Trouble) -> LogError {
    database.error(Trouble::Passing(trouble.describe()))
}
