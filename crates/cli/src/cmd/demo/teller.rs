//! The callers. Each takes the next transfer, asks a node for it, and keeps the answer.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use handfast_client::{Error, Handfast, Outcome};
use handfast_example_kit::{Answer, Screen};
use tokio::{sync::watch, task::JoinSet};

use super::{
    bank::Bank,
    plan::{Plan, Transfer},
    world::World,
};

/// How long a caller repeats a request, and the timeout of its transactions.
const PATIENT: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(3));
/// The same with two nodes: a caller soon leaves a dead node for the other one.
const QUICK: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(3));
/// The same for one caller that has short timeouts, and is told "unknown" more often than the
/// others.
const HASTY: (Duration, Duration) = (Duration::ZERO, Duration::from_millis(500));

/// How long a caller waits when something is down. The time doubles up to the longest.
const PAUSE_FIRST: Duration = Duration::from_millis(50);
const PAUSE_LONGEST: Duration = Duration::from_secs(1);

/// The running callers.
pub struct Tellers {
    tasks: JoinSet<Result<(), String>>,
    shared: Arc<Shared>,
    done: watch::Receiver<u32>,
}

struct Shared {
    plan: Arc<Plan>,
    banks: Arc<[Bank; 2]>,
    screen: Arc<Screen>,
    next: AtomicUsize,
    is_closed: AtomicBool,
    answers: Mutex<Answers>,
    done: watch::Sender<u32>,
}

#[derive(Default)]
struct Answers {
    all: Vec<Option<Answer>>,
    committed: u32,
    aborted: u32,
    unknown: u32,
}

pub fn open(world: &World, plan: &Arc<Plan>, screen: &Arc<Screen>) -> Result<Tellers, String> {
    let (sender, done) = watch::channel(0);
    let shared = Arc::new(Shared {
        plan: plan.clone(),
        banks: world.banks.clone(),
        screen: screen.clone(),
        next: AtomicUsize::new(0),
        is_closed: AtomicBool::new(false),
        answers: Mutex::default(),
        done: sender,
    });
    let mut tasks = JoinSet::new();
    for number in 0..plan.clients {
        let (patience, timeout) = match number {
            1 => HASTY,
            _ if world.store.is_some() => PATIENT,
            _ if world.nodes.len() > 1 => QUICK,
            _ => PATIENT,
        };
        // The callers begin with different nodes.
        let nodes = world.nodes.iter().cycle().skip(number as usize).take(world.nodes.len());
        let mut urls: Vec<_> = nodes.map(|node| node.url.clone()).collect();
        if world.store.is_some() {
            // Any node of a cluster may get the repetition, so the client moves on by itself.
            urls = vec![urls.join(",")];
        }
        let nodes = urls.iter().map(|url| Handfast::builder(url).timeout(patience).build());
        let nodes = nodes.collect::<Result<Vec<_>, _>>().map_err(|e| e.to_string())?;
        let shared = shared.clone();
        tasks.spawn(async move {
            // Spreads the callers over the time of one pause.
            shared.rest(shared.plan.pause * number / shared.plan.clients).await;
            shared.work(&nodes, timeout).await;
            Ok(())
        });
    }
    Ok(Tellers { tasks, shared, done })
}

impl Tellers {
    /// Waits until this many transfers are answered.
    pub async fn reached(&self, count: u32) {
        // This cannot fail, because `shared` keeps the sender.
        let _ = self.done.clone().wait_for(|done| *done >= count).await;
    }

    /// Lets the callers take no more transfers.
    pub fn close(&self) {
        self.shared.is_closed.store(true, Relaxed);
    }

    /// Waits for all callers, and returns their answers in the plan's order.
    pub async fn join(mut self) -> Result<Vec<Answer>, String> {
        while let Some(ended) = self.tasks.join_next().await {
            ended.map_err(|e| format!("a caller broke: {e}"))??;
        }
        let all = std::mem::take(&mut self.shared.lock().all);
        all.into_iter().collect::<Option<_>>().ok_or_else(|| "a transfer was not asked for".into())
    }
}

impl Shared {
    async fn work(&self, nodes: &[Handfast], timeout: Duration) {
        let mut pause = PAUSE_FIRST;
        let mut turn = nodes.iter().cycle();
        let mut hf = turn.next().expect("a cycle has no end");
        while !self.is_closed.load(Relaxed) {
            let number = self.next.fetch_add(1, Relaxed);
            let Some(transfer) = self.plan.transfers.get(number) else { return };
            let ended = self.ask(hf, timeout, &self.plan.gid(number), transfer).await;
            // If something is down, a well-behaved caller waits a little, and then longer.
            let away = match &ended {
                Ok(Outcome::Aborted(abort)) => abort.retryable,
                Ok(Outcome::Committed(_) | Outcome::Unknown(_)) => false,
                Err(_) => true,
            };
            // If the node did not answer, the next transfer goes to another one. This transfer does
            // not, because the other node would run it a second time.
            if matches!(&ended, Ok(Outcome::Unknown(_)) | Err(_)) {
                hf = turn.next().expect("a cycle has no end");
            }
            self.keep(number, Answer::of(ended));
            if away {
                tokio::time::sleep(pause).await;
                pause = (pause * 2).min(PAUSE_LONGEST);
            } else {
                pause = PAUSE_FIRST;
            }
            self.rest(self.plan.pause).await;
        }
    }

    async fn rest(&self, time: Duration) {
        // Even a sleep of no time lasts until the timer's next tick.
        if !time.is_zero() {
            tokio::time::sleep(time).await;
        }
    }

    async fn ask(
        &self,
        hf: &Handfast,
        timeout: Duration,
        gid: &str,
        of: &Transfer,
    ) -> Result<Outcome, Error> {
        let (payer, payee) = (&self.banks[of.payer], &self.banks[1 - of.payer]);
        let transaction = hf.transaction(gid).timeout(timeout).decide(self.plan.decide.into());
        let transaction = payer.branch(transaction, "debit", of.from, -of.amount);
        let transaction = payee.branch(transaction, "credit", of.to, of.amount);
        transaction.run().await
    }

    fn keep(&self, number: usize, answer: Answer) {
        let counts = {
            let mut answers = self.lock();
            match &answer {
                Answer::Committed => answers.committed += 1,
                Answer::Unknown(_) => answers.unknown += 1,
                Answer::Aborted(_) | Answer::NotSent | Answer::Wrong(_) => answers.aborted += 1,
            }
            let length = answers.all.len().max(number + 1);
            answers.all.resize(length, None);
            answers.all[number] = Some(answer);
            (answers.committed, answers.aborted, answers.unknown)
        };
        let done = counts.0 + counts.1 + counts.2;
        self.screen.progress(done.into(), || {
            format!("{} committed, {} not, {} unknown", counts.0, counts.1, counts.2)
        });
        self.done.send_modify(|most| *most = done.max(*most));
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Answers> {
        self.answers.lock().expect("nothing panics while it is held")
    }
}
