//! The map, as one owner or share of a spread store reads and changes it.

use std::{sync::Arc, time::Instant};

use handfast_core::share::{Blocks, Map};
use handfast_log::{Line, LogError};
use handfast_storage::{LogName, Spread};
use parking_lot::Mutex;

use super::{
    epochs::confirmed,
    holders::{MAP, Newest},
};
use crate::{
    args::{arg, bits},
    reader::Reader,
    tenure::{PartitionId, Tenure},
    trouble::Trouble,
    writer::Writer,
};

pub(super) struct Holding {
    tenure: Tenure,
    newest: Newest,
    /// Takes and gives. The owner has none.
    mover: Option<Mutex<Writer>>,
}

impl Holding {
    /// Reads the map, which also sets the clock.
    pub(super) fn open(tenure: &Tenure, newest: &Newest) -> Result<Arc<Self>, LogError> {
        let (reader, asked) =
            (Reader::new(tenure, tenure.lease(), &Arc::default()), Instant::now());
        newest.read(tenure.database(), &reader.read(MAP, &[])?, asked);
        let open = |share| Writer::open(tenure, PartitionId::blocks_of(share));
        let mut mover = tenure.share().map(open).transpose()?;
        mover.iter_mut().for_each(Writer::disconnect);
        let mover = mover.map(Mutex::new);
        Ok(Arc::new(Self { tenure: tenure.clone(), newest: newest.clone(), mover }))
    }

    /// Returns the blocks that are new. As a batch, it happens once, however often it is sent.
    fn change(&self, wanted: Blocks, given: Blocks, leaves: bool) -> Result<Blocks, LogError> {
        let (tenure, database) = (&self.tenure, self.tenure.database());
        let (Some(mover), Some(number)) = (&self.mover, tenure.share()) else {
            let cause = "its owner was asked to move blocks, which only a share has";
            return Err(database.error(Trouble::refused(cause, "Report this as a bug.")));
        };
        let (epoch, wanted, given) = (i64::from(tenure.epoch().number), bits(wanted), bits(given));
        let mut mover = mover.lock();
        mover.append("move_blocks", &[arg(&epoch), arg(&wanted), arg(&given), arg(&leaves)])?;
        let asked = Instant::now();
        let holders = self.newest.read(database, &mover.read(MAP, &[])?, asked);
        // Blocks move rarely.
        mover.disconnect();
        let own = holders.map.share(number).ok_or_else(|| tenure.end(Trouble::Deposed))?;
        let before = tenure.blocks();
        tenure.set_blocks(own.blocks);
        Ok(own.blocks.without(before))
    }
}

impl Spread for Holding {
    fn share(&self) -> Option<u8> {
        self.tenure.share()
    }

    fn blocks(&self) -> Blocks {
        self.tenure.blocks()
    }

    fn map(&self) -> Arc<Map> {
        Arc::clone(&self.newest.get().expect("the opening has read one").map)
    }

    fn confirmed_map(&self) -> Result<Arc<Map>, LogError> {
        let asked = Instant::now();
        let rows = confirmed(&self.tenure, MAP, &[])?;
        Ok(Arc::clone(&self.newest.read(self.tenure.database(), &rows, asked).map))
    }

    fn take(&self, blocks: Blocks) -> Result<Blocks, LogError> {
        self.change(blocks, Blocks::NONE, false)
    }

    fn give(&self, blocks: Blocks) -> Result<(), LogError> {
        self.change(Blocks::NONE, blocks, false).map(drop)
    }

    fn leave(&self) -> Result<(), LogError> {
        self.change(Blocks::NONE, Blocks::NONE, true).map(drop)
    }

    fn visit_open(
        &self,
        log: LogName,
        blocks: Blocks,
        visit: &mut dyn FnMut(Line),
    ) -> Result<(), LogError> {
        crate::log::visit_open(&self.tenure, log, blocks, visit)
    }

    fn now_ms(&self) -> u64 {
        self.tenure.clock().now_ms()
    }

    fn definitions_version(&self) -> u64 {
        self.tenure.definitions_version()
    }

    fn lease(&self) -> std::time::Duration {
        self.tenure.database().settings().takeover_after
    }
}
