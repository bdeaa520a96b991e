//! The background task of the event store, which runs from `Events::begin_maintenance` until the
//! store closes.
//!
//! It deletes the events that retention rules have expired and no consumer group needs, returns the
//! disk space of deleted events, and watches the clock. It works in small batches with pauses, so
//! that requests are not delayed. To "cut" a stream means to delete its events before a version.

use std::{
    ops::ControlFlow,
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_events::{
    NodeStore,
    store::{Append, Change, Command, From, Part, Position, ReadError, Refusal, Stream, Streams},
};
use handfast_node_base::problem::{Problem, codes};
use handfast_runtime::now_ms;
use handfast_wire::RetentionRule;
use tokio::time::{sleep, timeout};

use super::{clock::ClockWatch, retention::Target};
use crate::events::{Events, Groups, groups::Needs, reading::pages::version_after};

const TICK: Duration = Duration::from_secs(1);
const AFTER_FAILURE: Duration = Duration::from_secs(60);
/// The pause after a pass over the streams is so many times as long as the pass has searched.
const PAUSE_FACTOR: u32 = 20;
/// Most streams that are looked at at once, and most of them that are cut. The store takes four
/// times as many cuts, so users' cuts are not refused.
const STREAMS: usize = 1_000;
const CUTS: usize = 256;
/// For so long, the groups are not asked again which events they need.
const NEEDS_KEPT_FOR: Duration = Duration::from_millis(100);
/// Most time for reclaiming before retention has its turn again.
const RECLAIM_FOR: Duration = Duration::from_secs(5);

/// Runs until the store is closed.
pub(crate) async fn maintain(events: Events, groups: Groups) {
    let mut ending = events.ending();
    tokio::select! {
        biased;
        _ = ending.wait_for(|ending| *ending) => {}
        () = run(&events, &groups) => {}
    }
}

async fn run(events: &Events, groups: &Groups) {
    let mut clock = ClockWatch::default();
    let mut expire_at = Instant::now();
    let mut reclaim_at = Instant::now();
    while events.open_store().map(|store| clock.look(store)).is_ok() {
        if Instant::now() >= expire_at {
            let pause = expire(events, groups).await.map(|searched| searched * PAUSE_FACTOR);
            expire_at = next_time(pause, "expired events were not deleted");
        }
        if Instant::now() >= reclaim_at {
            let pause = reclaim(events).await.map(|()| Duration::ZERO);
            reclaim_at = next_time(pause, "the space of deleted events was not reclaimed");
        }
        if timeout(TICK, events.retention().changed.notified()).await.is_ok() {
            expire_at = Instant::now();
        }
    }
}

fn next_time(pause: Result<Duration, Problem>, failure: &str) -> Instant {
    let pause = pause.inspect_err(|why| tracing::warn!(error = why.line(), "{failure}"));
    Instant::now() + pause.unwrap_or(AFTER_FAILURE)
}

async fn reclaim(events: &Events) -> Result<(), Problem> {
    let began = Instant::now();
    let step = |store: &dyn NodeStore| {
        store.reclaim().map_err(|error| Problem::new(&codes::EVENTS_NOT_WRITTEN, error.to_string()))
    };
    while began.elapsed() < RECLAIM_FOR && events.with_store(step).await?? {}
    Ok(())
}

/// Applies all rules once. Returns how long it has searched.
async fn expire(events: &Events, groups: &Groups) -> Result<Duration, Problem> {
    let targets = events
        .blocking(|events, _| Vec::from_iter(events.retention().rules().by_target.keys().cloned()));
    let (targets, mut searched) = (targets.await?, Duration::ZERO);
    if targets.is_empty() {
        return Ok(searched);
    }
    let mut needs = (Arc::new(groups.needs().await?), Instant::now());
    for target in targets {
        let mut after = Some(String::new());
        while let Some(from) = after {
            // A pass can be long, and a group that is created meanwhile needs its events too.
            if needs.1.elapsed() > NEEDS_KEPT_FOR {
                needs = (Arc::new(groups.needs().await?), Instant::now());
            }
            let (target, needs) = (target.clone(), Arc::clone(&needs.0));
            let part = events
                .blocking(move |events, store| expire_part(events, store, &needs, &target, &from));
            let part = part.await??;
            (after, searched) = (part.next, searched + part.searched);
            let erased = async {
                for stream in &part.cut {
                    while events.open_store().is_ok_and(|store| store.is_deleting(stream)) {
                        sleep(Duration::from_millis(5)).await;
                    }
                }
            };
            // A deletion that fails is tried again only at the next start.
            let _ = timeout(AFTER_FAILURE, erased).await;
        }
    }
    Ok(searched)
}

/// The result of applying a rule to one batch of its streams.
#[derive(Default)]
struct Expired {
    cut: Vec<String>,
    /// The name after which to go on.
    next: Option<String>,
    searched: Duration,
}

/// Applies a rule to its next streams after a name.
fn expire_part(
    events: &Events,
    store: &dyn NodeStore,
    needs: &Needs,
    target: &Target,
    after: &str,
) -> Result<Expired, Problem> {
    let mut rules = events.retention().rules();
    let began = Instant::now();
    let has_limit = |rule: &&RetentionRule| rule.max_age_ms.or(rule.max_count).is_some();
    let Some(rule) = rules.by_target.get(target).filter(has_limit).cloned() else {
        return Ok(Expired::default());
    };
    let since_ms =
        rule.max_age_ms.map(|age| events.retention().now_ms(&mut rules).saturating_sub(age));
    let expired_to = since_ms.map(|since_ms| store.position_before(since_ms)).transpose()?;
    let Streams { streams, mut next } = streams(store, target, after)?;
    let mut changes = Vec::new();
    for (name, stream) in streams {
        if rules.target_of(&name).as_ref() != Some(target) {
            continue;
        }
        let mut before = first_kept(store, &name, stream, rule.max_count, expired_to);
        if before > stream.first {
            // Nothing tells whether a damaged event is handled.
            before = needs.first_needed(store, &name, before).unwrap_or(0);
        }
        if before > stream.first {
            changes.push(Change::Cut { stream: name.clone(), before });
        }
        if changes.len() == CUTS {
            next = Some(name);
            break;
        }
    }
    let searched = began.elapsed();
    let cut = cut(store, changes)?;
    if !cut.is_empty() {
        events.refresh();
    }
    for stream in &cut {
        if let Err(error) = events.snapshots().remove(stream) {
            tracing::warn!(%error, stream, "a snapshot was not removed");
        }
    }
    Ok(Expired { cut, next, searched })
}

/// The next streams of a rule. One that is damaged is passed over.
fn streams(store: &dyn NodeStore, target: &Target, after: &str) -> Result<Streams, ReadError> {
    let listed = match target {
        Target::Prefix(prefix) => store.streams(prefix, after, STREAMS),
        Target::Stream(name) => store
            .read_stream(name, From::Up(1), 0, &mut |_| ControlFlow::Break(()))
            .map(|stream| Streams { streams: vec![(name.clone(), stream)], next: None }),
    };
    match listed {
        Err(ReadError::DamagedState { name, .. }) => {
            let next = matches!(target, Target::Prefix(_)).then_some(name);
            Ok(Streams { streams: Vec::new(), next })
        }
        listed => listed,
    }
}

/// The first version of a stream that stays. The events up to `expired_to` are too old.
fn first_kept(
    store: &dyn NodeStore,
    name: &str,
    stream: Stream,
    max_count: Option<u64>,
    expired_to: Option<Position>,
) -> u64 {
    let by_count = max_count.map_or(0, |count| (stream.last + 1).saturating_sub(count));
    // The age of a damaged event is not known.
    let by_age = expired_to.and_then(|position| version_after(store, name, position).ok());
    by_count.max(by_age.unwrap_or(0))
}

/// Cuts streams, and returns their names. Those that a prepared branch holds are left for later.
fn cut(store: &dyn NodeStore, mut changes: Vec<Change>) -> Result<Vec<String>, Refusal> {
    while !changes.is_empty() {
        let append = Append { changes: changes.clone(), ..Append::default() };
        let conflicts = match store.carry_out(Command::Append(append), now_ms()) {
            Err(Refusal::Conflict(conflicts)) => conflicts,
            done => return done.map(|_| changes.iter().map(|cut| cut.stream().into()).collect()),
        };
        let mut parts = (0..).map(Part::Change);
        changes.retain(|_| {
            let part = parts.next();
            conflicts.iter().all(|conflict| Some(conflict.part) != part)
        });
    }
    Ok(Vec::new())
}
