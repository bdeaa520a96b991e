//! Reads the records of transactions from the log, several to a thread's turn if many are wanted.
//!
//! A thread wakes its caller before it counts as idle. With one turn for each read, a busy node so
//! starts hundreds of threads, and each of them keeps megabytes of the allocator's memory.

use std::{collections::VecDeque, sync::Arc};

use handfast_log::{Entry, LogError};
use tokio::sync::oneshot;

use super::Runs;
use crate::model::Rejected;

/// Most streams in one turn, so that all permitted threads have a part of a burst.
const TURN_STREAMS_MAX: usize = 32;

/// The gids whose records are wanted, each with its caller.
pub(super) type WantedStreams = VecDeque<(String, oneshot::Sender<Result<Vec<Entry>, LogError>>)>;

impl Runs {
    /// Whoever gets a turn first reads for the others too. Each read begins after its request.
    pub(super) async fn read_stream(&self, gid: &str) -> Result<Vec<Entry>, Rejected> {
        let (sender, mut response) = oneshot::channel();
        {
            let mut wanted = self.wanted_streams.lock();
            // While the store is down, callers give up and no turn comes.
            while wanted.pop_front_if(|(_, caller)| caller.is_closed()).is_some() {}
            wanted.push_back((gid.to_owned(), sender));
        }
        loop {
            let turn = tokio::select! {
                biased;
                read = &mut response => return Ok(read.map_err(|_| Rejected::Stopping)??),
                turn = Arc::clone(&self.reads).acquire_owned() => turn,
            };
            let turn = turn.map_err(|_| Rejected::Stopping)?;
            let streams = {
                let mut wanted = self.wanted_streams.lock();
                let count = wanted.len().min(TURN_STREAMS_MAX);
                Vec::from_iter(wanted.drain(..count))
            };
            if streams.is_empty() {
                // Another turn has this stream.
                drop(turn);
                return Ok(response.await.map_err(|_| Rejected::Stopping)??);
            }
            let reader = Arc::clone(&self.reader);
            let read = self.role.tasks().blocking(move || {
                let _turn = turn;
                for (gid, caller) in streams.into_iter().filter(|(_, it)| !it.is_closed()) {
                    let _ = caller.send(reader.stream(&gid));
                }
            });
            read.await.ok_or(Rejected::Stopping)?;
        }
    }
}
