//! A log whose partition is added when it is first needed.
//!
//! The functions of format 1 do not know such a partition, and a node may lack the right to
//! replace them. So what they do for the other logs is done here.

use std::sync::Arc;

use handfast_log::{LogError, transfer::LogHead};
use handfast_storage::{LogName, Part};

use super::rows::number;
use crate::{
    args::{arg, capped},
    reader::Reader,
    tenure::{PartitionId, Tenure},
    writer::{Reached, Writer},
};

/// As `add_partitions` does. The lock on partition 0 lasts until the commit, so a take-over either
/// finds the new row or makes this fail. A `loss_epoch` without a position is no loss: it names the
/// last one before the log was made.
const ADD: &str = "WITH owner AS MATERIALIZED (SELECT {s}.confirm_owner($1, $2, $3)), added AS (\
    INSERT INTO {s}.partition (id, kind, owner, epoch, epoch_id, log_id, secret, loss_epoch) \
    SELECT $4, $5, t.owner, $2, $3, {s}.random_id(), {s}.random_bytes(), t.loss_epoch \
    FROM owner, {s}.partition t WHERE t.id = 1 ON CONFLICT DO NOTHING RETURNING id), first AS (\
    INSERT INTO {s}.batch (partition, number, id, position, stamp, open_ms) \
    SELECT id, 0, {s}.random_id(), 0, 0, 0 FROM added) SELECT FROM owner";

/// Either row is enough: if the other one is gone, the opening must fail.
const IS_THERE: &str = "SELECT WHERE EXISTS (SELECT FROM {s}.partition WHERE id = $1) \
    OR EXISTS (SELECT FROM {s}.batch WHERE partition = $1)";

/// What `accept_loss` has given to the log of transactions, and not to this one. A loss that came
/// with a move is not above the floor.
const MISSED_LOSS: &str = "SELECT t.loss_epoch, t.loss_position \
    FROM {s}.meta m, {s}.partition t, {s}.partition p WHERE t.id = 1 AND p.id = $1 \
    AND t.loss_epoch > greatest(m.epoch_floor, p.loss_epoch)";

/// The least number of positions that `accept_loss` skips.
const SKIPPED_MIN: u64 = 1 << 24;

/// Whether the store has this log.
pub(crate) fn is_there(tenure: &Tenure, name: LogName) -> Result<bool, LogError> {
    if !name.is_made_on_demand() {
        return Ok(true);
    }
    // A server that has our epoch has all partitions that were added before it.
    let reader = Reader::new(tenure, PartitionId::LEASE, &Arc::default());
    Ok(!reader.read(IS_THERE, &[arg(&PartitionId::of(Part::Log(name)).0)])?.is_empty())
}

/// The writer of a log, whose partition is added if need be.
pub(super) fn writer(tenure: &Tenure, name: LogName) -> Result<Writer, LogError> {
    match is_there(tenure, name)? {
        true => Writer::open(tenure, tenure.partition(name)),
        false => add(tenure, name),
    }
}

/// Adds the partition of a log, and opens its writer.
pub(crate) fn add(tenure: &Tenure, name: LogName) -> Result<Writer, LogError> {
    let (partition, kind) = (PartitionId::of(Part::Log(name)), Part::Log(name).name());
    let unreplicated = tenure.database().settings().accept_unreplicated;
    let (number, id) = (i64::from(tenure.epoch().number), tenure.epoch().id.cast_signed());
    let args = [arg(&unreplicated), arg(&number), arg(&id), arg(&partition.0), arg(&kind)];
    Writer::add(tenure, partition, ADD, &args)
}

/// Takes on a loss that the operator has accepted for the store. Returns whether there was one.
pub(super) fn follow_loss(
    writer: &mut Writer,
    kind: i16,
    head: &LogHead,
) -> Result<bool, LogError> {
    let rows = writer.read(MISSED_LOSS, &[arg(&kind)])?;
    let Some(loss) = rows.first() else { return Ok(false) };
    let position = number(loss, 1).max(head.last_position + SKIPPED_MIN);
    let (cluster, secret) = (head.cluster.as_str(), &head.secret[..]);
    let [id, floor, epoch, skipped] = [head.id.cast_signed(), 0, loss.get(0), capped(position)];
    let identity = [arg(&kind), arg(&cluster), arg(&id), arg(&secret)];
    // `accept_loss` has held the open streams of all logs.
    let args = [identity, [arg(&floor), arg(&epoch), arg(&skipped), arg(&false)]].concat();
    writer.append_to(Reached { position, ..writer.reached() }, "finish_log", &args)?;
    Ok(true)
}
