//! What the store says about epochs: that ours lives, and which others it has had.

use handfast_log::LogError;
use handfast_storage::Epochs;
use tokio_postgres::Row;

use super::watch::passing;
use crate::{
    args::{Arg, arg, placeholders},
    database::ANSWER_WITHIN,
    tenure::Tenure,
    trouble::Trouble,
};

pub(super) fn numbers(tenure: &Tenure) -> [i64; 2] {
    [tenure.epoch().number.into(), tenure.epoch().id.cast_signed()]
}

/// Has the ownership acknowledged by the primary and its synchronous standby.
pub(super) fn confirm(tenure: &Tenure) -> Result<(), LogError> {
    let ([number, id], accept) =
        (numbers(tenure), tenure.database().settings().accept_unreplicated);
    let args = [arg(&accept), arg(&number), arg(&id)];
    write(tenure, "SELECT {s}.confirm_owner($1, $2, $3)", &args).map(drop)
}

/// The rows of a `SELECT` that always has one, in a spread store. It is one transaction with a
/// confirmation of our epoch, so no former primary has answered, and nothing in it can be lost.
pub(super) fn confirmed(
    tenure: &Tenure,
    sql: &str,
    args: &[Arg<'_>],
) -> Result<Vec<Row>, LogError> {
    let ([number, id], accept) =
        (numbers(tenure), tenure.database().settings().accept_unreplicated);
    let (lease, fence) = (tenure.lease().0, placeholders(args.len() + 1, 4));
    let sql = format!(
        "WITH confirmed AS MATERIALIZED (SELECT {{s}}.confirm_epoch({fence})) \
         SELECT asked.* FROM confirmed, ({sql}) AS asked"
    );
    write(tenure, &sql, &[args, &[arg(&accept), arg(&lease), arg(&number), arg(&id)]].concat())
}

fn write(tenure: &Tenure, sql: &str, args: &[Arg<'_>]) -> Result<Vec<Row>, LogError> {
    // Otherwise each call would leave a backend that waits for a missing standby.
    tenure.availability()?;
    let (database, wait) = (tenure.database(), tenure.wait(ANSWER_WITHIN));
    database.pooled(|link| link.query(sql, args, wait)).map_err(|trouble| match trouble {
        Trouble::Deposed => tenure.end_as_deposed(),
        Trouble::Interrupted => tenure.end(trouble),
        _ => passing(database, &trouble),
    })
}

/// The epochs, as an owner or a share sees them.
pub(super) struct Known(pub Tenure);

impl Known {
    /// Whether an epoch meets a condition on its number `$1` and on `$2`. Up to the floor, epochs
    /// are those of a restore's source, or of an accepted loss.
    fn ask(&self, condition: &str, number: u32, value: u64) -> Result<bool, LogError> {
        let (number, value) = (i64::from(number), value.cast_signed());
        if self.0.is_spread() {
            return self.ask_spread(condition, &[arg(&number), arg(&value)]);
        }
        // A former primary may lack earlier epochs, so only a server that has ours may deny one.
        let sql = format!(
            "SELECT FROM {{s}}.meta WHERE CASE WHEN $1 <= epoch_floor OR {condition} THEN true \
             ELSE NOT {{s}}.is_current(0::smallint, $3, $4, 0) END"
        );
        let [epoch, id] = numbers(&self.0);
        if !self.0.database().query(&sql, &[&number, &value, &epoch, &id].map(arg))?.is_empty() {
            return Ok(true);
        }
        // It may lack the epoch of our successor, too. Then this fails.
        confirm(&self.0).map(|()| false)
    }

    /// Later epochs begin while ours lives, and a former primary lacks them. So only the server
    /// that acknowledges a write may deny one.
    fn ask_spread(&self, condition: &str, args: &[Arg<'_>]) -> Result<bool, LogError> {
        let sql = format!("SELECT $1 <= epoch_floor OR {condition} FROM {{s}}.meta");
        let is_met = |rows: Vec<Row>| rows.first().is_some_and(|row| row.get(0));
        Ok(is_met(self.0.database().query(&sql, args)?) || is_met(confirmed(&self.0, &sql, args)?))
    }
}

impl Epochs for Known {
    fn current(&self) -> (u32, u64) {
        (self.0.epoch().number, self.0.epoch().id)
    }

    fn knows(&self, number: u32, id: u64) -> Result<bool, LogError> {
        let condition = match self.0.is_spread() {
            true => "{s}.has_epoch($1, $2)",
            false => "EXISTS (SELECT FROM {s}.epoch WHERE number = $1 AND id = $2)",
        };
        self.ask(condition, number, id)
    }

    fn progress(&self) -> u64 {
        self.0.last_batch(self.0.lease()).cast_unsigned()
    }

    fn has_reached(&self, number: u32, progress: u64) -> Result<bool, LogError> {
        self.ask("$2 <= {s}.last_beat_of($1)", number, progress)
    }
}
