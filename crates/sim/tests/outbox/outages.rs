//! An order, two payments and a cancellation are committed at any time, also while the node is down
//! or slow. The run's machine is that of production; the reader of the table is modelled.

use std::collections::{BTreeMap, BTreeSet};

use handfast_core::{
    id::{RequestId, RunId},
    machine::{Machine as _, Output},
    plan::{Call, Calls, Kind, Planned, QueueTerms, Terms, Verb},
    rules::{Rules, Time, Verdict},
    transaction::{
        AckWhen, Answer, Begin, Branch, Command, Decision, Effect, Input, Known, Live, Receipt,
        Saved, Transaction,
    },
    vote::{Ack, Proof, Reply},
    work::Work,
};
use handfast_sim::explore::{Model, Violation};

use crate::tables;

const IN_TIME: &str = "a payment that was committed in time counts";
const LATE: &str = "a late payment does not count";
const CANCELLED: &str = "an order whose cancellation is in the table does not begin";
const USED_OR_UNDONE: &str = "each payment is either used or undone";

const RUN: RunId = RunId { epoch: 1, number: 1 };
const WAIT: u8 = 1;
/// Time passes for so long without a timer that needs it.
const IDLE_TICKS: u64 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Row {
    Start,
    Payment(u8),
    Cancellation,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mistake {
    TimerIgnoresTable,
    SignalByArrival,
    SignalAlwaysInTime,
    ReadCountsToItsEnd,
    StartIgnoresCancellation,
    DelayIgnoresTable,
    QueueIgnoresTable,
    LatePaymentDropped,
    HandOverDropped,
}

#[derive(Clone, Copy)]
struct Shop {
    rows: &'static [Row],
    /// Whether the run waits for a lock first.
    is_queued: bool,
    crashes: u8,
    mistake: Option<Mistake>,
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct State {
    now: u64,
    /// When each row was committed.
    written: BTreeMap<Row, u64>,
    table: Vec<Row>,
    read: Option<Read>,
    /// The time up to which the table is read; `None` after a start.
    read_to: Option<u64>,
    saved: Saved,
    live: Live,
    /// The effects that the driver has yet to answer, and the armed timers.
    pending: BTreeSet<Effect>,
    /// Whether the run is from before the last start.
    is_recovered: bool,
    wait_ends: Option<u64>,
    undone: BTreeSet<u8>,
    must_not_begin: bool,
    has_begun_in_spite: bool,
    crashes: u8,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Read {
    asked_at: u64,
    rows: Vec<Row>,
    applied: usize,
}

#[derive(Clone, Debug)]
enum Action {
    Tick,
    Commit(Row),
    /// The node starts again, after any time.
    Restart,
    Read,
    Apply,
    Delete,
    LeaveQueue,
    Answer(Box<Effect>),
}

impl State {
    fn known(&self) -> Option<&Known> {
        self.saved.known.as_ref()
    }

    fn turn(&mut self, turn: impl FnOnce(&Saved, &mut Live, &mut Output<Transaction>)) -> Answer {
        let mut out = Output::new();
        turn(&self.saved, &mut self.live, &mut out);
        let (records, effects, _) = out.into_parts();
        records.iter().for_each(|record| self.saved.apply(record));
        let mut answer = Answer::Taken;
        for effect in effects {
            match &effect {
                Effect::Reply { request: RequestId(2), answer: own } => answer = own.clone(),
                Effect::ArmAt { at_ms, .. } => self.wait_ends = Some(*at_ms),
                Effect::Call { verb: Verb::Do, .. } => {
                    self.has_begun_in_spite |= self.must_not_begin
                }
                Effect::Close { .. } => self.pending.clear(),
                _ => {}
            }
            if let Effect::ArmAt { .. }
            | Effect::Call { .. }
            | Effect::Check { .. }
            | Effect::HandOver { .. } = effect
            {
                self.pending.insert(effect);
            }
        }
        answer
    }

    fn input(&mut self, input: Input) -> Answer {
        self.turn(|saved, live, out| Transaction::step(saved, live, input, out))
    }

    fn command(&mut self, command: Command) -> Answer {
        self.input(Input::Command { request: RequestId(2), command, reason: String::new() })
    }

    /// The payment with which the run has committed.
    fn used(&self) -> Option<u8> {
        let known = self.known().filter(|known| known.decision == Some(Decision::Commit))?;
        known.output(WAIT)?.0.parse().ok()
    }
}

/// A step, and then a wait of one tick, with an undo.
fn order(queue: Option<QueueTerms>) -> Input {
    let calls = Calls { undo: Some(Call::default()), ..Calls::default() };
    let hold = Planned { kind: Kind::Step, ..Work::Calls(calls.into()).into() };
    let paid = Planned { after: vec![0], ..Planned::wait() };
    let rules = Rules {
        wait: true,
        signal: Some("payment".into()),
        time: Some(Time::AfterMs(1)),
        signal_undo: Some(String::new()),
        ..Rules::default()
    };
    let branch = |name: &str, planned| Branch { name: name.into(), resource: name.into(), planned };
    let terms =
        Terms { rules: vec![(WAIT, rules)], queue: queue.map(Box::new), ..Terms::default() };
    Input::Begin(Begin {
        request: RequestId(1),
        run: RUN,
        fingerprint: String::new(),
        branches: vec![branch("hold", hold), branch("paid", paid)],
        one_phase: false,
        timeout_ms: 1,
        ack: AckWhen::Decided,
        hold: false,
        in_order: false,
        protocol: None,
        terms: Some(terms),
    })
}

impl Shop {
    fn makes(&self, mistake: Mistake) -> bool {
        self.mistake == Some(mistake)
    }

    fn may_leave_queue(&self, state: &State, queue: &QueueTerms) -> bool {
        match queue.not_before_ms {
            Some(at) if self.makes(Mistake::DelayIgnoresTable) => at <= state.now,
            Some(at) => Some(at) <= state.read_to,
            None => {
                !state.is_recovered
                    || state.read_to.is_some()
                    || self.makes(Mistake::QueueIgnoresTable)
            }
        }
    }

    fn apply(&self, state: &mut State, row: Row, is_cancelled: bool) {
        match row {
            Row::Start if state.known().is_some() => {}
            Row::Start => {
                state.must_not_begin |= is_cancelled;
                let is_delayed = is_cancelled && !self.makes(Mistake::StartIgnoresCancellation);
                let queue = QueueTerms {
                    place: 0,
                    since_ms: 0,
                    locks: Vec::new(),
                    deadline_after_ms: None,
                    not_before_ms: is_delayed.then_some(state.now + 1),
                };
                state.input(order((is_delayed || self.is_queued).then_some(queue)));
            }
            Row::Cancellation => drop(state.command(Command::Abort)),
            Row::Payment(id) if state.undone.contains(&id) => {}
            Row::Payment(id) => {
                let now_ms = match self.mistake {
                    Some(Mistake::SignalByArrival) => state.now,
                    Some(Mistake::SignalAlwaysInTime) => 0,
                    _ => state.written[&row],
                };
                let data = Proof(id.to_string());
                let is_recorded =
                    state.known().is_some_and(|it| it.signal_data(WAIT) == Some(&data));
                let answer =
                    state.command(Command::Signal { name: "payment".into(), data, now_ms });
                let is_unused = match answer {
                    Answer::TooLate(_) => !self.makes(Mistake::LatePaymentDropped),
                    Answer::Receipt { status, .. } => matches!(status, Receipt::Repeated { .. }),
                    _ => false,
                };
                state.undone.extend((is_unused && !is_recorded).then_some(id));
            }
        }
    }

    fn answer(&self, state: &mut State, effect: &Effect) {
        state.pending.remove(effect);
        let finished = |branch| Input::Acked { run: RUN, branch, ack: Ack::Finished, took_ms: 0 };
        let input = match *effect {
            Effect::ArmAt { timer, .. } => Input::Fired(timer),
            Effect::Check { run, branch, .. } => {
                let verdict = Verdict::Go { now_ms: state.now, until_ms: None };
                Input::Checked { run, branch, verdict }
            }
            Effect::Call { run, branch, verb: Verb::Do, .. } => {
                Input::Answered { run, branch, reply: Reply::Done(Proof::default()), took_ms: 0 }
            }
            Effect::HandOver { branch, .. } if !self.makes(Mistake::HandOverDropped) => {
                let unused = state.known().unwrap().unused_signals(branch);
                let ids = Vec::from_iter(unused.iter().map(|it| it.data.parse::<u8>().unwrap()));
                state.undone.extend(ids);
                finished(branch)
            }
            Effect::Call { branch, .. } | Effect::HandOver { branch, .. } => finished(branch),
            _ => unreachable!("no other effect is pending"),
        };
        state.input(input);
    }
}

impl Model for Shop {
    type State = State;
    type Action = Action;

    fn init(&self) -> Vec<State> {
        let written = BTreeMap::from([(Row::Start, 0)]);
        vec![State { written, table: vec![Row::Start], crashes: self.crashes, ..State::default() }]
    }

    fn actions(&self, state: &State) -> Vec<Action> {
        let unwritten = self.rows.iter().filter(|row| !state.written.contains_key(row));
        let mut actions = Vec::from_iter(unwritten.map(|row| Action::Commit(*row)));
        let queue = state.known().filter(|known| known.is_queued()).and_then(Known::queue_terms);
        let needed = state.wait_ends.max(queue.and_then(|queue| queue.not_before_ms));
        actions
            .extend((state.now < IDLE_TICKS || Some(state.now) < needed).then_some(Action::Tick));
        actions.extend((state.crashes > 0).then_some(Action::Restart));
        actions.push(match &state.read {
            None => Action::Read,
            Some(read) if read.applied < read.rows.len() => Action::Apply,
            Some(_) => Action::Delete,
        });
        actions
            .extend(queue.filter(|it| self.may_leave_queue(state, it)).map(|_| Action::LeaveQueue));
        let fires_to =
            if self.makes(Mistake::TimerIgnoresTable) { Some(state.now) } else { state.read_to };
        let is_due = |effect: &&Effect| match effect {
            Effect::ArmAt { at_ms, .. } => Some(*at_ms) <= fires_to,
            _ => true,
        };
        actions
            .extend(state.pending.iter().filter(is_due).cloned().map(Box::new).map(Action::Answer));
        actions
    }

    fn next(&self, state: &State, action: &Action) -> State {
        let mut state = state.clone();
        match action {
            Action::Tick => state.now += 1,
            Action::Commit(row) => {
                state.written.insert(*row, state.now);
                state.table.push(*row);
            }
            Action::Restart => {
                state.crashes -= 1;
                state.is_recovered = state.known().is_some();
                state.must_not_begin |= state.known().is_some_and(Known::is_queued)
                    && state.table.contains(&Row::Cancellation);
                (state.read, state.read_to, state.live, state.pending) = Default::default();
                state.turn(Transaction::restart);
            }
            Action::Read => {
                state.read =
                    Some(Read { asked_at: state.now, rows: state.table.clone(), applied: 0 })
            }
            Action::Apply => {
                let read = state.read.as_mut().unwrap();
                let row = read.rows[read.applied];
                let is_cancelled = read.rows.contains(&Row::Cancellation);
                read.applied += 1;
                self.apply(&mut state, row, is_cancelled);
            }
            Action::Delete => {
                let read = state.read.take().unwrap();
                state.table.retain(|row| !read.rows.contains(row));
                let is_wrong = self.makes(Mistake::ReadCountsToItsEnd);
                state.read_to = Some(if is_wrong { state.now } else { read.asked_at });
            }
            Action::LeaveQueue => drop(state.input(Input::LeaveQueue { run: RUN, now_ms: 0 })),
            Action::Answer(effect) => self.answer(&mut state, effect),
        }
        state
    }

    fn check_state(&self, state: &State) -> Result<(), Violation> {
        let payments = Vec::from_iter(state.written.iter().filter_map(|(row, at)| match row {
            Row::Payment(id) => Some((*id, *at)),
            _ => None,
        }));
        let is_late = |at: u64| state.wait_ends.is_some_and(|end| at >= end);
        let has_timed_out = state.known().is_some_and(|known| {
            matches!(&known.decision, Some(Decision::Abort(it))
                if it.refusal.code == "wait_timeout")
        });
        let violated = payments.iter().find_map(|(id, at)| {
            let is_used = state.used() == Some(*id);
            let is_undone = state.undone.contains(id);
            match is_used {
                _ if has_timed_out && !is_late(*at) => Some(IN_TIME),
                true if is_late(*at) => Some(LATE),
                true if is_undone => Some(USED_OR_UNDONE),
                false if !is_undone && self.is_settled(state) => Some(USED_OR_UNDONE),
                _ => None,
            }
        });
        match violated.or(state.has_begun_in_spite.then_some(CANCELLED)) {
            Some(invariant) => Err(Violation::new(invariant, format!("{:?}", state.written))),
            None => Ok(()),
        }
    }

    fn is_settled(&self, state: &State) -> bool {
        state.table.is_empty() && state.known().is_some_and(|known| known.finished)
    }

    fn is_fault(&self, action: &Action) -> bool {
        matches!(action, Action::Commit(_) | Action::Restart)
    }
}

const PAID: Shop =
    Shop { rows: &[Row::Payment(1), Row::Payment(2)], is_queued: false, crashes: 1, mistake: None };
const CANCELS: Shop = Shop { rows: &[Row::Payment(1), Row::Cancellation], ..PAID };
const QUEUED: Shop = Shop { is_queued: true, ..CANCELS };

#[test]
fn committed_rows_count_across_outages_in_any_schedule() {
    tables::configurations(
        "outbox outage configurations",
        &[
            ("two payments, one restart", PAID),
            ("a payment and a cancellation, two restarts", Shop { crashes: 2, ..CANCELS }),
            ("the same for a queued run, one restart", QUEUED),
        ],
    );
}

#[test]
fn every_known_mistake_after_an_outage_is_found() {
    use Mistake::*;
    let mutants = [
        ("A timer does not wait for the table.", TimerIgnoresTable, PAID, IN_TIME),
        ("A signal is judged by its arrival.", SignalByArrival, PAID, IN_TIME),
        ("Every row counts as in time.", SignalAlwaysInTime, PAID, LATE),
        ("A read counts up to its end.", ReadCountsToItsEnd, PAID, IN_TIME),
        ("A start ignores its cancellation.", StartIgnoresCancellation, CANCELS, CANCELLED),
        ("Its delay does not wait for the table.", DelayIgnoresTable, CANCELS, CANCELLED),
        ("A queue does not wait for the table.", QueueIgnoresTable, QUEUED, CANCELLED),
        ("A late payment is dropped.", LatePaymentDropped, PAID, USED_OR_UNDONE),
        ("An aborted run keeps its payment.", HandOverDropped, CANCELS, USED_OR_UNDONE),
    ];
    let worlds = mutants.map(|(name, mistake, shop, invariant)| {
        (name, Shop { mistake: Some(mistake), ..shop }, invariant)
    });
    tables::mutants("outbox outage mutants", worlds);
}
