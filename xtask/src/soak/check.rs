//! Compares the answers with the truth. Each finding is a broken promise.

use std::collections::{HashMap, HashSet};

use super::history::{End, Kind, Said, Seen, Truth, Window, Work};

#[cfg(test)]
mod tests;

/// The arrivals of the effects of each gid at each place.
type Effects<'a> = HashMap<(&'a str, &'a str), Vec<u64>>;

/// All findings.
pub fn all(works: &[Work], windows: &[Window], truth: &Truth) -> Vec<String> {
    let mut effects = Effects::new();
    for effect in &truth.effects {
        effects.entry((&effect.gid, &effect.place)).or_default().push(effect.arrival);
    }
    let mut found = truth.left.clone();
    books(works, truth, &mut found);
    for work in works {
        let mut of_work = Vec::new();
        if !work.kind.places().is_empty() {
            answers(work, truth, &effects, &mut of_work);
        }
        values(work, truth, &mut of_work);
        found.extend(of_work.iter().map(|finding| format!("{}: {finding}", work.name)));
    }
    order(truth, &effects, &mut found);
    locks_of_sagas(works, &effects, &mut found);
    plain_locks(works, &mut found);
    progress(works, &mut found);
    failures(works, windows, &mut found);
    found
}

fn books(works: &[Work], truth: &Truth, found: &mut Vec<String>) {
    for (account, balance, entries) in truth.accounts.iter().filter(|it| it.1 != it.2) {
        found.push(format!("account {account} has {balance}, but entries of {entries}"));
    }
    let total: i64 = truth.accounts.iter().map(|(_, balance, _)| balance).sum();
    if total != 0 {
        found.push(format!("all accounts together have {total}"));
    }
    let asked: HashMap<_, _> = works.iter().map(|it| (&it.name, it.kind.places())).collect();
    for effect in &truth.effects {
        if !asked.get(&effect.gid).is_some_and(|places| places.contains(&effect.place.as_str())) {
            found.push(format!("{}: nobody asked for its effect at {}", effect.gid, effect.place));
        }
    }
}

/// A transaction has each effect once or none at all, and every answer agrees with that.
fn answers(work: &Work, truth: &Truth, effects: &Effects, found: &mut Vec<String>) {
    let end = truth.ends.get(&work.name);
    let is_committed = end == Some(&End::Committed);
    for place in work.kind.places() {
        let count = effects.get(&(work.name.as_str(), place)).map_or(0, Vec::len);
        if count != usize::from(is_committed) {
            found.push(format!("has {count} effects at {place}, but its end is {end:?}"));
        }
    }
    let mut broken = |is_broken: bool, what: &str| {
        found.extend(is_broken.then(|| format!("{what}, but its end is {end:?}")));
    };
    let may_have_begun = work.was_told(Said::Committed) || work.was_told(Said::Unknown);
    broken(work.was_told(Said::Committed) && !is_committed, "was answered as committed");
    broken(work.was_told(Said::Aborted) && is_committed, "was answered as aborted");
    broken(!may_have_begun && !work.was_told(Said::Aborted) && is_committed, "was only refused");
    broken(work.kind == Kind::Undone && is_committed, "had a step refused");
    if work.kind == Kind::Signalled {
        let signal = |said| work.requests.iter().any(|it| !it.is_main && it.said == said);
        let is_missed = end.is_none() || end == Some(&End::Aborted("wait_timeout".into()));
        broken(signal(Said::Committed) && is_missed, "has taken its signal");
        broken(!signal(Said::Committed) && !signal(Said::Unknown) && is_committed, "had no signal");
    }
}

/// The sums that were read, and the runs and responses of idempotency keys.
fn values(work: &Work, truth: &Truth, found: &mut Vec<String>) {
    let (mut runs, stored) = (HashSet::new(), truth.responses.get(&work.name));
    for seen in &work.seen {
        match seen {
            Seen::Sum(sum) if *sum != Some(0) => found.push(format!("has read the sum {sum:?}")),
            Seen::Run(run) if !runs.insert(run) => found.push(format!("two callers had run {run}")),
            Seen::RunAgain => found.push("has run again after its response was known".into()),
            Seen::Response(response) if Some(response) != stored => {
                found.push(format!("had the response {response}, but has {stored:?}"));
            }
            _ => {}
        }
    }
}

fn order(truth: &Truth, effects: &Effects, found: &mut Vec<String>) {
    let arrival = |gid: &str| effects.get(&(gid, "delivered"))?.iter().min().copied();
    for ((key, first), (next_key, next)) in truth.turns.iter().zip(truth.turns.iter().skip(1)) {
        if key == next_key && arrival(first).zip(arrival(next)).is_some_and(|(a, b)| a > b) {
            found.push(format!("{next}: was delivered before {first}, which committed first"));
        }
    }
}

/// Between the two steps of a saga that holds a lock, no other with that lock takes a step.
fn locks_of_sagas(works: &[Work], effects: &Effects, found: &mut Vec<String>) {
    let mut spans = Vec::new();
    for Work { name, key, .. } in works.iter().filter(|work| work.kind == Kind::Locked) {
        let arrival = |place| effects.get(&(name.as_str(), place))?.first().copied();
        spans.extend(arrival("one").zip(arrival("two")).map(|(from, to)| (key, from, to, name)));
    }
    spans.sort_unstable();
    for ((key, _, to, first), (next_key, from, _, next)) in spans.iter().zip(spans.iter().skip(1)) {
        if key == next_key && from < to {
            found.push(format!("{next}: ran while {first} held their lock"));
        }
    }
}

/// In the order of their tokens, the grants of a lock follow each other in time.
fn plain_locks(works: &[Work], found: &mut Vec<String>) {
    let mut grants = Vec::new();
    for work in works {
        if let [Seen::Grant(grant)] = &work.seen[..] {
            grants.push((work.key, grant, &work.name));
        }
    }
    grants.sort_by_key(|(key, grant, _)| (*key, grant.token));
    for ((key, earlier, first), (next_key, later, next)) in grants.iter().zip(grants.iter().skip(1))
    {
        let finding = match key == next_key {
            true if later.token == earlier.token => "has the token of",
            true if later.got < earlier.asked => "has a higher token than the later",
            true if later.got < earlier.until => "got the lock while it was held by",
            _ => continue,
        };
        found.push(format!("{next}: {finding} {first}"));
    }
}

/// Every kind has succeeded, also among the last quarter of its work.
fn progress(works: &[Work], found: &mut Vec<String>) {
    for kind in Kind::ALL {
        let has_succeeded = |work: &&Work| match kind {
            Kind::Undone => work.was_told(Said::Aborted),
            Kind::Signalled => {
                work.requests.iter().any(|it| !it.is_main && it.said == Said::Committed)
            }
            Kind::Audit | Kind::Serializable | Kind::Lock => !work.seen.is_empty(),
            Kind::Key => work.seen.iter().any(|seen| matches!(seen, Seen::Response(_))),
            _ => work.was_told(Said::Committed),
        };
        let of_kind: Vec<_> = works.iter().filter(|work| work.kind == kind).collect();
        if !of_kind[of_kind.len() * 3 / 4..].iter().any(has_succeeded) {
            found.push(format!("{kind:?}: has made no progress"));
        }
    }
}

/// Only a fault may fail a request; it may also be why a later one of the same work fails.
fn failures(works: &[Work], windows: &[Window], found: &mut Vec<String>) {
    for Work { name, requests, .. } in works {
        let is_hit = |window: &Window| requests.iter().any(|request| window.touches(request));
        if windows.iter().any(|window| !window.is_planned && is_hit(window)) {
            continue;
        }
        for request in requests {
            let Some(failure) = &request.failure else { continue };
            let window = windows.iter().find(|window| window.touches(request));
            let (event, node) = (window.map_or("no event", |it| it.event), request.node);
            let at = request.sent.as_secs_f64();
            found
                .push(format!("{name}: failed at {at:.1} s at node {node}, in {event}: {failure}"));
        }
    }
}
