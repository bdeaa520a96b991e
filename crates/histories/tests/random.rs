//! Random transactions over all kinds of resource, while the node is killed.
//!
//! `HANDFAST_TEST_SEED` chooses other transactions. Their timing differs in every run.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst},
    thread,
    time::Duration,
};

use handfast_histories::{Anomaly, Found, Key, Shape, Transaction, check};
use handfast_testkit::Relay;
use parking_lot::Mutex;
use serde_json::Value;

use crate::{
    Random, is_commit,
    request::{Level, Op, Request},
    servers::Kind,
    until, within,
    world::World,
};

const RESOURCES: [&str; 4] = ["events", "mysql", "postgres", "shard"];
const CALLERS: usize = 6;
const TRANSACTIONS: usize = 240;
/// The elements after which a key is replaced by a new one.
const ELEMENTS: u32 = 24;
/// How long commits stay held after a restart, so that new transactions meet the old ones.
const IN_DOUBT_FOR: Duration = Duration::from_millis(250);

/// What a transaction does.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Reads,
    /// Appends, and none that the event store orders.
    Appends,
    ReadsAndAppends,
    /// The same with keyed statements alone, so that such transactions run side by side.
    Keyed,
}

const ISOLATED: [(Level, Role); 6] = [
    (Level::Serializable, Role::Keyed),
    (Level::Serializable, Role::Keyed),
    (Level::Serializable, Role::ReadsAndAppends),
    (Level::Serializable, Role::ReadsAndAppends),
    (Level::Serializable, Role::Reads),
    (Level::Snapshot, Role::Reads),
];

/// Delays each commit a little, so that commits arrive in any order.
fn delay_commits(relay: &Relay, seed: u64) {
    let random = Mutex::new(Random(seed));
    relay.observe(move |request| {
        if is_commit(request) {
            let delay = random.lock().pick(&[0, 0, 0, 2, 5, 20]);
            thread::sleep(Duration::from_millis(delay));
        }
    });
}

#[test]
fn serializable_transactions_and_snapshots_have_no_cycle() {
    let Some(world) = World::start(&RESOURCES) else { return };
    survives_kills(&world, &ISOLATED);
}

#[test]
fn isolated_transactions_have_no_cycle_on_a_store_that_forgets_them_meanwhile() {
    let Some(world) = World::start_forgetful(&RESOURCES) else { return };
    let history = survives_kills(&world, &ISOLATED);
    let first = history.iter().find(|it| it.committed && !it.appends.is_empty()).unwrap();
    until("its removal", || world.show(&first.name)["code"] == "no_such_transaction");
}

#[test]
fn snapshots_see_all_or_nothing_of_transactions_without_isolation() {
    let Some(world) = World::start(&RESOURCES) else { return };
    survives_kills(&world, &[(Level::None, Role::Appends), (Level::Snapshot, Role::Reads)]);
}

#[test]
fn without_isolation_there_are_cycles() {
    let Some(world) = World::start(&RESOURCES) else { return };
    let mut maker = Maker::new(&world);
    let mix = [Role::Keyed, Role::ReadsAndAppends, Role::Reads].map(|role| (Level::None, role));
    let mut history = Vec::new();
    // Nearly every round has one, and rounds go on until one does.
    until("a cycle", || {
        let requests: Vec<_> = (0..TRANSACTIONS / 4).map(|_| maker.request(&mix)).collect();
        history.extend(record(&world, &format!("r{}", history.len()), &requests, &[]));
        check(&history).contains_key(&Anomaly::GSingle)
    });
    world.read_all("last", &mut history);
    let found = check(&history);
    for never in [Anomaly::G1a, Anomaly::G1b, Anomaly::Garbled, Anomaly::Stale] {
        assert_eq!(found.get(&never), None, "{never:?}");
    }
}

fn survives_kills(world: &World, mix: &[(Level, Role)]) -> Vec<Transaction> {
    let mut maker = Maker::new(world);
    let requests: Vec<_> = (0..TRANSACTIONS).map(|_| maker.request(mix)).collect();
    let mut history = record(world, "t", &requests, &RESOURCES[1..]);
    // A node that refuses everything would have no anomaly either.
    for (level, role) in mix {
        let alike = |it: &Request| it.level == *level && it.writes() == (*role != Role::Reads);
        let sent = requests.iter().zip(&history).filter(|(request, _)| alike(request));
        let (committed, others): (Vec<_>, Vec<_>) = sent.partition(|(_, done)| done.committed);
        let (committed, others) = (committed.len(), others.len());
        assert!(committed > others, "{level:?}: {committed} have committed, {others} have not");
    }
    world.read_all("last", &mut history);
    assert_eq!(check(&history), Found::new());
    history
}

/// Sends the requests. The node is killed once for each of `kills`, with a commit held there.
fn record(world: &World, prefix: &str, requests: &[Request], kills: &[&str]) -> Vec<Transaction> {
    let (next, clock) = (AtomicUsize::new(0), AtomicU64::new(0));
    let caller = || {
        let mut sent = Vec::new();
        while let index = next.fetch_add(1, SeqCst)
            && let Some(request) = requests.get(index)
        {
            sent.push((index, send(world, &format!("{prefix}-{index}"), request, &clock)));
        }
        sent
    };
    let sent: BTreeMap<_, _> = thread::scope(|scope| {
        let callers: Vec<_> = (0..CALLERS).map(|_| scope.spawn(caller)).collect();
        let is_over = || callers.iter().any(|caller| caller.is_finished());
        for (kill, resource) in kills.iter().enumerate() {
            let turn = requests.len() * (kill + 1) / (kills.len() + 1);
            until("the next kill", || next.load(SeqCst) >= turn || is_over());
            let relay = &world.relays[resource];
            relay.hold(is_commit);
            until("a commit", || relay.is_holding() || is_over());
            world.kill_and_start_node();
            within(Duration::from_secs(2), || world.is_ready());
            thread::sleep(IN_DOUBT_FOR);
            relay.release();
        }
        callers.into_iter().flat_map(|caller| caller.join().unwrap()).collect()
    });
    until("the node", || world.is_ready());
    world.settle();
    let ask = |((mut done, is_known), request): ((Transaction, bool), &Request)| {
        if request.writes() && !world.is_forgetful {
            let committed = world.show(&done.name)["outcome"] == "committed";
            assert!(!is_known || done.committed == committed, "{} has changed", done.name);
            done.committed = committed;
        }
        done
    };
    sent.into_values().zip(requests).map(ask).collect()
}

/// Returns what a transaction has done, and whether its outcome is known.
fn send(world: &World, gid: &str, request: &Request, clock: &AtomicU64) -> (Transaction, bool) {
    until("the node", || world.is_ready());
    let began = clock.fetch_add(1, SeqCst);
    let (status, answer) = world.post("", &request.body(gid)).unwrap_or_default();
    let mut done = request.done(gid, &answer);
    done.answered_at = done.committed.then(|| clock.fetch_add(1, SeqCst));
    done.sees_all_before = (request.level != Level::None).then_some(began);
    let is_known = answer != Value::Null && status != 202 && status != 500;
    let is_expected = !is_known || done.committed || answer["retryable"] == true;
    assert!(is_expected, "{} got {answer}", request.body(gid));
    if world.is_forgetful && !is_known && request.writes() {
        done.committed = world.has_committed(gid);
    }
    (done, is_known)
}

/// Makes requests for few keys at a time.
struct Maker {
    random: Random,
    /// The appends so far, for each resource, shape and one of two places.
    appends: BTreeMap<(&'static str, Shape, u32), u32>,
}

impl Maker {
    fn new(world: &World) -> Self {
        let seed = std::env::var("HANDFAST_TEST_SEED").map_or(1, |seed| seed.parse().unwrap());
        world.relays.values().zip(seed..).for_each(|(relay, seed)| delay_commits(relay, seed));
        Self { random: Random(seed), appends: BTreeMap::new() }
    }

    fn request(&mut self, mix: &[(Level, Role)]) -> Request {
        let (level, role) = self.random.pick(mix);
        let mut ops: Vec<Op> = Vec::new();
        let length = if role == Role::Reads { 8 } else { 1 + self.random.below(5) };
        for index in 0..length {
            let appends = match role {
                Role::Reads => false,
                Role::Appends => true,
                Role::ReadsAndAppends | Role::Keyed => index == 0 || self.random.below(2) == 0,
            };
            let op = self.op(role, appends);
            let is_read = |it: &Op| !matches!(it, Op::Append(..)) && it.key() == op.key();
            if appends || !ops.iter().any(is_read) {
                ops.insert(self.random.below(ops.len() + 1), op);
            }
        }
        Request { level, ops, is_split: self.random.below(4) == 0 }
    }

    fn op(&mut self, role: Role, appends: bool) -> Op {
        use Kind::{Events, Mysql, Postgres};
        let mut resource = self.random.pick(&RESOURCES);
        if role == Role::Keyed && !appends && Kind::of(resource) == Mysql {
            resource = "postgres";
        }
        let is_keyed = role == Role::Keyed && matches!(Kind::of(resource), Postgres | Mysql);
        let shape = self.random.pick(match (is_keyed, appends) {
            (true, true) => &[Shape::Sum, Shape::Sum, Shape::Set],
            (true, false) => &[Shape::Sum],
            _ if role == Role::Appends && Kind::of(resource) == Events => &[Shape::Set],
            _ => Kind::of(resource).shapes(),
        });
        let place = self.random.pick(&[0, 0, 1]);
        let count = self.appends.entry((resource, shape, place)).or_default();
        let key = Key { resource, shape, number: *count / ELEMENTS * 2 + place };
        if !appends {
            return if is_keyed { Op::LockedRead(key) } else { Op::Read(key) };
        }
        *count += 1;
        Op::Append(key, (*count - 1) % ELEMENTS)
    }
}
