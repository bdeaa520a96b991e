//! `handfast backup`, and what it shares with `handfast restore`.

mod download;
mod progress;
pub mod restore;
mod stopped;

use std::{
    fs::File,
    io::{self, IsTerminal as _, Write},
    os::fd::AsFd as _,
    path::Path,
};

use handfast_backup::Header;
use handfast_backup::{Cut, Error, Kind, Move, NewFile, Reader, Summary};
use handfast_client::wire::BackupQuery;
use handfast_storage::{Part, StoreName};
use indicatif::HumanBytes;
use tokio::task::block_in_place;

use self::{download::Download, progress::Bar, stopped::Stopped};
use super::client;
use crate::{
    args::{Backup, BackupCommand},
    exit::{Exit, Failure},
    output::{Output, table, utc},
};

pub fn run(args: Backup, output: &Output) -> Result<Exit, Failure> {
    block_in_place(|| match (&args.command, &args.file) {
        (Some(BackupCommand::Verify { file }), _) => verify(file, output),
        (None, file) => write(file.as_deref().expect("clap wants a file"), &args, output),
    })?;
    Ok(Exit::Ok)
}

fn verify(file: &Path, output: &Output) -> Result<(), Failure> {
    let bar = Bar::new(output);
    let summary = reader(file)?.with_progress(&|progress| bar.show(progress)).verify()?;
    drop(bar);
    output.data(&summary, |summary| {
        let parts = summary.header.parts.iter();
        let rows = Vec::from_iter(parts.map(|it| vec![it.part.to_string(), it.items.to_string()]));
        format!("ok: {}\n\n{}", describe(summary), table(&["PART", "ITEMS"], &rows))
    });
    Ok(())
}

fn write(file: &Path, args: &Backup, output: &Output) -> Result<(), Failure> {
    check_files(file, args)?;
    let bar = Bar::new(output);
    let summary = match Stopped::of(args)? {
        Some(source) if args.moves => {
            let (keys_file, overwrite) = (args.keys_file.as_deref(), args.overwrite);
            let files = Move { file, keys_file, overwrite, progress: &|it| bar.show(it) };
            match source.moved()? {
                Some(moved) => files.resume(&moved)?,
                None => source.with(|storage| Ok(files.run(storage)?))?,
            }
        }
        Some(source) => source.with(|storage| {
            let kind = if args.only_keys { Kind::Keys } else { Kind::Backup };
            let cut = || Cut::open(storage, kind).map_err(Error::from);
            copy(|| Ok(Reader::new(cut()?, storage.location())?), file, args, &bar)
        })?,
        None => {
            let hf = client(&args.node)?.because(&args.reason);
            let wanted = BackupQuery { only_keys: args.only_keys };
            let open = || Ok(Reader::new(Download::begin(&hf, &wanted)?, "the node's backup")?);
            copy(open, file, args, &bar)?
        }
    };
    drop(bar);
    if is_pipe(file) {
        output.talk(&format!("wrote {}", describe(&summary)));
        return Ok(());
    }
    output.data(&summary, |summary| format!("{}: {}", file.display(), describe(summary)));
    if summary.is_sealed {
        output.talk("The source can no longer be started. Next: handfast restore FILE --move");
    }
    Ok(())
}

fn check_files(file: &Path, args: &Backup) -> Result<(), Failure> {
    let (why, cure) = if args.keys_file.as_deref().is_some_and(is_pipe) {
        (
            "--keys-file cannot be `-`",
            "name a file; or pipe the keys in a second run, with --only-keys",
        )
    } else if is_pipe(file) && args.moves {
        ("a move cannot go to a pipe: it is read back before the source is marked", "name a file")
    } else if is_pipe(file) && io::stdout().is_terminal() {
        ("a backup is binary, and stdout is a terminal", "name a file, or redirect stdout")
    } else {
        return Ok(());
    };
    Err(Failure::new(Exit::Usage, why).cure(cure))
}

/// Makes the files first, so that a wrong name costs the node nothing.
fn copy(
    open: impl FnOnce() -> Result<Reader<'static>, Failure>,
    file: &Path,
    args: &Backup,
    bar: &Bar<'_>,
) -> Result<Summary, Failure> {
    let create = |path| NewFile::create(path, args.overwrite);
    let mut new = (!is_pipe(file)).then(|| create(file)).transpose()?;
    let mut keys = args.keys_file.as_deref().map(create).transpose()?;
    let to: &mut dyn Write = match &mut new {
        Some(new) => new,
        None => &mut stdout()?,
    };
    let (to_keys, show) = (keys.as_mut().map(|keys| keys as _), |progress| bar.show(progress));
    let reader = open()?;
    check_keys_have_a_place(reader.header(), args)?;
    let summary = reader.with_progress(&show).copy(to, to_keys)?;
    // The keys first: a backup that has its name has its keys.
    keys.into_iter().chain(new).try_for_each(NewFile::finish)?;
    Ok(summary)
}

/// A key in a backup outlives the command to forget its subject, so that must be a choice.
fn check_keys_have_a_place(header: &Header, args: &Backup) -> Result<(), Failure> {
    let has_keys =
        header.parts.iter().any(|it| it.part == Part::Store(StoreName::Subjects) && it.items > 0);
    if !has_keys || args.keys_file.is_some() || args.with_keys || args.only_keys {
        return Ok(());
    }
    let why = "the node has keys of subjects, and a restore of them would bring back the people \
               whom you forget later";
    Err(Failure::new(Exit::Usage, why).cure("give them a --keys-file, or say --with-keys"))
}

/// Stdout without its buffer for lines.
fn stdout() -> Result<File, Failure> {
    let stdout = io::stdout().as_fd().try_clone_to_owned().map(File::from);
    stdout.map_err(|error| Failure::new(Exit::No, format!("failed to write to stdout: {error}")))
}

fn is_pipe(file: &Path) -> bool {
    file.as_os_str() == "-"
}

fn reader(file: &Path) -> Result<Reader<'static>, Failure> {
    if !is_pipe(file) {
        return Ok(Reader::open(file)?);
    }
    if io::stdin().is_terminal() {
        let failure = Failure::new(Exit::Usage, "a backup is binary, and stdin is a terminal");
        return Err(failure.cure("name a file, or redirect stdin"));
    }
    Ok(Reader::new(io::stdin(), "stdin")?)
}

/// `backup 5f0c… of cluster `bank`, taken at 2026-11-21 14:40:08.123 UTC, 1.20 MiB`.
fn describe(Summary { header, bytes, is_sealed }: &Summary) -> String {
    let (kind, note) = match header.kind {
        Kind::Backup => ("backup", ""),
        Kind::Move if *is_sealed => ("move", ""),
        Kind::Move => ("move", "; it has no seal, so it restores only as a backup"),
        Kind::Keys => ("keys of subjects of backup", ""),
    };
    let keys =
        if header.keys_apart { "; the keys of subjects are in a file of their own" } else { "" };
    let (at, size) = (utc(header.taken_at_ms), HumanBytes(*bytes));
    format!(
        "{kind} {} of cluster `{}`, taken at {at}, {size}{keys}{note}",
        header.id, header.cluster
    )
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let exit = match error {
            Error::Refused { .. } | Error::Io { doing: "open" | "create", .. } => Exit::Usage,
            _ => Exit::No,
        };
        Self::new(exit, error.to_string()).cure(error.cure().unwrap_or_default())
    }
}
