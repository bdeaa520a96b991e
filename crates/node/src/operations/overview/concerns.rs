//! What counts as a concern, and the verdict that follows. No I/O.

use std::{cmp::Reverse, collections::BTreeMap};

use handfast_node_base::platform::scope::Scope;
use handfast_node_coordinator::FailedRun;
use handfast_wire::{self as wire, Concern, ConcernKind, Verdict};

/// Most concerns of one kind that are shown.
pub(super) const CONCERNS_MAX: usize = 20;
/// How many keys or transactions a concern names.
pub(super) const EXAMPLES: usize = 3;
/// Fewer failures in a row are the usual noise.
pub const FAILURES_MIN: u64 = 3;
/// Runs count as failing for this long after the last one, unless they work again.
const FAILING_FOR_MS: u64 = 15 * 60_000;
const IN_DOUBT_MAX_MS: u64 = 10_000;
const IN_DOUBT: &str = "a branch is not finished, and may lock rows; if no open transaction has \
                        it, run `handfast resource check`";
/// How long a projection may be silent or behind.
const STALE_AFTER_MS: u64 = 60_000;

/// The resources of which nothing is known.
pub(super) fn silent_resources(resources: &[wire::Resource]) -> Vec<String> {
    let silent = resources.iter().filter(|one| one.health == wire::Health::Unknown);
    silent.map(|one| format!("resource {}: it has not answered yet", one.name)).collect()
}

pub(super) fn of_resources(resources: &[wire::Resource], now_ms: u64) -> Vec<Concern> {
    let mut all = Vec::new();
    for resource in resources {
        let fault = match resource.health {
            wire::Health::Down => {
                let fault = resource.last_fault.as_deref().unwrap_or("it does not answer");
                Some(Concern::new(ConcernKind::Down, fault, 1))
            }
            _ => resource.unfit.as_ref().map(|why| Concern::new(ConcernKind::Unfit, why, 1)),
        };
        let age_ms = resource.oldest_in_doubt_ms.filter(|age_ms| *age_ms > IN_DOUBT_MAX_MS);
        // A service that responds has nothing prepared, and may work on a call for long.
        let may_lock = resource.prepared > Some(0) || resource.health == wire::Health::Down;
        let in_doubt = age_ms.filter(|_| may_lock).map(|age_ms| Concern {
            oldest_at_ms: Some(now_ms.saturating_sub(age_ms)),
            ..Concern::new(ConcernKind::InDoubt, IN_DOUBT, 1)
        });
        let named = |concern| Concern { resource: Some(resource.name.clone()), ..concern };
        all.extend(fault.into_iter().chain(in_doubt).map(named));
    }
    all
}

pub(super) fn of_abandoned(resource: &wire::Resource) -> Concern {
    let why = "branches of another cluster stay prepared, and may lock rows; this node's data \
               directory may be empty or the wrong one: run `handfast resource check`";
    Concern { resource: Some(resource.name.clone()), ..Concern::new(ConcernKind::InDoubt, why, 1) }
}

pub(super) fn of_damaged(count: u64, gids: Vec<String>, scope: &Scope) -> Option<Concern> {
    let error = "their records are damaged; the node's log names them";
    let examples = gids.into_iter().filter(|gid| scope.shows_gid(gid)).take(EXAMPLES).collect();
    (count > 0).then(|| Concern { examples, ..Concern::new(ConcernKind::Damaged, error, count) })
}

pub(super) fn of_overload(refused: u64) -> Option<Concern> {
    let error = "they would have waited too long for a row or a connection";
    (refused >= FAILURES_MIN).then(|| Concern::new(ConcernKind::Overloaded, error, refused))
}

/// One concern for each saga whose runs fail, and for each resource at which other transactions do.
/// `resources` includes those outside the scope.
pub(super) fn of_failures<'a>(
    failures: impl Iterator<Item = &'a FailedRun>,
    resources: &[wire::Resource],
    scope: &Scope,
    now_ms: u64,
) -> Vec<Concern> {
    let mut groups = BTreeMap::<_, Vec<&FailedRun>>::new();
    for run in failures {
        let resource = run.resource.as_ref().filter(|_| run.saga.is_none());
        groups.entry((&run.saga, resource)).or_default().push(run);
    }
    let concern = |mut runs: Vec<&FailedRun>| {
        runs.sort_by_key(|run| run.at_ms);
        let (last, count) = (*runs.last()?, runs.len() as u64);
        // A token may run a saga without seeing its resources, and then sees no `down`.
        let is_hidden = |it: &&wire::Resource| !scope.has_resource(&it.name);
        let mut hidden = resources.iter().filter(is_hidden);
        let is_down = hidden
            .any(|it| it.health == wire::Health::Down && last.resource.as_ref() == Some(&it.name));
        if !is_down && (count < FAILURES_MIN || now_ms > last.at_ms + FAILING_FOR_MS) {
            return None;
        }
        let at = last.branch.as_ref().map(|branch| format!(" at the branch `{branch}`"));
        let error =
            format!("the last one was aborted with `{}`{}", last.code, at.unwrap_or_default());
        Some(Concern {
            saga: last.saga.clone(),
            resource: last.resource.clone().filter(|name| scope.has_resource(name)),
            at_least: runs.iter().any(|run| run.follows_more),
            oldest_at_ms: runs.first().map(|run| run.at_ms),
            examples: runs.iter().rev().take(EXAMPLES).map(|run| run.gid.clone()).collect(),
            ..Concern::new(ConcernKind::FailingRuns, &error, count)
        })
    };
    groups.into_values().filter_map(concern).collect()
}

/// The node only has the projection's reports, and cannot tell whether a failure passes.
pub(super) fn of_projection(state: &wire::ProjectionState, now_ms: u64) -> Vec<Concern> {
    let wire::ProjectionState { name, progress, silent_ms, lag, lag_ms } = state;
    let concern = |kind, error: &str, count, age_ms: Option<u64>| Concern {
        projection: Some(name.clone()),
        oldest_at_ms: age_ms.map(|age_ms| now_ms.saturating_sub(age_ms)),
        ..Concern::new(kind, &format!("version {}: {error}", progress.version), count)
    };
    let failing = progress.error.as_ref();
    let failing = failing.map(|error| concern(ConcernKind::ProjectionFailing, error, 1, None));
    let silent = (*silent_ms > STALE_AFTER_MS)
        .then(|| concern(ConcernKind::ProjectionSilent, "it does not report", 1, Some(*silent_ms)));
    // A version that is being built is behind, but has no readers.
    let behind = (progress.live && *lag_ms > STALE_AFTER_MS).then(|| {
        concern(ConcernKind::ProjectionBehind, "its readers see old data", *lag, Some(*lag_ms))
    });
    [failing, silent, behind].into_iter().flatten().collect()
}

pub(super) fn of_loss(wire::Loss { on_hold, held, until_ms, .. }: wire::Loss) -> Option<Concern> {
    let error = match (on_hold.is_empty(), held.is_empty()) {
        (true, true) => return None,
        (true, false) => "transactions that were unfinished at the loss wait for a command".into(),
        (false, _) => format!("the node refuses new work: {}", on_hold.join(", ")),
    };
    Some(Concern {
        // The list of held transactions ends there.
        at_least: held.len() >= 1_000,
        oldest_at_ms: until_ms,
        examples: held.iter().take(EXAMPLES).cloned().collect(),
        ..Concern::new(ConcernKind::Loss, &error, held.len() as u64)
    })
}

/// Adds concerns that only the server knows of, and judges the overview again.
pub fn add_concerns(overview: &mut wire::Overview, more: Vec<Concern>) {
    overview.concerns.extend(more);
    overview.verdict = verdict(&overview.concerns, &overview.unchecked);
    overview.concerns_omitted += keep_worst(&mut overview.concerns);
}

pub(super) fn verdict(concerns: &[Concern], unchecked: &[String]) -> Verdict {
    match concerns.iter().any(|concern| needs_a_person(concern.kind)) {
        true => Verdict::Act,
        false if concerns.is_empty() && unchecked.is_empty() => Verdict::Well,
        false => Verdict::Watch,
    }
}

fn needs_a_person(kind: ConcernKind) -> bool {
    use ConcernKind as Kind;
    match kind {
        Kind::Mixed
        | Kind::Stuck
        | Kind::Damaged
        | Kind::Unfit
        | Kind::Loss
        | Kind::UnknownKeys
        | Kind::ParkedKeys
        | Kind::GroupBlocked
        | Kind::Loop
        | Kind::FlowBlocked
        | Kind::OverdueRuns
        | Kind::LoopingRuns => true,
        Kind::Retrying
        | Kind::Down
        | Kind::InDoubt
        | Kind::FailingRuns
        | Kind::Overloaded
        | Kind::FailingRequests
        | Kind::GroupBehind
        | Kind::ProjectionFailing
        | Kind::ProjectionSilent
        | Kind::ProjectionBehind => false,
    }
}

/// Sorts the concerns, and keeps the largest of each kind. Returns how many it has removed.
pub(super) fn keep_worst(concerns: &mut Vec<Concern>) -> u64 {
    concerns.sort_by_key(|concern| (concern.kind, Reverse(concern.count)));
    let (all, kinds) = (concerns.len(), concerns.chunk_by(|one, other| one.kind == other.kind));
    *concerns = kinds.flat_map(|kind| kind.iter().take(CONCERNS_MAX).cloned()).collect();
    (all - concerns.len()) as u64
}

#[cfg(test)]
mod tests;
