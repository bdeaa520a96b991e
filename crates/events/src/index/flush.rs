//! Moves recent entries from memory to runs.

use std::{
    fs::File,
    sync::{Arc, atomic::Ordering},
    thread::{self, JoinHandle},
};

use handfast_log::LogError;

use super::{Checkpoint, Index, Old, Recent, merge, run::Run, run::RunWriter, run_path};
use crate::fault::fault;

/// How much memory recent entries take before they become a run.
const RECENT_BYTES: usize = 16 << 20;

/// What the thread that adds to an index uses to keep its memory bounded.
#[derive(Debug)]
pub struct Flusher {
    index: Arc<Index>,
    running: Option<JoinHandle<Result<(), LogError>>>,
    /// In an import: the entries that were sealed last, whose memory is used again.
    spare: Option<Arc<(Recent, Checkpoint)>>,
}

impl Flusher {
    /// For the only thread that adds.
    pub fn new(index: Arc<Index>) -> Self {
        Self { index, running: None, spare: None }
    }

    /// Says that entries come without a pause, and that nobody looks any up. Memory for them is
    /// then allocated once, and no filter stays in it, however many runs wait for a long merge.
    pub fn for_import(self) -> Self {
        self.index.is_imported.store(true, Ordering::Relaxed);
        self
    }

    /// The index.
    pub fn index(&self) -> &Arc<Index> {
        &self.index
    }

    /// Whether [`Flusher::keep_up`] has something to do.
    pub fn is_due(&self) -> bool {
        self.index.lists().recent.size() >= RECENT_BYTES
    }

    /// Begins to write the recent entries to a run if they are many. Then it waits for the run
    /// before. `checkpoint` describes the index as it is.
    ///
    /// # Errors
    /// The run before could not be written. Its entries stay in memory, and the next call tries
    /// again; nothing should be added until one succeeds.
    pub fn keep_up(&mut self, checkpoint: impl FnOnce() -> Checkpoint) -> Result<(), LogError> {
        if !self.is_due() {
            return Ok(());
        }
        self.wait()?;
        self.start(checkpoint());
        Ok(())
    }

    /// Writes the recent entries to a run, and waits for it.
    ///
    /// # Errors
    /// As for [`Flusher::keep_up`].
    pub fn flush(&mut self, checkpoint: Checkpoint) -> Result<(), LogError> {
        self.wait()?;
        self.start(checkpoint);
        self.wait()
    }

    /// Ends what is under way, and writes everything to runs if there is a checkpoint.
    ///
    /// # Errors
    /// The next start has more to do.
    pub fn close(mut self, checkpoint: Option<Checkpoint>) -> Result<(), LogError> {
        self.index.is_closing.store(true, Ordering::Relaxed);
        let mut flushed = self.wait();
        let has_more = self.index.lists().recent.len() > 0;
        if let Some(checkpoint) = checkpoint.filter(|_| flushed.is_ok() && has_more) {
            flushed = self.flush(checkpoint);
        }
        let merger = self.index.merger.lock().take();
        merger.map(JoinHandle::join);
        flushed
    }

    /// Waits until nothing is sealed.
    fn wait(&mut self) -> Result<(), LogError> {
        let is_sealed = self.index.lists().old.sealed.is_some();
        match self.running.take() {
            Some(running) => running.join().unwrap_or(Err(LogError::Broken)),
            None if is_sealed => write_sealed(&self.index),
            None => Ok(()),
        }
    }

    fn start(&mut self, checkpoint: Checkpoint) {
        {
            let mut lists = self.index.lists.write();
            let spare = self.spare.take().and_then(Arc::into_inner);
            let next = spare.map_or_else(|| Recent::like(&lists.recent), |(it, _)| it.emptied());
            let recent = std::mem::replace(&mut lists.recent, next);
            let sealed = Some(Arc::new((recent, checkpoint)));
            self.spare = sealed.clone().filter(|_| self.index.is_imported());
            lists.old = Arc::new(Old { sealed, runs: lists.old.runs.clone() });
        }
        let index = Arc::clone(&self.index);
        self.running = Some(thread::spawn(move || index.guard(|| write_sealed(&index))));
    }
}

fn write_sealed(index: &Arc<Index>) -> Result<(), LogError> {
    let Some(sealed) = index.lists().old.sealed.clone() else { return Ok(()) };
    let (recent, checkpoint) = &*sealed;
    let run = index.write_run(|writer| recent.write(|term, list| writer.add(term, list)))?;
    index.replace(&[], run, Some(checkpoint))?;
    merge::start(index);
    Ok(())
}

impl Index {
    /// Writes a run with the next number.
    pub(super) fn write_run(
        &self,
        fill: impl FnOnce(&mut RunWriter) -> Result<(), LogError>,
    ) -> Result<(u64, Arc<Run>), LogError> {
        let number = {
            let mut manifest = self.manifest.lock();
            manifest.next += 1;
            manifest.next - 1
        };
        let path = run_path(&self.dir, number);
        let mut writer = RunWriter::create(path.clone())?;
        let written = fill(&mut writer).and_then(|()| writer.finish());
        if written.is_err() {
            // Without it there may be room for what others write.
            let _ = std::fs::remove_file(&path);
        }
        written?;
        let synced = File::open(&self.dir).and_then(|dir| dir.sync_all());
        synced.map_err(fault("sync", &self.dir))?;
        let run = if self.is_imported() { Run::open_keeping(path, 0) } else { Run::open(path) };
        Ok((number, Arc::new(run?)))
    }

    /// Puts a run in the place of others, which follow each other. With a checkpoint it is made of
    /// the sealed entries, and comes after all others.
    pub(super) fn replace(
        &self,
        others: &[Arc<Run>],
        (number, run): (u64, Arc<Run>),
        checkpoint: Option<&Checkpoint>,
    ) -> Result<(), LogError> {
        // Under this lock, the runs in the file are those in memory.
        let mut manifest = self.manifest.lock();
        let runs = Arc::clone(&self.lists().old).runs.clone();
        let is_first = |run: &Arc<Run>| others.first().is_some_and(|first| Arc::ptr_eq(first, run));
        let start = runs.iter().position(is_first).unwrap_or(runs.len());
        let place = start..start + others.len();
        let mut changed = manifest.clone();
        changed.runs.splice(place.clone(), [number]);
        if let Some(checkpoint) = checkpoint {
            changed.checkpoint = checkpoint.clone();
        }
        changed.write(&self.dir)?;
        *manifest = changed;
        let mut lists = self.lists.write();
        let mut old = Old::clone(&lists.old);
        old.runs.splice(place, [run]);
        if checkpoint.is_some() {
            old.sealed = None;
        }
        lists.old = Arc::new(old);
        Ok(())
    }
}
