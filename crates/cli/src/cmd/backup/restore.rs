//! `handfast restore`.

use std::path::Path;

use handfast_backup::{Error, Header, Keys, Mode, Reader, Restore, Summary, unseal};
use handfast_postgres::StoreTarget;
use handfast_storage::{DirectoryTarget, LogName, Part, Target};
use tokio::task::block_in_place;

use super::{Bar, describe, is_pipe, reader};
use crate::{
    args,
    cmd::store::settings,
    exit::{Exit, Failure},
    output::Output,
};

pub fn run(args: args::Restore, output: &Output) -> Result<Exit, Failure> {
    let summary = block_in_place(|| restore(&args, output))?;
    output.data(&summary, |summary| format!("restored {}", describe(summary)));
    output.talk(match (args.moves, has_node(&summary.header)) {
        (true, _) => "Nothing is lost. Start it with the settings of its source.",
        (false, true) => {
            "Changes made since that time are lost. Make sure that the old node stays stopped, \
             start this one, and then read `handfast loss status`."
        }
        (false, false) => "Requests whose keys were first used since that time can run again.",
    });
    Ok(Exit::Ok)
}

fn restore(args: &args::Restore, output: &Output) -> Result<Summary, Failure> {
    let keys = match &args.keys_file {
        Some(file) if is_pipe(file) && is_pipe(&args.file) => {
            return Err(Failure::new(Exit::Usage, "only one of the two files can be `-`"));
        }
        Some(file) => {
            Keys::File { reader: Box::new(reader(file)?), may_be_older: args.accept_older_keys }
        }
        None if args.without_keys => Keys::Without,
        None => Keys::Included,
    };
    let mode = match (args.moves, args.as_backup) {
        (true, _) => Mode::Move,
        (false, true) => Mode::Backup,
        (false, false) => Mode::Unstated,
    };
    let bar = Bar::new(output);
    let show = |progress| bar.show(progress);
    let restore = Restore::new(reader(&args.file)?.with_progress(&show), keys, mode)?;
    let target = target(args, restore.header(), output)?;
    let summary = restore.run(target)?;
    drop(bar);
    take_seal_off(&args.file, &summary, output);
    Ok(summary)
}

fn target(
    args: &args::Restore,
    header: &Header,
    output: &Output,
) -> Result<Box<dyn Target>, Failure> {
    let (place, kind) = if let Some(dir) = &args.data_dir {
        if DirectoryTarget::restored_from(dir).as_ref() != Some(&header.id) {
            return Ok(Box::new(DirectoryTarget::begin(dir).map_err(Error::from)?));
        }
        (dir.display().to_string(), "directory")
    } else {
        if !has_node(header) {
            let why = "this is a backup of a proxy, which cannot run on a store";
            return Err(Failure::new(Exit::Usage, why).cure("restore it with --data-dir"));
        }
        let store = settings(&args.store)?;
        if StoreTarget::restored_from(&store).map_err(Error::from)?.as_ref() != Some(&header.id) {
            return Ok(Box::new(StoreTarget::begin(&store).map_err(Error::from)?));
        }
        (format!("the schema `{}`", store.schema), "store")
    };
    // That restore may have been killed just before it took the seal off.
    if args.moves && !is_pipe(&args.file) {
        take_seal_off(&args.file, &Reader::open(&args.file)?.verify()?, output);
    }
    // Not a success: a node may have run there since.
    let why = format!("the restore of this backup into {place} was finished before");
    Err(Failure::new(Exit::No, why).cure(format!("start the node there, or give an empty {kind}")))
}

fn has_node(header: &Header) -> bool {
    header.parts.iter().any(|it| it.part == Part::Log(LogName::Transactions))
}

/// A move is stale once its node runs, so it must not restore without a loss again.
fn take_seal_off(file: &Path, summary: &Summary, output: &Output) {
    if !summary.is_sealed {
        return;
    }
    let why = match is_pipe(file) {
        true => Some("the seal cannot be removed from a backup that is read from a pipe".into()),
        false => unseal(file, summary).err().map(|error| error.to_string()),
    };
    if let Some(why) = why {
        output.talk(&format!("warning: {why}. Never restore this file with --move again."));
    }
}
