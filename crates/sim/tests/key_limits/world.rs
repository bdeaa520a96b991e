//! The runs of one key at one or more shares, each share with a log of its own. Each run is alone
//! in its block, and its index is its position among the starts.

use std::rc::Rc;

use handfast_core::key_line::PlacedRun;
use handfast_sim::explore::{Model, Violation};

use super::{
    mistake::Mistake,
    share::Share,
    stages::{Event, Stage},
};

pub const WITHIN_LIMIT: &str = "no limit is exceeded";
pub const IN_ORDER: &str = "runs begin in the order of their places";

#[derive(Clone, Copy)]
pub struct KeyLimits {
    pub limit: usize,
    /// With one, the cluster is not spread.
    pub shares: usize,
    /// The place and the first share of each run, in the order in which the starts are recorded.
    pub starts: &'static [(u64, usize)],
    pub faults: Faults,
    pub mistake: Option<Mistake>,
}

/// How many of each there may be.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Faults {
    pub cancellations: u8,
    pub crashes: u8,
    pub moves: u8,
    pub lost_counts: u8,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub struct State {
    /// Of the runs that are started.
    stages: Vec<Stage>,
    /// The share of each run's block.
    holders: Vec<usize>,
    shares: Vec<Rc<Share>>,
    faults_left: Faults,
}

#[derive(Clone, Copy, Debug)]
pub enum Action {
    Start,
    Work {
        run: usize,
    },
    Cancel {
        run: usize,
    },
    Move {
        run: usize,
        to: usize,
    },
    Claim(usize),
    Count {
        asker: usize,
        at: usize,
    },
    LoseCount {
        asker: usize,
        at: usize,
    },
    Settle(usize),
    TellAdmitted(usize),
    /// The periodic look at all lines.
    Look(usize),
    Flush(usize),
    Crash(usize),
    ReadRuns(usize),
}

impl State {
    fn share_mut(&mut self, share: usize) -> &mut Share {
        Rc::make_mut(&mut self.shares[share])
    }

    fn runs_at(&self, share: usize) -> impl Iterator<Item = usize> {
        (0..self.stages.len()).filter(move |run| self.holders[*run] == share)
    }

    /// An event that reaches all runs of a log, and that the driver does not see.
    fn apply_to_log(&mut self, share: usize, event: Event) {
        for (stage, _) in self.stages.iter_mut().zip(&self.holders).filter(|it| *it.1 == share) {
            *stage = stage.after(event);
        }
    }
}

impl KeyLimits {
    fn has(&self, mistake: Mistake) -> bool {
        self.mistake == Some(mistake)
    }

    fn is_spread(&self) -> bool {
        self.shares > 1
    }

    /// Only crashes and moves may need the look. Other worlds lack it, so it hides no lost wake-up.
    fn has_look(&self) -> bool {
        self.is_spread()
            && self.faults.crashes + self.faults.moves > 0
            && !self.has(Mistake::NoLook)
    }

    fn placed(&self, run: usize) -> PlacedRun {
        PlacedRun { place: self.starts[run].0, gid: run.to_string().into() }
    }

    fn follow(&self, state: &mut State, run: usize) {
        let known = state.stages[run].run().known();
        state.share_mut(state.holders[run]).follow(&self.placed(run), known, self.is_spread());
    }

    fn apply(&self, state: &mut State, run: usize, event: Event) {
        state.stages[run] = state.stages[run].after(event);
        if !(matches!(event, Event::Cancel) && self.has(Mistake::CancelledStays)) {
            self.follow(state, run);
        }
    }

    fn claim(&self, state: &mut State, share: usize) {
        state.share_mut(share).claim(self.limit, self.shares, self.mistake);
        if !self.is_spread() && state.shares[share].question.is_some() {
            self.count(state, share, share);
            self.settle(state, share);
        }
    }

    fn count(&self, state: &mut State, asker: usize, at: usize) {
        if state.shares[at].has_unread_runs && !self.has(Mistake::CountsBeforeReading) {
            return self.fail_count(state, asker, at);
        }
        let mut question = state.share_mut(asker).question.take().unwrap();
        if self.is_spread() && !question.claims.is_empty() && !self.has(Mistake::NoFlush) {
            state.apply_to_log(at, Event::Flush);
        }
        let counts = state.share_mut(at).count(&question, self.limit, self.mistake);
        question.awaited &= !(1 << at);
        if let Some(sums) = &mut question.sums {
            sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
            for run in (0..self.starts.len()).filter(|run| state.holders[*run] == at) {
                question.covered |= 1 << run;
            }
        }
        state.share_mut(asker).question = Some(question);
    }

    fn fail_count(&self, state: &mut State, asker: usize, at: usize) {
        let question = state.share_mut(asker).question.as_mut().unwrap();
        question.awaited &= !(1 << at);
        if !self.has(Mistake::MissingEmpty) {
            question.sums = None;
            question.covered = 0;
        }
    }

    fn settle(&self, state: &mut State, share: usize) {
        let all_runs = (1 << self.starts.len()) - 1;
        state.share_mut(share).settle(self.limit, all_runs, self.mistake);
    }

    /// The sync of `LeftQueue` takes the lazy records of the same log along.
    fn tell_admitted(&self, state: &mut State, share: usize) {
        for admitted in std::mem::take(&mut state.share_mut(share).admitted) {
            let run: usize = admitted.gid.parse().unwrap();
            if state.holders[run] == share && state.stages[run].is_queued() {
                state.apply_to_log(share, Event::Flush);
                self.apply(state, run, Event::HasSlot);
            }
        }
    }

    fn move_run(&self, state: &mut State, run: usize, to: usize) {
        let from = state.holders[run];
        state.apply_to_log(from, Event::Flush);
        state.share_mut(from).give_up(&self.placed(run), self.mistake);
        state.holders[run] = to;
        state.stages[run] = state.stages[run].after(Event::Restart);
        state.share_mut(to).has_unread_runs = true;
    }

    fn read_runs(&self, state: &mut State, share: usize) {
        state.share_mut(share).has_unread_runs = false;
        for run in Vec::from_iter(state.runs_at(share)) {
            let stage = state.stages[run];
            if stage.run().is_listed_as_queued()
                || (stage.is_listed_as_keyed() && !self.has(Mistake::SlotsNotRead))
            {
                self.follow(state, run);
            }
        }
    }

    fn actions_of_share(&self, state: &State, at: usize, actions: &mut Vec<Action>) {
        let share = &state.shares[at];
        match &share.question {
            Some(question) if question.awaited == 0 => actions.push(Action::Settle(at)),
            Some(question) => {
                let asker = at;
                for at in (0..self.shares).filter(|it| question.awaited & (1 << it) != 0) {
                    actions.push(Action::Count { asker, at });
                    let may_lose = state.faults_left.lost_counts > 0;
                    actions.extend(may_lose.then_some(Action::LoseCount { asker, at }));
                }
            }
            None => {
                let may_claim = share.is_changed && !share.has_unread_runs;
                let may_look = self.has_look() && !share.is_changed && share.line.has_waiting();
                actions.extend(may_claim.then_some(Action::Claim(at)));
                actions.extend(may_look.then_some(Action::Look(at)));
                actions.extend((!share.admitted.is_empty()).then_some(Action::TellAdmitted(at)));
            }
        }
        let has_lazy_records = state.runs_at(at).any(|it| state.stages[it].run().behind.is_some());
        actions.extend(has_lazy_records.then_some(Action::Flush(at)));
        actions.extend(share.has_unread_runs.then_some(Action::ReadRuns(at)));
        actions.extend((state.faults_left.crashes > 0).then_some(Action::Crash(at)));
    }
}

impl Model for KeyLimits {
    type State = State;
    type Action = Action;

    fn init(&self) -> Vec<State> {
        vec![State {
            stages: Vec::new(),
            holders: self.starts.iter().map(|(_, share)| *share).collect(),
            shares: (0..self.shares).map(|_| Rc::default()).collect(),
            faults_left: self.faults,
        }]
    }

    fn actions(&self, state: &State) -> Vec<Action> {
        let mut actions = Vec::new();
        actions.extend((state.stages.len() < self.starts.len()).then_some(Action::Start));
        for (run, stage) in state.stages.iter().enumerate() {
            let may_cancel = state.faults_left.cancellations > 0 && stage.is_queued();
            actions.extend((!stage.run().pending.is_empty()).then_some(Action::Work { run }));
            actions.extend(may_cancel.then_some(Action::Cancel { run }));
            if state.faults_left.moves > 0 && !stage.run().known().finished {
                let others = (0..self.shares).filter(|to| *to != state.holders[run]);
                actions.extend(others.map(|to| Action::Move { run, to }));
            }
        }
        (0..self.shares).for_each(|at| self.actions_of_share(state, at, &mut actions));
        actions
    }

    fn next(&self, before: &State, action: &Action) -> State {
        let mut state = before.clone();
        match *action {
            Action::Start => {
                state.stages.push(Stage::default());
                self.follow(&mut state, before.stages.len());
            }
            Action::Work { run } => self.apply(&mut state, run, Event::Work),
            Action::Cancel { run } => {
                state.faults_left.cancellations -= 1;
                self.apply(&mut state, run, Event::Cancel);
            }
            Action::Move { run, to } => {
                state.faults_left.moves -= 1;
                self.move_run(&mut state, run, to);
            }
            Action::Claim(share) => self.claim(&mut state, share),
            Action::Count { asker, at } => self.count(&mut state, asker, at),
            Action::LoseCount { asker, at } => {
                state.faults_left.lost_counts -= 1;
                self.fail_count(&mut state, asker, at);
            }
            Action::Settle(share) => self.settle(&mut state, share),
            Action::TellAdmitted(share) => self.tell_admitted(&mut state, share),
            Action::Look(share) => state.share_mut(share).is_changed = true,
            Action::Flush(share) => state.apply_to_log(share, Event::Flush),
            Action::Crash(share) => {
                state.faults_left.crashes -= 1;
                state.apply_to_log(share, Event::Restart);
                state.shares[share] = Share { has_unread_runs: true, ..Share::default() }.into();
            }
            Action::ReadRuns(share) => self.read_runs(&mut state, share),
        }
        state
    }

    /// Shares do not wait for each other, so a run may pass those for which slots are left.
    fn check(&self, before: &State, _: &Action, after: &State) -> Result<(), Violation> {
        let may_pass = if self.is_spread() { self.limit - 1 } else { 0 };
        for (run, (old, new)) in before.stages.iter().zip(&after.stages).enumerate() {
            let is_passed = |it: &usize| {
                self.starts[*it].0 < self.starts[run].0 && after.stages[*it].is_queued()
            };
            if old.is_queued() && new.may_work() && (0..run).filter(is_passed).count() > may_pass {
                return Err(Violation::new(IN_ORDER, format!("run {run}")));
            }
        }
        Ok(())
    }

    fn check_state(&self, state: &State) -> Result<(), Violation> {
        match state.stages.iter().filter(|stage| stage.may_work()).count() {
            count if count > self.limit => {
                Err(Violation::new(WITHIN_LIMIT, format!("{count} runs")))
            }
            _ => Ok(()),
        }
    }

    fn is_settled(&self, state: &State) -> bool {
        state.stages.len() == self.starts.len()
            && state.stages.iter().all(|stage| stage.run().stored().finished)
            && state.shares.iter().all(|share| share.line.is_empty())
    }

    fn is_fault(&self, action: &Action) -> bool {
        use Action::{Cancel, Crash, LoseCount, Move};
        matches!(action, Cancel { .. } | Move { .. } | LoseCount { .. } | Crash(_))
    }
}
