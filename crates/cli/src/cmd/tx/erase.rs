//! `handfast tx erase`.

use handfast_client::{
    Handfast,
    wire::{BulkDone, Erase, ListFilter},
};

use super::many::{PATIENCE, TOLD, add_page, conclude, reasons};
use crate::{
    args::{Confirm, Whom},
    cmd::confirm,
    exit::{Exit, Failure},
    output::Output,
};

pub async fn run(
    hf: &Handfast,
    Whom { gid, filter, dry_run, yes }: Whom,
    reason: String,
    output: &Output,
) -> Result<Exit, Failure> {
    let hf = hf.with_timeout(PATIENCE);
    let mut wanted = Erase { reason, ..Default::default() };
    if let Some(gid) = &gid {
        // The node makes the dry run.
        let asked = Confirm { dry_run: false, yes: yes || dry_run };
        confirm::proceeds(asked, async { Ok(((), format!("erase {gid}"))) }, output).await?;
    } else {
        wanted.filter = Some(ListFilter { limit: Some(TOLD), ..filter.into_list_filter() });
    }
    wanted.gid = gid;
    if wanted.filter.is_some() && !yes && !dry_run {
        let count = pages(&hf, wanted.clone(), true).await?.taken.len();
        let what = format!("{count} transactions would be erased; nothing was done");
        let unasked = Failure::new(Exit::Usage, what).cure("--dry-run lists them, --yes confirms");
        if count > 0 {
            confirm::ask(&format!("erase {count} transactions"), unasked)?;
        }
    }
    let done = pages(&hf, wanted, dry_run).await?;
    output.data(&done, |done| {
        let verb = if done.dry_run { "would erase" } else { "erased" };
        let erased: String = done.taken.iter().map(|gid| format!("  {gid}\n")).collect();
        let already: String =
            done.already.iter().map(|gid| format!("  ({gid} was erased before)\n")).collect();
        let count = done.taken.len();
        format!("{verb} {count} transactions\n{erased}{already}{}", reasons(&done.refused))
    });
    Ok(conclude(&done, output))
}

async fn pages(hf: &Handfast, mut wanted: Erase, dry_run: bool) -> Result<BulkDone, Failure> {
    wanted.dry_run = Some(dry_run);
    let mut all = BulkDone { dry_run, ..BulkDone::default() };
    loop {
        let next = add_page(&mut all, hf.erase(&wanted).await?);
        match &mut wanted.filter {
            Some(filter) if next.is_some() => filter.after = next,
            _ => return Ok(all),
        }
    }
}
