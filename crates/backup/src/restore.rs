//! Fills a target from a backup.

use handfast_log::transfer::Gap;
use handfast_runtime::{now_ms, stop_point};
use handfast_storage::{Collection, Part, Restored, Target};

use crate::{Error, Header, Kind, Reader, Summary, header::KEYS, item::Item};

/// What the operator says about the source of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Nothing. The file of a move is refused: only the operator knows whether it is stale.
    Unstated,
    /// A node may have gone on from this state. That time is a loss.
    Backup,
    /// No node has gone on from this state. The file must be a sealed move.
    Move,
}

/// Where the keys of subjects come from.
pub enum Keys<'a> {
    /// From the backup itself.
    Included,
    /// From a file of keys, also if the backup has some.
    File {
        /// That file.
        reader: Box<Reader<'a>>,
        /// Whether it may be older than the backup.
        may_be_older: bool,
    },
    /// From nowhere: personal data cannot be read.
    Without,
}

/// A restore whose files fit each other.
pub struct Restore<'a> {
    backup: Reader<'a>,
    keys: Keys<'a>,
    gap: Gap,
}

impl<'a> Restore<'a> {
    /// Compares the headers, before any target is touched.
    ///
    /// # Errors
    /// [`Error::Refused`] says what does not fit.
    pub fn new(backup: Reader<'a>, keys: Keys<'a>, mode: Mode) -> Result<Self, Error> {
        let gap = gap(&backup, mode)?;
        check_keys(&backup, &keys, gap)?;
        Ok(Self { backup, keys, gap })
    }

    /// What the backup says about itself.
    pub fn header(&self) -> &Header {
        self.backup.header()
    }

    /// Imports all parts. The target is finished only after both files were read to their ends.
    ///
    /// # Errors
    /// A file is not whole, or the target failed. It stays unfinished.
    pub fn run(self, mut target: Box<dyn Target>) -> Result<Summary, Error> {
        let Self { mut backup, keys, gap } = self;
        let Header { id, taken_at_ms, .. } = backup.header().clone();
        let takes_keys = matches!(keys, Keys::Included);
        stop_point::reach("after_restore_begun");
        let keys_taken_at_ms = match keys {
            Keys::Included => Some(taken_at_ms),
            Keys::File { mut reader, .. } => {
                import(&mut reader, &mut *target, gap, |part| part == KEYS)?;
                Some(reader.finish()?.header.taken_at_ms)
            }
            Keys::Without => None,
        };
        import(&mut backup, &mut *target, gap, |part| takes_keys || part != KEYS)?;
        let name = backup.name().to_owned();
        let summary = backup.finish()?;
        if gap == Gap::Lost {
            let (backup, restored_at_ms) = (id.clone(), now_ms());
            let restored = Restored { backup, taken_at_ms, restored_at_ms, keys_taken_at_ms };
            let record = serde_json::to_vec(&restored).expect("it has texts and numbers");
            target.documents(Collection::State)?.put(Collection::RESTORED, &record)?;
        } else if !summary.is_sealed {
            return Err(Error::refused(
                format!("{name} has no seal: it was restored before, or its move was not finished"),
                "repeat `handfast backup --move` if it was interrupted; otherwise use --as-backup",
            ));
        }
        stop_point::reach("before_restore_finished");
        target.finish(&id)?;
        stop_point::reach("after_restore_finished");
        Ok(summary)
    }
}

fn gap(backup: &Reader<'_>, mode: Mode) -> Result<Gap, Error> {
    let (cause, cure) = match (backup.header().kind, mode) {
        (Kind::Move, Mode::Move) => return Ok(Gap::None),
        (Kind::Move, Mode::Backup) | (Kind::Backup, Mode::Unstated | Mode::Backup) => {
            return Ok(Gap::Lost);
        }
        (Kind::Keys, _) => {
            ("has only the keys of subjects", "restore a backup, and give this file as --keys-file")
        }
        (Kind::Backup, Mode::Move) => (
            "is a backup, so its source may have gone on",
            "leave out --move, or take the file with `handfast backup --move`",
        ),
        (Kind::Move, Mode::Unstated) => (
            "is a move, which is stale once a node has run from it or from a copy of it",
            "add --move if none has; otherwise add --as-backup, which treats the time since as a \
             loss",
        ),
    };
    Err(Error::refused(format!("{} {cause}", backup.name()), cure))
}

fn check_keys(backup: &Reader<'_>, keys: &Keys<'_>, gap: Gap) -> Result<(), Error> {
    const OWN: &str = "give the file that `handfast backup --keys-file` wrote with it";
    let (header, name) = (backup.header(), backup.name());
    let had_keys = header.keys_apart || header.has_keys();
    let (reader, may_be_older) = match keys {
        Keys::Included if header.keys_apart => {
            return Err(Error::refused(
                format!("the keys of subjects of {name} are in a file of their own"),
                "add --keys-file with that file or a newer one; with --without-keys, no personal \
                 data can be read",
            ));
        }
        Keys::Without if had_keys && gap == Gap::None => {
            let cause = "a move loses nothing, so it needs the keys of subjects";
            return Err(Error::refused(cause, "leave out --without-keys, or use --as-backup"));
        }
        Keys::Included | Keys::Without => return Ok(()),
        Keys::File { reader, may_be_older } => (reader, *may_be_older),
    };
    let keys = reader.header();
    let (cause, cure) = match keys {
        _ if keys.kind != Kind::Keys => ("is not a file of keys".into(), OWN),
        _ if keys.id == header.id => return Ok(()),
        _ if keys.cluster != header.cluster => {
            (format!("is of cluster `{}`, and {name} of `{}`", keys.cluster, header.cluster), OWN)
        }
        _ if gap == Gap::None => (format!("does not belong to the move {name}"), OWN),
        _ if had_keys && !keys.has_keys() => (format!("has no keys, but {name} needs some"), OWN),
        _ if keys.taken_at_ms < header.taken_at_ms && !may_be_older => (
            format!("is older than {name}: it may lack keys, and bring back forgotten subjects"),
            "give the newest file of keys; if this is the newest, add --accept-older-keys",
        ),
        _ => return Ok(()),
    };
    Err(Error::refused(format!("{} {cause}", reader.name()), cure))
}

/// Imports the wanted parts of a file, and reads the others only to check them.
fn import(
    from: &mut Reader<'_>,
    target: &mut dyn Target,
    gap: Gap,
    is_wanted: impl Fn(Part) -> bool,
) -> Result<(), Error> {
    while let Some(part) = from.next_part()? {
        // The reader gives a part only items of its own kind.
        match part {
            _ if !is_wanted(part) => {}
            Part::Log(name) => {
                let mut import = target.log(name)?;
                while let Some(Item::Log(item)) = next_item(from)? {
                    import.add(item)?;
                }
                import.finish(gap)?;
            }
            Part::Store(name) => {
                let mut import = target.store(name)?;
                while let Some(Item::Event(item)) = next_item(from)? {
                    import.add(item)?;
                }
                import.finish(gap)?;
            }
            Part::Documents(collection) => {
                let documents = target.documents(collection)?;
                while let Some(Item::Document { name, content }) = next_item(from)? {
                    documents.put(&name, &content)?;
                }
            }
        }
        stop_point::reach("after_part_restored");
    }
    Ok(())
}

fn next_item(from: &mut Reader<'_>) -> Result<Option<Item>, Error> {
    stop_point::reach("in_restore");
    from.next_item()
}
