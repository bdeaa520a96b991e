//! `handfast stream close`, `cut` and `rm`.

use handfast_client::{
    Handfast,
    wire::{ChangeStream, CutStream, Expect, ReadStream, StreamState},
};

use super::page;
use crate::{
    args::Change,
    cmd::confirm,
    exit::{Exit, Failure},
    output::Output,
};

#[derive(Clone, Copy)]
pub enum Kind {
    Close,
    Cut { before: u64 },
    Delete,
}

pub async fn run(
    hf: &Handfast,
    kind: Kind,
    change: Change,
    output: &Output,
) -> Result<(), Failure> {
    if !confirm::proceeds(change.destroy.confirm, plan(hf, kind, &change), output).await? {
        return Ok(());
    }
    let Change { stream, expect, fence, destroy } = change;
    let hf = hf.because(&destroy.reason);
    let changed = match kind {
        Kind::Close => hf.close_stream(&stream, &ChangeStream { expect, fence }).await,
        Kind::Cut { before } => hf.cut_stream(&stream, &CutStream { before, expect, fence }).await,
        Kind::Delete => hf.delete_stream(&stream, &ChangeStream { expect, fence }).await,
    };
    let failed = |error| Failure::of_change(error, "the stream was changed", "handfast stream ls");
    output.data(&changed.map_err(failed)?, page::stream);
    Ok(())
}

async fn plan(
    hf: &Handfast,
    kind: Kind,
    change: &Change,
) -> Result<(StreamState, String), Failure> {
    let no_events = ReadStream { from: Some(u64::MAX), ..ReadStream::default() };
    let stream = hf.read_stream(&change.stream, &no_events).await?.stream;
    let StreamState { name, first, last, .. } = &stream;
    if matches!(change.expect, Some(Expect::Version(expected)) if expected != *last) {
        return Err(Failure::new(Exit::No, format!("--expect fails: {name} is at version {last}")));
    }
    let end = last.saturating_add(1);
    let count = end.saturating_sub(*first);
    let action = match kind {
        Kind::Close => format!("close the stream {name} at version {last}"),
        Kind::Cut { before } => {
            let cut = before.min(end).saturating_sub(*first);
            format!("delete {cut} of the {count} events of the stream {name}")
        }
        Kind::Delete => format!("delete all events of the stream {name} (now {count})"),
    };
    Ok((stream, action))
}
