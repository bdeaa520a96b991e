//! Opens event stores, and lets no loss pass in silence.

use std::{
    fs::{self, File},
    path::Path,
};

use handfast_events::{Engine, Store as _, engine::Loss};
use handfast_log::{LogError, fault::fault, files::private, sqlite::ACCEPT_LOSS};

/// An empty file in the data directory. It says that the node has an event store.
const MARKER: &str = "has-events";

/// Opens the users' store in `dir`. It is made only if the data directory never had one: a new
/// store would use positions again, and readers would miss its first events.
pub(super) fn of_users(data_dir: &Path, dir: &Path) -> Result<Engine, LogError> {
    let marker = data_dir.join(MARKER);
    let is_marked = marker.try_exists().map_err(fault("find", &marker))?;
    if is_marked && is_lost(dir) {
        let cause = format!(
            "the node had an event store there, and it is gone. Put back a copy. To begin without \
             events, make the directory with a file `{ACCEPT_LOSS}` in it"
        );
        return Err(LogError::Io { doing: "open", file: dir.into(), cause: cause.into() });
    }
    let engine = any(dir)?;
    if !is_marked {
        let sync = || File::open(data_dir)?.sync_all();
        // The marker must not reach the disk before the directory.
        let made = sync().and_then(|()| private().append(true).create(true).open(&marker));
        made.and_then(|_| sync()).map_err(fault("write", &marker))?;
    }
    Ok(engine)
}

/// Opens or makes a store, and logs a loss that it has accepted.
pub(super) fn any(dir: &Path) -> Result<Engine, LogError> {
    let engine = Engine::open(dir)?;
    if let Some(Loss { cause, last }) = engine.loss() {
        let (dir, next) = (dir.display(), engine.last_position() + 1);
        tracing::warn!(%dir, cause, last, next, "events may be lost; positions skip ahead");
    }
    Ok(engine)
}

/// Whether there is neither a journal nor the file that accepts its loss.
fn is_lost(dir: &Path) -> bool {
    // If it cannot be read, the engine says why.
    let Ok(files) = fs::read_dir(dir) else { return !dir.exists() };
    !files.flatten().map(|file| file.path()).any(|path| {
        path.ends_with(ACCEPT_LOSS) || path.extension().is_some_and(|end| end == "segment")
    })
}
