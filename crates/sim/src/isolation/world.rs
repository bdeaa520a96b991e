//! One world: what is asked in it, its faults, its network and its clock.

use handfast_core::transaction::Timer;

use super::{
    Mistake, Situation,
    cuts::{Cut, CutEvent},
    database::{Database, Op, Said, Stage, Verb},
    invariants,
    node::{Call, Node, Run},
};
use crate::{
    explore::Violation,
    random::Random,
    sorted::{SortedMap, SortedSet},
};

pub(super) const DATABASES: usize = 3;
const ROWS: usize = 2;
const TRANSACTIONS: usize = 16;
const CUTS: usize = 6;
/// The longest delay of a message, which is longer than the time limits of a call and of a cut.
const DELAY_MAX_MS: usize = 3_000;
/// A statement waits for a row's lock in so many steps of `ROW_WAIT_MS`.
const ROW_WAITS: u8 = 4;
const ROW_WAIT_MS: u64 = 30;
/// The searches for orphans after a restart. The last follows all calls of the old node.
const SEARCHES_MS: [u64; 2] = [100, 2 * DELAY_MAX_MS as u64];
const STEPS_MAX: usize = 50_000;

/// One step.
#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    /// A caller asks for a transaction, or asks again after a crash.
    Begin(usize),
    /// A transaction's wait for its locks, which began in this epoch, is over.
    LockTimeout(usize, u32),
    /// A timer of this epoch fires.
    Fire(usize, u32, Timer),
    /// A commit reaches its gate after its turn, which only a mistake allows.
    Enter(Call),
    /// A call reaches its database, or has waited so often for a row.
    Arrive(Call, u8),
    Answer(Call, Said),
    Cut(usize, CutEvent),
    Crash,
    SearchOrphans,
    Down(usize),
    RollBackByHand(usize),
}

pub(super) struct World {
    pub random: Random,
    mistake: Option<Mistake>,
    pub now_ms: u64,
    /// By time, and then in the order in which they were planned.
    planned: SortedMap<(u64, u64), Event>,
    plans: u64,
    /// One message in so many is slow, and fewer are lost; `None` if all are quick.
    slow_one_in: Option<usize>,
    pub steps: Vec<(u64, Event)>,
    pub reached: SortedSet<Situation>,
    pub databases: [Database; DATABASES],
    pub node: Node,
    pub runs: Vec<Run>,
    pub cuts: Vec<Cut>,
}

impl World {
    pub fn new(seed: u64, mistake: Option<Mistake>) -> Self {
        let mut random = Random::new(seed);
        let owners = if random.one_in(3) { 2 } else { 1 };
        let mut world = Self {
            slow_one_in: Some(*random.pick(&[5, 15, 60])),
            random,
            mistake,
            now_ms: 0,
            planned: SortedMap::new(),
            plans: 0,
            steps: Vec::new(),
            reached: SortedSet::new(),
            databases: Default::default(),
            node: Node::new(owners, 1),
            runs: Vec::new(),
            cuts: Vec::new(),
        };
        world.draw();
        world
    }

    /// Plans requests and faults.
    fn draw(&mut self) {
        let span_ms = *self.random.pick(&[150, 600, 2_500]);
        let mut events = Vec::new();
        let serializable_in_4 = *self.random.pick(&[0, 2, 4, 4]);
        for at in 0..TRANSACTIONS {
            let branches = (0..self.random.between(1, 3)).map(|_| self.draw_branch()).collect();
            let is_serializable = self.random.below(4) < serializable_in_4;
            self.runs.push(Run::new(at % self.node.owners.len(), is_serializable, branches));
            events.push(Event::Begin(at));
        }
        for at in 0..CUTS {
            let left_out = self.random.below(DATABASES + 1);
            self.cuts.push(Cut::new((0..DATABASES).filter(|it| *it != left_out).collect()));
            events.push(Event::Cut(at, CutEvent::Ask));
        }
        let database = self.random.below(DATABASES);
        let faults = [
            (Event::Crash, 2),
            (Event::Crash, 4),
            (Event::Down(database), 5),
            (Event::RollBackByHand(database), 5),
        ];
        events.extend(faults.iter().filter(|it| self.random.one_in(it.1)).map(|it| it.0));
        for event in events {
            let after_ms = self.random.below(span_ms) as u64;
            self.after(after_ms, event);
        }
    }

    fn draw_branch(&mut self) -> (usize, Op) {
        let row = self.random.below(ROWS);
        let update = Op::Update(row);
        let ops = [update, update, update, Op::Insert, Op::Select(row), Op::Count];
        let op = if self.random.one_in(7) { Op::CountAndInsert } else { *self.random.pick(&ops) };
        (self.random.below(DATABASES), op)
    }

    /// Runs until nothing is left to do. Then, without faults, one more serializable transaction
    /// and one more cut must get through at all databases.
    pub fn run(&mut self) -> Result<(), Violation> {
        self.drain()?;
        self.slow_one_in = None;
        self.databases.iter_mut().for_each(|database| database.down_until_ms = 0);
        let everywhere = (0..DATABASES).map(|at| (at, Op::CountAndInsert)).collect();
        self.runs.push(Run::new(0, true, everywhere));
        self.cuts.push(Cut::new((0..DATABASES).collect()));
        self.after(0, Event::Begin(TRANSACTIONS));
        self.after(0, Event::Cut(CUTS, CutEvent::Ask));
        self.drain()?;
        invariants::at_the_end(self)
    }

    fn drain(&mut self) -> Result<(), Violation> {
        while let Some(((at_ms, _), event)) = self.planned.pop_first() {
            self.now_ms = at_ms;
            self.steps.push((at_ms, event));
            invariants::before_a_step(self)?;
            if self.steps.len() > STEPS_MAX {
                return Err(Violation::new(Violation::SETTLES, "the steps do not end"));
            }
            self.take(event);
            self.advance_cuts();
            self.resume_owners();
            self.pass_locks();
            self.pass_gates();
        }
        Ok(())
    }

    fn take(&mut self, event: Event) {
        match event {
            Event::Begin(at) => self.begin(at),
            Event::LockTimeout(_, epoch) | Event::Fire(_, epoch, _) if epoch != self.node.epoch => {
            }
            Event::LockTimeout(at, _) => self.stop_waiting(at),
            Event::Fire(at, _, timer) => self.turn(at, timer.into()),
            Event::Enter(call) => self.enter(call),
            Event::Arrive(call, waits) => self.arrive(call, waits),
            Event::Answer(call, said) => self.hear(call, said),
            Event::Cut(at, event) => self.cut_event(at, event),
            Event::Crash => self.crash(),
            Event::SearchOrphans => self.search_orphans(),
            Event::Down(at) => {
                let database = &mut self.databases[at];
                database.down_until_ms = self.now_ms + self.random.below(DELAY_MAX_MS * 2) as u64;
                database.roll_back(|_, branch| branch.stage == Stage::Open);
            }
            Event::RollBackByHand(at) => self.databases[at].roll_back(|_, _| true),
        }
    }

    fn arrive(&mut self, call: Call, waits: u8) {
        let (at, op) = self.runs[call.transaction].branches[usize::from(call.key.1)];
        if self.is_down(at) {
            return self.send(Event::Answer(call, Said::Nothing));
        }
        let database = &mut self.databases[at];
        let commits = database.commits;
        let said = database.call(call.key, call.transaction, op, call.verb);
        let has_committed = database.commits > commits;
        self.reach_if(has_committed && call.epoch < self.node.epoch, Situation::LateCommit);
        let is_one_phase = call.verb == Verb::Commit { one_phase: true };
        self.reach_if(has_committed && is_one_phase, Situation::OnePhase);
        match said {
            Said::Locked if waits < ROW_WAITS => {
                self.after(ROW_WAIT_MS, Event::Arrive(call, waits + 1));
            }
            _ => self.send(Event::Answer(call, said)),
        }
    }

    fn crash(&mut self) {
        for database in &mut self.databases {
            database.roll_back(|_, branch| branch.stage == Stage::Open && self.random.one_in(2));
        }
        for after_ms in SEARCHES_MS {
            self.after(after_ms, Event::SearchOrphans);
        }
        self.interrupt_cuts();
        self.restart();
    }

    fn search_orphans(&mut self) {
        for database in &mut self.databases {
            database.roll_back(|(run, _), branch| {
                let known = self.runs[branch.transaction].saved.known.as_ref();
                run.epoch < self.node.epoch && known.is_none_or(|known| known.run != run)
            });
        }
    }

    pub fn is_down(&mut self, database: usize) -> bool {
        let is_down = self.now_ms < self.databases[database].down_until_ms;
        self.reach_if(is_down, Situation::Down);
        is_down
    }

    pub fn after(&mut self, after_ms: u64, event: Event) {
        self.plans += 1;
        self.planned.insert((self.now_ms + after_ms, self.plans), event);
    }

    /// The time that a message takes.
    pub fn delay_ms(&mut self) -> u64 {
        let is_slow = self.slow_one_in.is_some_and(|n| self.random.one_in(n));
        let most_ms = if is_slow { *self.random.pick(&[100, 300, DELAY_MAX_MS]) } else { 15 };
        self.random.between(1, most_ms) as u64
    }

    /// Sends a message, which may be lost.
    pub fn send(&mut self, event: Event) {
        if !self.slow_one_in.is_some_and(|n| self.random.one_in(n * 8)) {
            self.deliver(event);
        }
    }

    /// Sends a message that arrives.
    pub fn deliver(&mut self, event: Event) {
        let after_ms = self.delay_ms();
        self.after(after_ms, event);
    }

    pub fn breaks(&self, rule: Mistake) -> bool {
        self.mistake == Some(rule)
    }

    pub fn reach_if(&mut self, is_so: bool, situation: Situation) {
        if is_so {
            self.reached.insert(situation);
        }
    }

    pub fn history(&self) -> Vec<String> {
        let runs = self.runs.iter().enumerate().map(|(at, run)| {
            let level = if run.is_serializable { "serializable" } else { "plain" };
            format!("t{at}: owner {}, {level}, {:?}", run.owner, run.branches)
        });
        let cuts = self.cuts.iter().enumerate().map(|(at, cut)| format!("c{at}: {:?}", cut.reads));
        let steps = self.steps.iter().map(|(at_ms, event)| format!("{at_ms:>6} ms {event:?}"));
        runs.chain(cuts).chain(steps).collect()
    }
}
