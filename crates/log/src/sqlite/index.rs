//! The database as the index of the journal.
//!
//! What is acknowledged is in the journal. A thread writes it into the database a moment later:
//! many batches in one transaction, and without a sync. Whoever needs all of it in the database
//! calls [`Index::with`], which first writes what is missing.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use parking_lot::{Mutex, MutexGuard};
use rusqlite::{Connection, ErrorCode};

use super::{
    BUSY_WAIT,
    fault::fault,
    names::Names,
    opening::keep_wal,
    tables::{SLICE, Tables},
};
use crate::{
    journal::{Address, Segments},
    log::LogError,
};

/// How far the database may be behind the journal, in bytes. An append that finds it further behind
/// helps.
const LAG_MAX: u64 = 8 << 20;
/// How long batches are gathered for one transaction.
const GATHER: Duration = Duration::from_millis(100);
/// While they have fewer bytes than this, they are gathered up to [`GATHER_TIMES`] as long. A small
/// transaction writes nearly as many pages as a larger one.
const GATHER_BYTES: u64 = 128 << 10;
const GATHER_TIMES: usize = 3;
/// How long the thread waits after a failure. An append or a check tries again at once.
const RETRY: Duration = Duration::from_secs(1);
/// The write-ahead file is moved into the database after this many bytes of the journal, or after
/// [`CHECKPOINT_EVERY`].
const CHECKPOINT_BYTES: u64 = 8 << 20;
/// After so many bytes an append waits for the checkpoint that is under way. With [`LAG_MAX`] this
/// bounds the journal, and how much a start has to read.
const UNMOVED_MAX: u64 = 3 * CHECKPOINT_BYTES;
const CHECKPOINT_EVERY: Duration = Duration::from_secs(5);

/// The database, for all threads.
#[derive(Debug)]
pub(super) struct Index {
    pub names: Arc<Names>,
    segments: Arc<Segments>,
    /// Everything before this address of the journal is acknowledged.
    acknowledged: AtomicU64,
    /// Everything before this address is in the database.
    written: AtomicU64,
    /// Everything before this address is in the database without its write-ahead file.
    moved: AtomicU64,
    /// Held during a checkpoint.
    moving: Mutex<()>,
    /// Streams were removed since the last checkpoint, so the database's own file still has them.
    is_pruned: AtomicBool,
    /// The thread could not write.
    has_failed: AtomicBool,
    is_closing: AtomicBool,
    /// `None` once closed.
    tables: Mutex<Option<Tables>>,
    /// Held while waiting for `tables`, so that a thread that has just released them waits behind
    /// the others.
    turn: Mutex<()>,
}

impl Index {
    /// Visits the tables when they have everything that was acknowledged.
    ///
    /// # Errors
    /// Something could not be written, or what `visit` returns.
    pub fn with<T>(
        &self,
        visit: impl FnOnce(&mut Tables) -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        let mut tables = self.lock();
        let tables = tables.as_mut().ok_or(LogError::Broken)?;
        while !self.is_complete() {
            self.follow(tables)?;
        }
        visit(tables)
    }

    /// Writes everything that was acknowledged into the database.
    ///
    /// # Errors
    /// It could not be written.
    pub fn complete(&self) -> Result<(), LogError> {
        if self.is_complete() { Ok(()) } else { self.with(|_| Ok(())) }
    }

    /// Whether everything before this address is in the database.
    pub fn has(&self, at: Address) -> bool {
        at <= self.written.load(SeqCst)
    }

    fn is_complete(&self) -> bool {
        self.has(self.acknowledged.load(SeqCst))
    }

    /// How many bytes of the journal are not in the database.
    fn lag(&self) -> u64 {
        self.acknowledged.load(SeqCst).saturating_sub(self.written.load(SeqCst))
    }

    /// How many bytes of the journal are in the write-ahead file only.
    fn unmoved(&self) -> u64 {
        self.written.load(SeqCst).saturating_sub(self.moved.load(SeqCst))
    }

    /// Writes the next slice, if there is one.
    fn follow(&self, tables: &mut Tables) -> Result<(), LogError> {
        let end = self.acknowledged.load(SeqCst);
        let followed = match tables.at < end {
            true => tables.follow(&self.segments, end),
            false => Ok(()),
        };
        self.has_failed.store(followed.is_err(), SeqCst);
        self.written.store(tables.at, SeqCst);
        followed
    }

    /// Moves the write-ahead file into the database, and releases the segments of the journal that
    /// are not needed any more. `aside` is a connection for most of the work, so that nobody waits.
    fn checkpoint(&self, aside: &Connection) -> rusqlite::Result<()> {
        let _moving = self.moving.lock();
        Tables::checkpoint(aside)?;
        // What was written meanwhile. Only now can the write-ahead file begin anew. If somebody
        // reads for long, it grows until a later checkpoint.
        if let Some(tables) = &*self.lock()
            && Tables::checkpoint(&tables.connection)?
        {
            self.moved.store(tables.at, SeqCst);
            // The file's end may have older copies of the pages of removed streams.
            if self.is_pruned.load(SeqCst) && truncate_wal(&tables.connection)? {
                self.is_pruned.store(false, SeqCst);
            }
            // A file that cannot be removed is released again after the next start.
            let _ = self.segments.release(tables.at);
        }
        Ok(())
    }

    /// Moves the write-ahead file into the database and truncates it, so that no old page is left.
    /// Returns false at once if a reader is in the way.
    ///
    /// # Errors
    /// The checkpoint has failed. There is no other before the next start; see [`Index::run`].
    pub fn empty_wal(&self) -> Result<bool, LogError> {
        let _moving = self.moving.lock();
        self.with(|Tables { connection, file, .. }| {
            truncate_wal(connection).map_err(|error| {
                self.is_closing.store(true, SeqCst);
                let _ = keep_wal(connection, true);
                fault("move the write-ahead file into", file)(error)
            })
        })
    }

    fn lock(&self) -> MutexGuard<'_, Option<Tables>> {
        let _turn = self.turn.lock();
        self.tables.lock()
    }

    /// Waits for more batches.
    fn gather(&self) {
        for _ in 0..GATHER_TIMES {
            thread::park_timeout(GATHER);
            if self.lag() >= GATHER_BYTES || self.is_closing.load(SeqCst) {
                return;
            }
        }
    }

    /// The work of the thread. If the database cannot be written, it tries again, and so does the
    /// next append, which fails then.
    ///
    /// # Errors
    /// A checkpoint could not write or sync a file. The next sync might succeed and yet leave out
    /// what this one did not write. So there is none before the next start, which compares the
    /// write-ahead file with its checksums, and has the journal for the rest.
    fn run(&self, aside: &Connection) -> rusqlite::Result<()> {
        // When the last checkpoint was, and where in the journal the next one is due.
        let (mut moved_at, mut next) =
            (Instant::now(), self.written.load(SeqCst) + CHECKPOINT_BYTES);
        while !self.is_closing.load(SeqCst) {
            if self.names.make(aside, || self.lock()) {
                // The next wait ends at once.
                thread::current().unpark();
            }
            let (lag, unmoved) = (self.lag(), self.unmoved());
            if lag == 0 && unmoved == 0 && !self.is_pruned.load(SeqCst) {
                thread::park();
                moved_at = Instant::now();
            } else if self.has(next) || moved_at.elapsed() >= CHECKPOINT_EVERY {
                next = self.written.load(SeqCst) + CHECKPOINT_BYTES;
                if let Err(error) = self.checkpoint(aside)
                    && error.sqlite_error_code() == Some(ErrorCode::SystemIoFailure)
                {
                    if let Some(tables) = &*self.lock() {
                        keep_wal(&tables.connection, true)?;
                    }
                    return Err(error);
                }
                moved_at = Instant::now();
            } else if lag == 0 {
                thread::park_timeout(CHECKPOINT_EVERY.saturating_sub(moved_at.elapsed()));
            } else {
                match self.has_failed.load(SeqCst) {
                    true => thread::park_timeout(RETRY),
                    false if lag < SLICE => self.gather(),
                    false => {}
                }
                if let Some(tables) = &mut *self.lock() {
                    let _ = self.follow(tables);
                }
            }
        }
        Ok(())
    }
}

/// Returns false at once if a reader is in the way.
fn truncate_wal(connection: &Connection) -> rusqlite::Result<bool> {
    connection.busy_timeout(Duration::ZERO)?;
    let is_busy = connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| row.get(0));
    connection.busy_timeout(BUSY_WAIT)?;
    is_busy.map(|is_busy: bool| !is_busy)
}

/// The thread that writes the journal into the database. It ends when this is dropped, and the
/// database is closed then. It ends before if a checkpoint fails.
#[derive(Debug)]
pub(super) struct Follower {
    index: Arc<Index>,
    thread: Option<JoinHandle<Result<(), LogError>>>,
}

impl Follower {
    /// Starts the thread. `aside` is a second connection to the database.
    pub fn start(segments: Arc<Segments>, tables: Tables, aside: Connection) -> Self {
        let file = tables.file.clone();
        let index = Arc::new(Index {
            names: Arc::clone(&tables.names),
            segments,
            acknowledged: AtomicU64::new(tables.at),
            written: AtomicU64::new(tables.at),
            moved: AtomicU64::new(tables.at),
            moving: Mutex::default(),
            is_pruned: AtomicBool::new(false),
            has_failed: AtomicBool::new(false),
            is_closing: AtomicBool::new(false),
            tables: Mutex::new(Some(tables)),
            turn: Mutex::default(),
        });
        let following = Arc::clone(&index);
        let thread = thread::Builder::new().name("log-follower".into()).spawn(move || {
            following.run(&aside).map_err(fault("move the write-ahead file into", &file))
        });
        Self { index, thread: Some(thread.expect("a thread can be started")) }
    }

    /// The database.
    pub fn index(&self) -> &Arc<Index> {
        &self.index
    }

    /// Tells that everything before `end` is acknowledged.
    pub fn acknowledge(&self, end: Address) {
        let before = self.index.acknowledged.swap(end, SeqCst);
        // Otherwise the thread is at work.
        if self.index.has(before) {
            self.wake();
        }
    }

    /// Tells that streams were removed. A checkpoint follows, also if nothing is appended.
    pub fn pruned(&self) {
        self.index.is_pruned.store(true, SeqCst);
        self.wake();
    }

    /// Helps the thread if the database is far behind, or if the thread has failed.
    ///
    /// # Errors
    /// The database cannot be written, or the thread has ended.
    pub fn keep_up(&mut self) -> Result<(), LogError> {
        if self.thread.as_ref().is_none_or(JoinHandle::is_finished) {
            return self.join().and(Err(LogError::Broken));
        }
        if self.index.unmoved() > UNMOVED_MAX {
            drop(self.index.moving.lock());
        }
        if self.index.lag() <= LAG_MAX && !self.index.has_failed.load(SeqCst) {
            return Ok(());
        }
        let mut tables = self.index.lock();
        let tables = tables.as_mut().ok_or(LogError::Broken)?;
        loop {
            self.index.follow(tables)?;
            if self.index.lag() <= LAG_MAX {
                return Ok(());
            }
        }
    }

    /// Completes and closes the database. If it cannot be completed, the next opening does that.
    ///
    /// # Errors
    /// The write-ahead file could not be moved into the database, or the thread has panicked.
    /// Nothing is lost.
    pub fn close(mut self) -> Result<(), LogError> {
        self.end()?;
        let Some(Tables { connection, file, .. }) = self.index.lock().take() else { return Ok(()) };
        // The last connection that closes moves the write-ahead file into the database.
        connection.close().map_err(|(_, error)| fault("close", &file)(error))
    }

    fn end(&mut self) -> Result<(), LogError> {
        self.index.is_closing.store(true, SeqCst);
        self.wake();
        if self.thread.is_some() {
            self.join()?;
            // Less is left for the next opening.
            let _ = self.index.complete();
        }
        Ok(())
    }

    /// Waits for the thread's end, and returns its error once.
    fn join(&mut self) -> Result<(), LogError> {
        let Some(thread) = self.thread.take() else { return Ok(()) };
        thread.join().map_err(|panic| LogError::panicked("the log's follower", &*panic))?
    }

    fn wake(&self) {
        if let Some(thread) = &self.thread {
            thread.thread().unpark();
        }
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        let _ = self.end();
        drop(self.index.lock().take());
    }
}
