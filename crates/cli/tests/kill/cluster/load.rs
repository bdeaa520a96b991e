//! Callers that move money, append events and take locks until they are stopped, and the audit of
//! what they were told.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
    time::{Duration, Instant},
};

use handfast_client::{
    Handfast,
    wire::{AppendEvents, NewEvent},
};
use tokio::task::JoinSet;

use crate::kill::{
    BETWEEN_TRIES, PATIENCE, Result,
    bank::{ACCOUNTS, ShardBank, all_events},
    case::{Answers, Case, known},
    said, until,
};

const CALLERS: usize = 4;

pub struct Load {
    shared: Arc<Shared>,
    callers: JoinSet<Result<Vec<Round>>>,
}

#[derive(Default)]
struct Shared {
    /// Whether every request must succeed the first time, and every transfer commit.
    is_strict: bool,
    is_stopped: AtomicBool,
    rounds: [AtomicUsize; CALLERS],
}

/// What a caller was told of one transfer, and of the event that has its gid as id.
pub struct Round {
    gid: String,
    is_committed: bool,
    position: u64,
}

impl Load {
    /// The callers use these clients in turn.
    pub fn start(clients: &[Handfast], is_strict: bool) -> Self {
        let shared = Arc::new(Shared { is_strict, ..Shared::default() });
        let callers = (0..CALLERS).zip(clients.iter().cycle());
        let callers = callers.map(|(caller, hf)| call(caller, hf.clone(), Arc::clone(&shared)));
        Self { callers: callers.collect(), shared }
    }

    /// Waits until each caller has done whole rounds that it has begun after this call.
    pub async fn goes_on(&mut self) -> Result<()> {
        let rounds = || self.shared.rounds.each_ref().map(|rounds| rounds.load(SeqCst));
        let before = rounds();
        let more = until(async || match rounds() {
            now if now.iter().zip(before).all(|(now, before)| *now >= before + 3) => Ok(()),
            now => Err(format!("the callers do not go on: rounds {before:?}, and now {now:?}")),
        });
        tokio::select! {
            more = more => more,
            Some(ended) = self.callers.join_next() => ended.map_err(said)?.map(drop),
        }
    }

    /// Lets the callers finish their rounds.
    pub async fn stop(mut self) -> Result<Vec<Round>> {
        self.shared.is_stopped.store(true, SeqCst);
        let mut rounds = Vec::new();
        while let Some(caller) = self.callers.join_next().await {
            rounds.extend(caller.map_err(said)??);
        }
        Ok(rounds)
    }
}

/// All that was acknowledged is there, once and in its place, and nothing else is.
pub async fn audit(case: &Case<'_>, mut rounds: Vec<Round>) -> Result<()> {
    case.settled(Instant::now()).await?;
    let answers: Answers = rounds.iter().map(|it| (it.gid.clone(), it.is_committed)).collect();
    case.check(&answers).await?;
    for (gid, told) in &answers {
        let found = case.found(gid).await?;
        if found != Some(*told) {
            return Err(format!("{gid}: committed was {told}, and now is {found:?}"));
        }
    }
    rounds.sort_by_key(|round| round.position);
    let told: Vec<_> = rounds.iter().map(|round| (round.position, Some(&round.gid))).collect();
    let events = all_events(&case.hf).await?;
    let found: Vec<_> = events.iter().map(|event| (event.position, event.id.as_ref())).collect();
    if told != found {
        return Err(format!("the events were {told:?}, and are {found:?}"));
    }
    Ok(())
}

async fn call(caller: usize, hf: Handfast, shared: Arc<Shared>) -> Result<Vec<Round>> {
    let (name, mut rounds, mut last_token) = (format!("caller-{caller}"), Vec::new(), 0);
    // A grant whose answer is lost keeps its lock for so long.
    let ttl = Duration::from_secs(if shared.is_strict { 60 } else { 5 });
    while !shared.is_stopped.load(SeqCst) {
        let gid = format!("{name}-{}", rounds.len());
        // Each caller has accounts of its own, and uses them in turn.
        let account = (caller + CALLERS * rounds.len()) as i64 % ACCOUNTS;
        let transfer = ShardBank::change(hf.transaction(&gid), "debit", account, -1);
        let transfer = ShardBank::change(transfer, "credit", account, 1);
        let is_committed = insist(shared.is_strict, &gid, || {
            let transfer = transfer.clone();
            async { known("it", transfer.run().await.map_err(said)?) }
        });
        let is_committed = is_committed.await?;
        let event = NewEvent::new(&name, "Moved", &()).map_err(said)?;
        let events = vec![NewEvent { id: Some(gid.clone()), ..event }];
        let appended = insist(shared.is_strict, "the append", || async {
            let mut append = AppendEvents { events: events.clone(), ..AppendEvents::default() };
            hf.append_events(&mut append).await.map_err(said)
        });
        let position = appended.await?.position;
        let lease = insist(shared.is_strict, "the lock", || async {
            hf.lock(&name).ttl(ttl).wait(ttl).acquire().await.map_err(said)
        });
        let lease = lease.await?;
        let token = lease.token();
        if token <= std::mem::replace(&mut last_token, token) {
            return Err(format!("{gid}: token {token} has not risen"));
        }
        let released = lease.release().await;
        if shared.is_strict && !(is_committed && released.is_ok()) {
            return Err(format!("{gid}: committed: {is_committed}, released: {released:?}"));
        }
        rounds.push(Round { gid, is_committed, position });
        shared.rounds[caller].fetch_add(1, SeqCst);
    }
    Ok(rounds)
}

/// Repeats a request until it succeeds, unless its first failure counts.
async fn insist<T, F>(is_strict: bool, what: &str, request: impl Fn() -> F) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    let began = Instant::now();
    loop {
        match request().await {
            Err(_) if !is_strict && began.elapsed() < PATIENCE => {}
            answer => return answer.map_err(|why| format!("{what}: {why}")),
        }
        tokio::time::sleep(BETWEEN_TRIES).await;
    }
}
