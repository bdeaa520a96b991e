//! Notices that a data directory is a copy.
//!
//! `parts/home` has the identity of `parts/` and the path of the directory. A rename keeps the
//! identity. A copy has a new one, but so has a directory that moved to another disk. Only an
//! operator can tell them apart, so such a directory opens only with `accept-copy` or
//! `accept-loss`.

use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::{SystemTime, UNIX_EPOCH},
};

use handfast_log::{
    LogError, fault::fault, files::replace, sqlite::ACCEPT_LOSS, watermark::Watermark,
};

use super::{
    TRANSACTIONS, path_of,
    roll::{Entry, PART_ID, PARTS, read},
};
use crate::{LogName, Part, Restored, StoreName};

const HOME: &str = "home";
/// The file by which an operator says that the original has not run since it was copied.
pub const ACCEPT_COPY: &str = "accept-copy";

/// Whether a node's directory is a copy that opens only after an operator has said what it is.
///
/// # Errors
/// The directory cannot be read, or is a copy whose original has gone on.
pub fn awaits_operator(data_dir: &Path) -> Result<bool, LogError> {
    let Some(original) = original(data_dir)? else { return Ok(false) };
    check_original(data_dir, &original, &Vec::from_iter(Part::all()))?;
    Ok(!is_accepted(data_dir, TRANSACTIONS))
}

/// Lets a copy open as if it were the original.
///
/// # Errors
/// The file [`ACCEPT_COPY`] was not written.
pub fn accept_copy(data_dir: &Path) -> Result<(), LogError> {
    let file = data_dir.join(ACCEPT_COPY);
    replace(&file, b"", true).map_err(fault("write", &file))
}

fn is_accepted(data_dir: &Path, part: Part) -> bool {
    data_dir.join(ACCEPT_COPY).exists() || Entry { data_dir, part }.accepts_loss()
}

/// Where the directory was at its last opening, if its files are not the same any more.
pub(super) fn original(data_dir: &Path) -> Result<Option<PathBuf>, LogError> {
    let home = read(&data_dir.join(PARTS).join(HOME))?;
    let Some((was, path)) = home.split_once('\n') else { return Ok(None) };
    Ok((identity(data_dir).as_deref() != Some(was)).then(|| path.into()))
}

/// Records that the directory is here now, so that only a further copy needs an operator again.
pub(super) fn settle(data_dir: &Path) -> Result<(), LogError> {
    let (file, path) = (data_dir.join(PARTS).join(HOME), fs::canonicalize(data_dir));
    let path = path.map_err(fault("find", data_dir))?;
    let home = format!("{}\n{}", identity(data_dir).unwrap_or_default(), path.display());
    if read(&file)? != home {
        replace(&file, home.as_bytes(), true).map_err(fault("write", &file))?;
    }
    let accepted = data_dir.join(ACCEPT_COPY);
    match accepted.exists() {
        true => fs::remove_file(&accepted).map_err(fault("remove", &accepted)),
        false => Ok(()),
    }
}

/// Without the device, whose number may change with each mount. A new file may get the number of
/// one that was just removed, so the time of its birth counts, too.
fn identity(data_dir: &Path) -> Option<String> {
    let found = fs::metadata(data_dir.join(PARTS)).ok()?;
    let born = found.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    Some(format!("{} {}", found.ino(), born.unwrap_or_default().as_nanos()))
}

/// Refuses a copy that no operator has accepted, or that is known to be old.
pub(super) fn check(data_dir: &Path, original: &Path, parts: &[Part]) -> Result<(), LogError> {
    check_original(data_dir, original, parts)?;
    let Some(&first) = parts.first().filter(|first| !is_accepted(data_dir, **first)) else {
        return Ok(());
    };
    Err(LogError::Unusable {
        location: data_dir.display().to_string(),
        cause: format!("it is a copy of {}, or was moved from there", original.display()),
        cure: format!(
            "Nothing was changed. If the original has not run since, and never will, make an empty \
             file {}. Otherwise read docs/how-to/recover.md, and make an empty file {}",
            data_dir.join(ACCEPT_COPY).display(),
            path_of(data_dir, first).join(ACCEPT_LOSS).display()
        ),
    })
}

/// Refuses a copy if its original is still where it was, and has more.
fn check_original(data_dir: &Path, original: &Path, parts: &[Part]) -> Result<(), LogError> {
    let Some(first) = parts.first().map(|part| Entry { data_dir, part: *part }) else {
        return Ok(());
    };
    let is_ahead = |part: &&Part| {
        let [here, there] = [data_dir, original].map(|dir| {
            let dir = path_of(dir, **part);
            let position = Watermark::read(&dir).ok()??.position;
            Some((read(&dir.join(PART_ID)).ok()?, position))
        });
        here.zip(there).is_some_and(|(here, there)| here.0 == there.0 && here.1 < there.1)
    };
    let Some(part) = parts.iter().find(is_ahead).filter(|_| !first.accepts_loss()) else {
        return Ok(());
    };
    Err(LogError::Unusable {
        location: data_dir.display().to_string(),
        cause: format!("it is an old copy of {}, whose `{part}` has gone on", original.display()),
        cure: format!(
            "Nothing was changed. Use the original. To use this copy and accept the loss of all \
             that came after it, read docs/how-to/recover.md, and make an empty file {}",
            path_of(data_dir, first.part).join(ACCEPT_LOSS).display()
        ),
    })
}

/// If the loss of the log of transactions is accepted in a copy, or in an empty directory, the
/// other parts lack that time, too. A copy is then the same as a restored backup.
pub(super) fn spread_loss(data_dir: &Path, is_copy: bool) -> Result<(), LogError> {
    let entry = |part| Entry { data_dir, part };
    let locks = entry(Part::Log(LogName::Locks));
    let is_empty = !locks.is_there() && locks.record()?.is_none();
    if !entry(TRANSACTIONS).accepts_loss() || !(is_copy || is_empty) {
        return Ok(());
    }
    let _owner = handfast_log::owner::Owner::take(data_dir)?;
    let flows = Some(Part::Log(LogName::Flows)).filter(|part| entry(*part).is_there());
    let always = [locks.part, Part::Log(LogName::Keys), Part::Store(StoreName::Events)];
    for part in always.into_iter().chain(flows) {
        let dir = path_of(data_dir, part);
        let file = dir.join(ACCEPT_LOSS);
        let made = crate::files::make(&dir).and_then(|()| replace(&file, b"", true));
        made.map_err(fault("write", &file))?;
    }
    if !is_copy {
        return Ok(());
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let restored = Restored {
        backup: Restored::COPY.into(),
        taken_at_ms: 0,
        restored_at_ms: now.as_millis().try_into().unwrap_or(u64::MAX),
        keys_taken_at_ms: Some(0),
    };
    let (file, bytes) = (data_dir.join(super::RESTORED), serde_json::to_vec(&restored));
    replace(&file, &bytes.expect("it has texts and numbers"), true).map_err(fault("write", &file))
}
