//! Stops a machine whose new record fails [`Machine::check`].
//!
//! To that machine it is a crash just before the step. It is not restarted, because it might take
//! the same step again. It counts as damaged until its log or its block is opened again.

use std::sync::Arc;

use handfast_core::machine::{Machine, Misfit};
use handfast_log::{Log, LogError};

use super::{Partition, Staged};

/// Most machines that are stopped; one more breaks the partition.
pub const STOPPED_MAX: usize = 1024;

/// Gets the stream of a machine that is stopped, and the reason.
pub type OnMisfit = Arc<dyn Fn(&Arc<str>, &str) + Send + Sync>;

impl<M: Machine, L: Log> Partition<M, L> {
    /// Lets the other machines go on when one makes a record that does not fit. Without this
    /// nobody would hear of it, so it breaks the partition. The input of that step gets no answer.
    pub fn on_misfit(&mut self, on_misfit: OnMisfit) {
        self.on_misfit = Some(on_misfit);
    }

    /// The machine's unwritten records must be only those of earlier steps. These are still
    /// written, because their effects may have left.
    pub(super) fn stop(
        &mut self,
        stream: &Arc<str>,
        misfit: Misfit,
        staged: &mut Staged<M>,
    ) -> Result<(), LogError> {
        self.stopped.insert(Arc::clone(stream), misfit);
        // The code that carries out effects reads the live state, which is lost.
        staged.effects.retain(|(of, _)| of != stream);
        let unwritten = self.machines.remove(stream).expect("it was stepped just now").unwritten;
        if unwritten.is_empty() {
            return Ok(());
        }
        // The log stores a summary of the saved state, which the step may have changed in part.
        let mut slot = self.read(stream)?.unwrap_or_default();
        for body in unwritten {
            let record: M::Record = serde_json::from_str(&body)
                .map_err(|cause| LogError::Unwritable { stream: Arc::clone(stream), cause })?;
            slot.apply(stream, &record)?;
        }
        self.machines.insert(Arc::clone(stream), slot);
        Ok(())
    }

    pub(super) fn report_stopped(&mut self, stream: &Arc<str>) -> Result<(), LogError> {
        if let Some((on_misfit, why)) = self.on_misfit.as_ref().zip(self.why_stopped(stream))
            && self.stopped.len() <= STOPPED_MAX
        {
            on_misfit(stream, &why);
            return Ok(());
        }
        self.broken = true;
        self.check_not_stopped(stream)
    }

    pub(super) fn why_stopped(&self, stream: &str) -> Option<String> {
        let Misfit(why) = self.stopped.get(stream)?;
        Some(format!(
            "a new record of stream `{stream}` does not fit its state ({why}), and was not \
             written. Report this defect of Handfast; a restart continues from the earlier records"
        ))
    }

    pub(super) fn check_not_stopped(&self, stream: &str) -> Result<(), LogError> {
        match self.why_stopped(stream) {
            Some(what) => Err(LogError::DamagedStream { file: "a state in memory".into(), what }),
            None => Ok(()),
        }
    }
}
