//! A process: the production partition over a log in memory, which can crash and start again.

use std::sync::Arc;

use handfast_core::machine::Machine;
use handfast_log::Memory;
use handfast_runtime::{Addressed, Effects, Partition, Staged};

use crate::sorted::SortedMap;

/// When a node dies within a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Death {
    /// In the sync: the turn's records are lost, and nothing has left.
    Unsynced,
    /// After the sync, when this many effects have left.
    After(u8),
    /// After the sync, when some effects have left, in any order. Bit 0 stands for the answers to
    /// callers, and each message has a bit.
    AfterSome(u16),
}

/// A partition that is up, or the disk of one that is down.
#[derive(Clone)]
pub struct Process<M: Machine> {
    up: Option<Partition<M, Memory>>,
    disk: Memory,
    /// What a crash would leave of each machine. It is kept beside the log, to compare the two.
    durable: SortedMap<Arc<str>, M::Saved>,
    /// Turns that had to wait for a sync.
    syncs: u32,
}

const OPENS: &str = "a log in memory returns what was appended to it";
const TAKES: &str = "a log in memory without a bound takes everything";

impl<M: Machine> Process<M> {
    pub fn is_up(&self) -> bool {
        self.up.is_some()
    }

    /// Whether records wait for a later sync.
    pub fn has_notes(&self) -> bool {
        self.up.as_ref().is_some_and(Partition::has_notes)
    }

    pub fn syncs(&self) -> u32 {
        self.syncs
    }

    /// The saved state of a machine, durable or not.
    pub fn saved(&self, stream: &str) -> Option<&M::Saved> {
        self.machine(stream).map(|(saved, _)| saved).or_else(|| self.durable.get(stream))
    }

    /// What a crash would leave of a machine.
    pub fn durable(&self, stream: &str) -> Option<&M::Saved> {
        self.durable.get(stream)
    }

    /// A machine, if it is in memory.
    pub fn machine(&self, stream: &str) -> Option<(&M::Saved, &M::Live)> {
        self.up.as_ref()?.machine(stream)
    }

    pub fn live(&self, stream: &str) -> Option<&M::Live> {
        self.machine(stream).map(|(_, live)| live)
    }

    /// What a crash would leave.
    pub fn all_durable(&self) -> impl Iterator<Item = (&Arc<str>, &M::Saved)> {
        self.durable.iter()
    }

    /// The machines in memory.
    pub fn in_memory(&self) -> impl Iterator<Item = (&Arc<str>, &M::Saved, &M::Live)> {
        self.up.iter().flat_map(Partition::machines)
    }

    /// One turn with one input. Returns what has left, until it dies if it is to die. `fresh` as in
    /// [`Addressed`].
    pub fn turn(
        &mut self,
        stream: &Arc<str>,
        input: M::Input,
        fresh: bool,
        death: Option<Death>,
    ) -> Effects<M> {
        let up = self.up.as_mut().expect("a node that is down takes no turn");
        let staged = up.stage([Addressed { stream: Arc::clone(stream), input, fresh }]);
        self.commit(staged.expect(OPENS), death)
    }

    /// Writes the records that wait for a sync.
    pub fn flush(&mut self) {
        let up = self.up.as_mut().expect("a node that is down writes nothing");
        up.flush(0).expect(TAKES);
        self.committed(true);
    }

    /// Dies at rest.
    pub fn crash(&mut self) {
        if let Some(mut up) = self.up.take() {
            self.disk = std::mem::take(up.log());
        }
    }

    /// Starts again. Returns the effects of that.
    pub fn restart(&mut self, death: Option<Death>) -> Effects<M> {
        let (up, staged) = Partition::open(std::mem::take(&mut self.disk)).expect(OPENS);
        self.up = Some(up);
        self.commit(staged, death)
    }

    /// The state of a machine, read back from the log.
    pub fn replayed(&self, stream: &str) -> M::Saved {
        let disk = self.up.as_ref().map_or(&self.disk, Partition::log_ref);
        let mut saved = M::Saved::default();
        for text in disk.texts(stream) {
            M::apply(&mut saved, &serde_json::from_str(text).expect("it was written as JSON"));
        }
        saved
    }

    fn commit(&mut self, staged: Staged<M>, death: Option<Death>) -> Effects<M> {
        self.syncs += u32::from(staged.is_forced());
        let mut left = Effects::<M>::new();
        if death != Some(Death::Unsynced) {
            let (up, promises) = (self.up.as_mut(), staged.promises());
            left = up.expect("it was staged just now").commit(staged, 0).expect(TAKES);
            self.committed(promises);
            if let Some(Death::After(count)) = death {
                left.truncate(count.into());
            }
        }
        if death.is_some() {
            self.crash();
        }
        left
    }

    /// After a commit: notes what is durable, and lets machines leave memory.
    fn committed(&mut self, promises: bool) {
        let up = self.up.as_mut().expect("only what is up commits");
        if promises && !up.has_notes() {
            for (stream, saved, _) in up.machines() {
                if self.durable.get(stream) != Some(saved) && *saved != M::Saved::default() {
                    self.durable.insert(Arc::clone(stream), saved.clone());
                }
            }
        }
        up.retire();
    }
}

impl<M: Machine> Default for Process<M> {
    /// A process that has never run, and is up.
    fn default() -> Self {
        let (up, _) = Partition::open(Memory::default()).expect(OPENS);
        Self { up: Some(up), disk: Memory::default(), durable: SortedMap::new(), syncs: 0 }
    }
}
