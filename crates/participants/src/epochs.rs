//! Claims by epoch, for nodes that take over from each other while the old owner may still run.
//!
//! A paused owner keeps its sessions, so a claim that lasts as long as a session would keep the
//! successor out. Instead a system keeps the newest epoch that has claimed it. An epoch is replaced
//! only by an owner that names it, so a late claim of an old owner lowers nothing.

use std::{fmt, time::Duration};

use serde::{Deserialize, Serialize};

/// Most time to wait for the end of the sessions of earlier owners. One that takes longer rolls
/// much back, and can do nothing else any more.
pub(crate) const ENDED_WITHIN: Duration = Duration::from_secs(1);
/// Wait between two looks at whether they are gone.
pub(crate) const ENDED_PAUSE: Duration = Duration::from_millis(5);

/// One owner of a cluster's store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Epoch {
    /// Higher for each owner. It is also the number of the owner's [start](crate::Start).
    pub number: u32,
    /// Random. A copy of the store uses the same numbers, but other ids.
    pub id: u64,
    /// How far the owner had come at its last claim. An older copy of its store has not.
    #[serde(default)]
    pub progress: u64,
}

/// The answer to a [claim by epoch](crate::Participant::claim_epoch).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EpochClaim {
    /// This owner has the system.
    Ours,
    /// The system keeps these other epochs.
    Others(Vec<Epoch>),
    /// A node with a data directory has a [claim](crate::Participant::claim); says which.
    Session(String),
}

impl EpochClaim {
    /// As one sees it who claims nothing.
    pub(crate) fn of(kept: Vec<Epoch>) -> Self {
        if kept.is_empty() { Self::Ours } else { Self::Others(kept) }
    }
}

impl Epoch {
    /// Reads the text in a marker table.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (number, rest) = text.split_once('_')?;
        let (id, progress) = rest.split_once('_')?;
        let hex = |text| u64::from_str_radix(text, 16).ok();
        Some(Self { number: number.parse().ok()?, id: hex(id)?, progress: hex(progress)? })
    }

    /// Those of the `kept` epochs that keep this one out.
    pub fn kept_out_by(self, kept: &[Self], replaces: &[Self]) -> Vec<Self> {
        let gives_way = |one: &Self| one.number < self.number && replaces.contains(one);
        let is_ours = |one: &Self| (one.number, one.id) == (self.number, self.id);
        kept.iter().filter(|one| !is_ours(one) && !gives_way(one)).copied().collect()
    }
}

/// As it stands in the marker table: letters, digits and `_`.
impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}_{:016x}_{:x}", self.number, self.id, self.progress)
    }
}
