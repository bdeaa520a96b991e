//! A planned move. At no moment can both the source and a restore of the file go on without a loss.
//!
//! 1. The file is written as `NAME.partial`, synced, and read back.
//! 2. The source is marked. It does not open any more.
//! 3. The file is sealed, and gets its name. Only a sealed file restores as a move.
//! 4. The restore takes the seal off, because the file is stale once its node has run.
//!
//! After a crash before 2 the move begins anew, and after 2 it goes on with 3.

use std::{
    fs::OpenOptions,
    io::Write,
    path::{self, Path},
};

use handfast_runtime::stop_point;
use handfast_storage::{Moved, Storage};

use crate::{Cut, Error, Kind, NewFile, Progress, Reader, Summary, file::partial_of, frame};

/// The files of a move.
#[derive(Clone, Copy)]
pub struct Move<'a> {
    /// The file for the content.
    pub file: &'a Path,
    /// A file of their own for the keys of subjects.
    pub keys_file: Option<&'a Path>,
    /// Whether existing files are replaced.
    pub overwrite: bool,
    /// Is told how far each pass over the file has come.
    pub progress: &'a dyn Fn(Progress),
}

impl Move<'_> {
    /// Moves the content of a storage on which no node runs.
    ///
    /// # Errors
    /// If the storage is marked, [`Move::resume`] goes on. Otherwise it can be used as before.
    pub fn run(&self, source: &dyn Storage) -> Result<Summary, Error> {
        let create = |path| NewFile::create(path, self.overwrite);
        let (mut file, mut keys) = (create(self.file)?, self.keys_file.map(create).transpose()?);
        let reader = Reader::new(Cut::open(source, Kind::Move)?, source.location())?;
        let to_keys = keys.as_mut().map(|keys| keys as &mut dyn Write);
        let summary = reader.with_progress(self.progress).copy(&mut file, to_keys)?;
        if let Some(keys) = &mut keys {
            keys.sync()?;
            Reader::open(keys.partial())?.verify()?;
        }
        file.sync()?;
        let mut written = Reader::open(file.partial())?.with_progress(self.progress);
        let end = written.read_to_end()?;
        written.finish()?;

        let to = path::absolute(self.file).map_err(Error::io("find", self.file))?;
        let moved = Moved { backup: summary.header.id.clone(), to: to.display().to_string() };
        // Also if marking fails: the mark may be there.
        keys.iter_mut().chain([&mut file]).for_each(NewFile::keep);
        stop_point::reach("before_source_marked");
        source.mark_moved(&moved)?;
        stop_point::reach("after_source_marked");
        keys.map_or(Ok(()), NewFile::finish)?;
        seal(file, end)?;
        Ok(Summary { is_sealed: true, ..summary })
    }

    /// Finishes the move of a storage that has this mark. If it is finished, nothing changes.
    ///
    /// # Errors
    /// The files are not those of that move, or are damaged.
    pub fn resume(&self, moved: &Moved) -> Result<Summary, Error> {
        let of_move = |path: &Path| {
            let reader = Reader::open(path).ok().filter(|it| it.header().id == moved.backup);
            reader.map(|reader| reader.with_progress(self.progress))
        };
        let other = |path: &Path| {
            // A second file would be a second live copy.
            let cause = format!(
                "the source was moved to {} (backup {}), and {} is not a file of that move",
                moved.to,
                moved.backup,
                path.display()
            );
            let cure = "repeat the command as it was; if the file is lost, start the source, which \
                        says how to undo the move";
            Error::refused(cause, cure)
        };
        if let Some(finished) = of_move(self.file) {
            return finished.verify();
        }
        let mut written = of_move(&partial_of(self.file)).ok_or_else(|| other(self.file))?;
        let mut file = NewFile::reopen(self.file, self.overwrite)?;
        let end = written.read_to_end()?;
        match self.keys_file {
            Some(keys) if of_move(keys).is_none() => {
                of_move(&partial_of(keys)).ok_or_else(|| other(keys))?.verify()?;
                NewFile::reopen(keys, self.overwrite)?.finish()?;
            }
            None if written.header().keys_apart => {
                let cause = "the move was begun with a file for the keys of subjects";
                return Err(Error::refused(cause, "repeat the command with its --keys-file"));
            }
            Some(_) | None => {}
        }
        // It may have a seal, or a piece of one.
        file.truncate(end.offset).map_err(Error::io("write", file.partial()))?;
        let summary = written.finish()?;
        seal(file, end)?;
        Ok(Summary { is_sealed: true, ..summary })
    }
}

fn seal(mut file: NewFile, mut end: frame::Cursor) -> Result<(), Error> {
    end.write_frame(&mut file, frame::SEAL, &[]).map_err(Error::io("write", file.partial()))?;
    file.finish()
}

/// Takes the seal off the file of a move that was restored. It stays a whole backup.
///
/// # Errors
/// The file could not be changed.
pub fn unseal(file: &Path, summary: &Summary) -> Result<(), Error> {
    let opened = OpenOptions::new().write(true).open(file);
    let cut = opened.and_then(|file| file.set_len(summary.bytes).and_then(|()| file.sync_all()));
    cut.map_err(Error::io("take the seal off", file))
}
