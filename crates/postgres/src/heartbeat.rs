//! The sign of life of an owner or a share: one empty batch for all its partitions.

use std::{
    sync::mpsc::{self, Receiver, RecvTimeoutError, Sender},
    thread,
    time::{Duration, Instant},
};

use handfast_log::LogError;

use crate::{
    args::arg,
    reader::Reader,
    tenure::{HUNG_AFTER, Tenure},
    trouble::Trouble,
    writer::Writer,
};

/// The column with the last batch of the partition that has the definitions.
pub(crate) const DEFINITIONS: &str = "{s}.last_batch(9) AS definitions";

const BEAT_EVERY: Duration = Duration::from_millis(250);
/// How long a stop waits for a heartbeat that is under way.
const STOP_WITHIN: Duration = Duration::from_secs(2);

/// Appends to [`Tenure::lease`] until it is stopped or dropped, or the tenure ends. It pauses
/// while a partition hangs, so that a standby takes over.
pub(crate) struct Heartbeat {
    /// Dropping it stops the thread.
    running: Sender<()>,
    stopped: Receiver<Writer>,
    reader: Reader,
}

impl Heartbeat {
    /// Returns after the first heartbeat.
    pub(crate) fn start(tenure: &Tenure) -> Result<Self, LogError> {
        Self::start_with(tenure, HUNG_AFTER)
    }

    pub(crate) fn start_with(tenure: &Tenure, hung_after: Duration) -> Result<Self, LogError> {
        let mut writer = Writer::open(tenure, tenure.lease())?;
        let reader = writer.reader();
        beat(&mut writer, &mut Vec::new())?;
        let ((running, stop), (give_back, stopped)) = (mpsc::channel(), mpsc::channel());
        let thread = thread::Builder::new().name("heartbeat".into()).spawn(move || {
            if keep_beating(&mut writer, &stop, hung_after).is_ok() {
                // Nobody takes it if the heartbeat was only dropped.
                let _ = give_back.send(writer);
            }
        });
        thread.map_err(|error| {
            tenure.end(Trouble::Passing(format!("no thread could be started: {error}")))
        })?;
        Ok(Self { running, stopped, reader })
    }

    /// Reads only from a server that has the last heartbeat.
    pub(crate) fn reader(&self) -> Reader {
        self.reader.clone()
    }

    /// Stops it, and returns its writer for a release. If the store does not answer, the tenure is
    /// interrupted instead.
    pub(crate) fn stop(self) -> Result<Writer, LogError> {
        drop(self.running);
        self.stopped
            .recv_timeout(STOP_WITHIN)
            .map_err(|_| self.reader.tenure().end(Trouble::Interrupted))
    }
}

fn keep_beating(
    writer: &mut Writer,
    stop: &Receiver<()>,
    hung_after: Duration,
) -> Result<(), LogError> {
    let tenure = writer.tenure().clone();
    let every = BEAT_EVERY.min(tenure.database().settings().takeover_after / 4);
    let (mut was_hung, mut checked) = (false, Vec::new());
    while stop.recv_timeout(every) == Err(RecvTimeoutError::Timeout) {
        let is_hung = tenure.has_hung(hung_after);
        if is_hung && !was_hung {
            tracing::warn!("a partition does not go on, so a standby may take over");
        }
        was_hung = is_hung;
        // The read notices that one has.
        if is_hung { writer.read("SELECT", &[]).map(drop)? } else { beat(writer, &mut checked)? }
    }
    // A release must not hide a loss.
    if tenure.acknowledged() == checked { Ok(()) } else { beat(writer, &mut checked) }
}

/// An idle partition would not notice that its last batch is lost, so the heartbeat requires it.
/// From then on, the store cannot lose that batch without losing this heartbeat.
fn beat(writer: &mut Writer, checked: &mut Vec<(i16, i64)>) -> Result<(), LogError> {
    let acknowledged = writer.tenure().acknowledged();
    let new = acknowledged.iter().filter(|batch| !checked.contains(batch));
    let (partitions, numbers): (Vec<i16>, Vec<i64>) = new.copied().unzip();
    // A standby cannot have seen the batch before it was sent.
    let sent = Instant::now();
    let args = [arg(&partitions), arg(&numbers)];
    if writer.tenure().share().is_some() {
        let row =
            writer.append_returning(writer.reached(), "require_batches", &args, DEFINITIONS)?;
        writer.tenure().note_definitions(row.get("definitions"));
    } else if partitions.is_empty() {
        writer.confirm()?;
    } else {
        writer.append("require_batches", &args)?;
    }
    *checked = acknowledged;
    writer.tenure().note_beat(sent);
    Ok(())
}
