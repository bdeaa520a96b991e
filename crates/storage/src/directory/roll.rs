//! The roll of a data directory: which parts it has, and how far each of them went.
//!
//! A part cannot tell that it is an old copy of itself, so that is recorded outside it:
//!
//! | file | content |
//! |---|---|
//! | `parts/<name>` | the part's last watermark, then its id; of definitions, their names follow |
//! | `part-id`, in each part | its id, which is new after each accepted loss |
//! | `transactions-mark`, in the other parts | the watermark of the log of transactions |
//!
//! A mark is written only after the part was synced up to it, and an id only after the part is
//! durable. So a record is never ahead of its part, whenever the power fails. A record that is
//! missing or not whole says nothing, and the part is taken as it is.

use std::{
    fs::{self, DirBuilder, File},
    io,
    os::unix::fs::{DirBuilderExt as _, FileExt as _},
    path::{Path, PathBuf},
    sync::Arc,
};

use handfast_log::{
    LogError, Sqlite,
    fault::fault,
    files::{private, replace},
    journal::{self, Segments},
    owner::Owner,
    sqlite::{self, ACCEPT_LOSS},
    watermark::{Mark, Watermark, Witness},
};

use super::{TRANSACTIONS, has_segments, path_of, sync};
use crate::{Collection, OpenError, Part, StoreName};

/// The directory of the records.
pub(crate) const PARTS: &str = "parts";
/// The file in a part that has its id.
pub(crate) const PART_ID: &str = "part-id";
/// The file in a part that tells how far the log of transactions went. With it, an old log is
/// noticed also if [`PARTS`] is as old.
const TRANSACTIONS_MARK: &str = "transactions-mark";

/// One part of a data directory, and its record.
pub(super) struct Entry<'a> {
    pub data_dir: &'a Path,
    pub part: Part,
}

/// What the roll says of a part.
pub(super) struct Record {
    mark: Mark,
    pub id: String,
    /// The documents of a collection.
    pub names: Vec<String>,
}

/// The parts that the roll lists. The others can be made again.
fn listed() -> impl Iterator<Item = Part> {
    let caches = [Collection::Snapshots, Collection::State].map(Part::Documents);
    Part::all().filter(move |part| !caches.contains(part))
}

/// Refuses parts that are missing, old, or of another directory. Changes nothing in them.
pub(super) fn check(data_dir: &Path, parts: &[Part]) -> Result<(), OpenError> {
    let mut unfit = Vec::new();
    for part in listed().filter(|part| parts.contains(part)) {
        let entry = Entry { data_dir, part };
        unfit.extend(entry.flaw().map_err(OpenError::of(part))?.map(|flaw| (entry, flaw)));
    }
    let Some(((first, flaw), others)) = unfit.split_first() else { return Ok(()) };
    let also = |(entry, flaw): &(Entry<'_>, String)| {
        format!("; also `{}` in {}: {flaw}", entry.part, entry.dir().display())
    };
    let error = LogError::Unusable {
        location: format!("the part `{}` in {}", first.part, first.dir().display()),
        cause: format!("{flaw}{}", others.iter().map(also).collect::<String>()),
        cure: format!(
            "Nothing was changed. Put the right files back, or restore a backup into an empty \
             directory with `handfast restore`. To accept the loss and go on with what is left, \
             read docs/how-to/recover.md, and make an empty file {}",
            first.dir().join(ACCEPT_LOSS).display()
        ),
    };
    Err(OpenError { part: first.part, error })
}

/// Lists the parts that a restore has written.
pub(crate) fn enrol_all(data_dir: &Path) -> Result<(), LogError> {
    for entry in listed().map(|part| Entry { data_dir, part }).filter(Entry::is_there) {
        entry.enrol(&entry.names()?)?;
    }
    Ok(())
}

/// Tells the other parts how far the log of transactions goes. The event store, which must agree
/// with it in each transaction, is told of each append.
pub(super) fn tell_others(data_dir: &Path, log: &mut Sqlite) -> Result<(), LogError> {
    let line = Watermark::read(data_dir)?.unwrap_or_default().to_line();
    for entry in others(data_dir).filter(Entry::is_there) {
        let path = entry.dir().join(TRANSACTIONS_MARK);
        let file = open(&path).map_err(fault("open", &path))?;
        file.write_all_at(line.as_bytes(), 0).map_err(fault("write", &path))?;
        if entry.part == Part::Store(StoreName::Events) {
            log.add_witness(Witness { file, path, is_exact: false });
        }
    }
    Ok(())
}

fn others(data_dir: &Path) -> impl Iterator<Item = Entry<'_>> {
    listed().filter(|part| *part != TRANSACTIONS).map(move |part| Entry { data_dir, part })
}

impl Entry<'_> {
    fn dir(&self) -> PathBuf {
        path_of(self.data_dir, self.part)
    }

    fn file(&self) -> PathBuf {
        self.data_dir.join(PARTS).join(self.part.name())
    }

    pub(super) fn accepts_loss(&self) -> bool {
        self.dir().join(ACCEPT_LOSS).exists()
    }

    pub(super) fn is_there(&self) -> bool {
        match self.part {
            Part::Log(_) => self.dir().join(sqlite::FILE).exists(),
            Part::Store(_) => has_segments(&self.dir()),
            Part::Documents(_) => self.dir().exists(),
        }
    }

    pub(super) fn record(&self) -> Result<Option<Record>, LogError> {
        let text = read(&self.file())?;
        let mut lines = text.split_inclusive('\n');
        let mark = lines.next().and_then(Mark::parse);
        let id = lines.next().and_then(|line| line.strip_prefix("id ")?.strip_suffix('\n'));
        let names = lines.map(|name| name.trim_end().into()).collect();
        Ok(mark.zip(id).map(|(mark, id)| Record { mark, id: id.into(), names }))
    }

    /// The documents that a collection has now.
    pub(super) fn names(&self) -> Result<Vec<String>, LogError> {
        use handfast_log::Documents as _;
        let Part::Documents(collection) = self.part else { return Ok(Vec::new()) };
        super::documents(self.data_dir, collection).names("", usize::MAX)
    }

    /// What is wrong with the part, unless its loss is accepted.
    fn flaw(&self) -> Result<Option<String>, LogError> {
        if self.accepts_loss() {
            return Ok(None);
        }
        let record = self.record()?;
        let told = if self.part == TRANSACTIONS { self.told_by_others()? } else { None };
        if record.is_none() && told.is_none() {
            let flaw = "it is of another directory: the node never had this part";
            return Ok(self.is_stranger()?.then(|| flaw.into()));
        }
        if !self.is_there() {
            return Ok(Some("the node had it there, and it is gone".into()));
        }
        if let Some(record) = &record {
            if !self.has_id(record)? {
                let flaw = "it is not the one that the node had there, but of another directory, \
                            or from before a loss or an upgrade";
                return Ok(Some(flaw.into()));
            }
            if let Some(name) = record.names.iter().find(|name| !self.dir().join(name).exists()) {
                return Ok(Some(format!("it is older than the rest: it lacks {name}")));
            }
            if !self.reaches(record.mark)? {
                return Ok(Some("it is older than the rest, or has lost its end".into()));
            }
        }
        Ok(match told {
            Some((mark, by)) if !self.reaches(mark)? => {
                Some(format!("it is older than the rest: `{by}` has seen more of it"))
            }
            _ => None,
        })
    }

    /// Whether the part has an id that this roll never gave.
    fn is_stranger(&self) -> Result<bool, LogError> {
        let has_roll = Entry { data_dir: self.data_dir, part: TRANSACTIONS }.record()?.is_some();
        Ok(has_roll && self.dir().join(PART_ID).exists() && !self.file().exists())
    }

    fn has_id(&self, record: &Record) -> Result<bool, LogError> {
        Ok(read(&self.dir().join(PART_ID))?.trim_end() == record.id)
    }

    /// The last mark of the log of transactions that another part of this directory has.
    fn told_by_others(&self) -> Result<Option<(Mark, Part)>, LogError> {
        let mut told = Vec::new();
        for other in others(self.data_dir) {
            let mark = Mark::parse(&read(&other.dir().join(TRANSACTIONS_MARK))?);
            let is_ours = match other.record()? {
                Some(record) => other.has_id(&record)?,
                None => !other.accepts_loss() && !other.is_stranger()?,
            };
            told.extend(mark.filter(|_| is_ours).map(|mark| (mark, other.part)));
        }
        Ok(told.into_iter().max_by_key(|(mark, _)| (mark.epoch, mark.position)))
    }

    /// Whether the part has everything up to a mark.
    fn reaches(&self, wanted: Mark) -> Result<bool, LogError> {
        // Only the starts of the log of transactions are part of names.
        let epoch = if self.part == TRANSACTIONS { wanted.epoch } else { 0 };
        let is_enough = |mark: Mark| mark.position >= wanted.position && mark.epoch >= epoch;
        // The opening reports a damaged watermark, and content that falls short of a whole one.
        let Ok(own) = Watermark::read(&self.dir()) else { return Ok(true) };
        if is_enough(own.unwrap_or_default()) {
            return Ok(true);
        }
        // After a loss of power, the watermark may be behind both its part and the record.
        Ok(is_enough(match self.part {
            Part::Log(_) => Sqlite::end_of(&self.dir())?,
            _ => Mark { position: journal_end(&self.dir(), own)?, epoch: 0 },
        }))
    }

    /// Prepares the opening of a log or a store, and returns its witness. If its loss is accepted,
    /// its record is emptied first: the opening removes the file that says so.
    pub(super) fn witness(&self) -> Result<Witness, LogError> {
        let (path, file) = (self.file(), self.open()?);
        if self.accepts_loss() {
            let _owner = Owner::take(&self.dir())?;
            self.forget()?;
        }
        // These change rarely, and nothing else would show their loss.
        let is_exact = matches!(self.part, Part::Store(name) if name != StoreName::Events);
        Ok(Witness { file, path, is_exact })
    }

    /// Empties the record durably.
    pub(super) fn forget(&self) -> Result<(), LogError> {
        let file = self.open()?;
        file.set_len(0).and_then(|()| file.sync_all()).map_err(fault("empty", &self.file()))
    }

    /// Records an open part as it is, with the `names` of its documents.
    pub(super) fn enrol(&self, names: &[String]) -> Result<(), LogError> {
        let (dir, path) = (self.dir(), self.file());
        let mark = Watermark::read(&dir)?.unwrap_or_default().to_line();
        let file = self.open()?;
        let (id, is_new) = match self.record()? {
            Some(record) => (record.id, false),
            None => (self.new_id()?, true),
        };
        let text = format!("{mark}id {id}\n");
        let written = match self.part {
            Part::Documents(_) => {
                let lines: String = names.iter().flat_map(|name| [name, "\n"]).collect();
                replace(&path, (text + &lines).as_bytes(), true)
            }
            // In place, because the witness has this file open. It is within one sector.
            _ => file.write_all_at(text.as_bytes(), 0).and_then(|()| match is_new {
                true => file.sync_all(),
                false => Ok(()),
            }),
        };
        written.map_err(fault("write", &path))
    }

    /// Gives the part a new id, after the file of its record is durable; and makes it durable.
    fn new_id(&self) -> Result<String, LogError> {
        let (dir, path) = (self.dir(), self.dir().join(PART_ID));
        let write = || {
            sync(&self.data_dir.join(PARTS))?;
            let id = format!("{:016x}", getrandom::u64().map_err(io::Error::other)?);
            replace(&path, format!("{id}\n").as_bytes(), true)?;
            if self.part != TRANSACTIONS {
                sync(&dir.join(".."))?;
            }
            Ok(id)
        };
        write().map_err(fault("write", &path))
    }

    fn open(&self) -> Result<File, LogError> {
        let (dir, path) = (self.data_dir.join(PARTS), self.file());
        if !dir.exists() {
            let made = DirBuilder::new().recursive(true).mode(0o700).create(&dir);
            made.and_then(|()| sync(self.data_dir)).map_err(fault("create", &dir))?;
        }
        open(&path).map_err(fault("open", &path))
    }
}

/// Where the journal of a store ends. Its `watermark` tells from where on to read.
fn journal_end(dir: &Path, watermark: Option<Mark>) -> Result<u64, LogError> {
    let _owner = Owner::take(dir)?;
    let segments = Arc::new(Segments::open(dir, 0)?);
    let last = segments.list().last().map_or(0, |segment| segment.first());
    let first = segments.list().first().map_or(0, |segment| segment.first());
    let from = watermark.map_or(first, |mark| mark.position.min(last).max(first));
    let end = journal::read(&segments, from, 0, true, &mut |_| Ok(()));
    end.map_err(|fault| segments.error(fault))
}

fn open(path: &Path) -> io::Result<File> {
    private().write(true).create(true).truncate(false).open(path)
}

/// The text of a file; empty if there is none.
pub(super) fn read(path: &Path) -> Result<String, LogError> {
    use io::ErrorKind::{NotADirectory, NotFound};
    match fs::read(path) {
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(String::new()),
        read => Ok(String::from_utf8_lossy(&read.map_err(fault("read", path))?).into()),
    }
}
