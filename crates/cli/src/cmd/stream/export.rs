//! `handfast stream export`.

use std::{
    fs::File,
    io::{self, BufWriter, Write},
    path::PathBuf,
};

use futures_util::TryStreamExt as _;
use handfast_client::{
    Handfast,
    wire::{EventFilter, Upcast},
};
use tempfile::NamedTempFile;

use super::PAGE;
use crate::{
    args::Which,
    exit::{Exit, Failure},
    output::in_line,
};

/// Returns the number of events, and the position up to which the export is complete.
pub async fn run(
    hf: &Handfast,
    which: &Which,
    file: Option<PathBuf>,
) -> Result<(u64, u64), Failure> {
    which.check_stream(hf).await?;
    let Some(file) = file.filter(|file| !matches!(file.to_str(), Some("-" | "/dev/stdout"))) else {
        return write(hf, which, io::stdout()).await;
    };
    // A pipe or a device must not be replaced.
    if file.exists() && !file.is_file() {
        return write(hf, which, File::create(file).map_err(unwritten)?).await;
    }
    // Nor must a link.
    let file = file.canonicalize().unwrap_or(file);
    let new = NamedTempFile::new_in(file.with_file_name(".")).map_err(unwritten)?;
    let written = write(hf, which, &new).await?;
    new.as_file().sync_all().map_err(unwritten)?;
    new.persist(file).map_err(|failed| unwritten(failed.error))?;
    Ok(written)
}

async fn write(hf: &Handfast, which: &Which, to: impl Write) -> Result<(u64, u64), Failure> {
    // So that it ends, and not within an append, while others go on appending.
    let last = hf.last_position().await?;
    let upcast = which.upcast.clone().unwrap_or(Upcast::None);
    let mut events = hf.events(EventFilter { limit: Some(PAGE), upcast, ..which.filter() });
    let (mut to, mut count) = (BufWriter::new(to), 0);
    while let Some(event) = events.try_next().await?
        && event.position <= last
    {
        if which.has(&event) {
            let json = serde_json::to_string(&event).expect("its keys are texts");
            writeln!(to, "{}", in_line(&json)).map_err(unwritten)?;
            count += 1;
        }
    }
    to.flush().map_err(unwritten)?;
    Ok((count, last))
}

fn unwritten(error: io::Error) -> Failure {
    Failure::new(Exit::No, format!("the export is not complete: {error}"))
}
