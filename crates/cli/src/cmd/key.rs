//! `handfast key`: idempotency keys.

mod page;

use handfast_client::{
    Handfast,
    wire::{KeyFilter, KeyPage, ReleaseKey},
};

use super::{client, confirm};
use crate::{
    args::{Key, KeyCommand, OneKey, TimeRange},
    exit::{Exit, Failure},
    output::Output,
};

/// Most keys on a page.
const PAGE: usize = 1_000;

pub async fn run(Key { node, command }: Key, output: &Output) -> Result<Exit, Failure> {
    let hf = client(&node)?;
    match command {
        KeyCommand::Ls { prefix, scope, state, changed, limit } => {
            let state = state.map(Into::into);
            let filter = KeyFilter { prefix, scope, state, ..KeyFilter::default() };
            output.data(&list(&hf, filter, changed, limit.most()).await?, page::list);
        }
        KeyCommand::Show(one) => {
            let (scope, key) = find(&hf, one).await?;
            output.data(&hf.get_key(&scope, &key).await?, page::key);
        }
        KeyCommand::Release { key, reason, only, confirm } => {
            let (scope, key) = find(&hf, key).await?;
            let plan = async {
                let found = hf.get_key(&scope, &key).await?;
                Ok((found, format!("release the key {key}, so that its request can run again")))
            };
            if !confirm::proceeds(confirm, plan, output).await? {
                return Ok(Exit::Ok);
            }
            let release = ReleaseKey { reason, attempt: only };
            let failed = |error| Failure::of_change(error, "it is released", "handfast key show");
            output.data(&hf.release_key(&scope, &key, &release).await.map_err(failed)?, page::key);
        }
    }
    Ok(Exit::Ok)
}

/// The first keys that fit the filter.
async fn list(
    hf: &Handfast,
    mut filter: KeyFilter,
    changed: TimeRange,
    limit: usize,
) -> Result<KeyPage, Failure> {
    let mut all = KeyPage::default();
    let mut smaller = None;
    while all.keys.len() < limit {
        let missing = limit - all.keys.len();
        filter.limit = Some(smaller.unwrap_or(changed.page_size(missing, PAGE)));
        let page = hf.list_keys(&filter).await?;
        smaller = changed.smaller_page(page.keys.iter().map(|key| key.changed_at_ms), missing);
        if smaller.is_some() {
            continue;
        }
        all.keys.extend(page.keys.into_iter().filter(|key| changed.contains(key.changed_at_ms)));
        (all.next, filter.after) = (page.next, page.next);
        if page.next.is_none() {
            break;
        }
    }
    Ok(all)
}

/// The scope and the key that are meant.
async fn find(hf: &Handfast, OneKey { key, scope }: OneKey) -> Result<(String, String), Failure> {
    // Keys are listed by their names: the key, a space, and the scope.
    let prefix = format!("{key} {}", scope.as_deref().unwrap_or_default());
    let filter = KeyFilter { prefix, ..KeyFilter::default() };
    let found = list(hf, filter, TimeRange::default(), PAGE)
        .await?
        .keys
        .into_iter()
        .filter(|found| found.key == key);
    let mut scopes: Vec<_> = found.map(|found| found.scope).collect();
    if let Some(scope) = scope {
        // The name of a service is only the beginning of its callers' scopes. They are not taken
        // for it: a release there could let the request of another caller run twice.
        let is_exact = scopes.contains(&scope);
        scopes.retain(|found| found.strip_prefix(&scope).is_some_and(|rest| rest.starts_with('~')));
        if is_exact || scopes.is_empty() {
            return Ok((scope, key));
        }
        let message =
            format!("the key `{key}` exists only in per-caller scopes: {}", scopes.join(", "));
        return Err(Failure::new(Exit::Usage, message).cure("name one of them with --scope"));
    }
    match scopes.len() {
        0 => {
            let message = format!("no request with the key `{key}` was begun, or it is forgotten");
            Err(Failure::new(Exit::NotFound, message).cure("see `handfast key ls`"))
        }
        1 => Ok((scopes.remove(0), key)),
        _ => {
            let message = format!("several scopes have the key `{key}`: {}", scopes.join(", "));
            Err(Failure::new(Exit::Usage, message).cure("name one of them with --scope"))
        }
    }
}
