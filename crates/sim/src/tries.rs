//! The tries of one business key: callers of the retry helper, a node with the production
//! [rule](judge), and a service whose undo removes the key's charge, whichever try has made it.
//!
//! The log forgets any try that is undone, in any order. It never forgets a commit, because the key
//! is free after that. A try is reduced to its [`TryState`]: [`crate::world`] checks the rest.

use handfast_core::tries::{TryState, TryVerdict, judge};

use crate::explore::{Model, Violation};

/// The name of an invariant.
pub const ONCE: &str = "a key commits at most once";
/// The name of an invariant.
pub const CHARGED: &str = "a committed key has its charge";

/// A deliberate fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mistake {
    /// A try begins as soon as the abort of the one before it is decided.
    UndosAreNotAwaited,
    /// A stuck undo counts as done.
    StuckCountsAsUndone,
    /// An undo counts as done before that is stored.
    UndoInMemoryCounts,
    /// A try does not look for later ones.
    LaterTriesAreIgnored,
    /// A try looks at the others only before its begin is stored.
    NoLookAfterBegin,
    /// Of the earlier tries, only the one before counts.
    OnlyPreviousTryCounts,
    /// A forgotten try is refused, instead of aborted again.
    ForgottenTryIsRefused,
    /// After a restore, only the marks of the requested gid count.
    OnlyOwnMarksCount,
    /// After a restore, a held try continues although another one has committed.
    HeldTryContinues,
}

/// A world, and the faults that it may have.
#[derive(Clone, Copy, Debug)]
pub struct Tries {
    /// How many callers there are. Each calls the helper any number of times.
    pub callers: usize,
    /// How many tries a key has.
    pub tries: usize,
    /// Whether tries leave the retention period.
    pub forgets: bool,
    /// Whether one backup is taken, and restored once.
    pub restores: bool,
    /// The deliberate fault, if any.
    pub mistake: Option<Mistake>,
}

/// A try in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct StoredTry {
    state: TryState,
    has_step: bool,
    /// It was unfinished at the restored backup, and waits for an operator.
    is_held: bool,
}

/// How far a caller is with its current try.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Stage {
    /// It is about to send the begin.
    Asks,
    /// The node has looked at the other tries and the marks.
    Checked { is_superseded: bool },
    /// The begin is stored, and the node has not responded.
    Begun,
    /// The block runs.
    Works,
}

/// Whether the log has been backed up or restored.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Backup {
    NotTaken,
    Taken(Vec<Option<StoredTry>>),
    /// With the try whose mark is from before the restore.
    Restored(Option<usize>),
}

/// Tries are counted from 0 here.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    log: Vec<Option<StoredTry>>,
    /// For each try: whether its undo has ended, which only the node's memory knows yet.
    undone_in_memory: Vec<bool>,
    callers: Vec<(usize, Stage)>,
    backup: Backup,
    is_charged: bool,
    /// The tries that have committed in the database.
    marks: Vec<usize>,
}

/// One thing that can happen, to the caller or the try with this index.
#[derive(Clone, Copy, Debug)]
pub enum Action {
    /// The caller's request, or its block, takes its next step.
    Advance(usize),
    /// The caller gives up, and calls the helper again.
    CallAgain(usize),
    /// A conflict or the deadline aborts the try.
    Abort(usize),
    /// The service carries out the try's undo.
    Undo(usize),
    /// The end of the undo is stored.
    StoreUndo(usize),
    /// The undo has failed too often.
    GetStuck(usize),
    /// An operator lets a stuck or held try continue, or resolves it if the node refuses that.
    Operate(usize),
    /// The try leaves the retention period.
    Forget(usize),
    /// The node loses its memory and its requests.
    Crash,
    /// The log is copied.
    TakeBackup,
    /// The log is replaced by the copy.
    Restore,
}

impl Tries {
    fn has(&self, mistake: Mistake) -> bool {
        self.mistake == Some(mistake)
    }

    fn verdict(&self, state: &State, own: usize) -> TryVerdict {
        let seen = |(at, stored): (usize, &Option<StoredTry>)| {
            let is_hidden = at > own && self.has(Mistake::LaterTriesAreIgnored)
                || at + 1 < own && self.has(Mistake::OnlyPreviousTryCounts);
            let stored = stored.filter(|_| !is_hidden)?.state;
            let counts_as_undone = match stored {
                TryState::Undoing => {
                    self.has(Mistake::UndosAreNotAwaited)
                        || self.has(Mistake::UndoInMemoryCounts) && state.undone_in_memory[at]
                }
                TryState::Stuck => self.has(Mistake::StuckCountsAsUndone),
                _ => false,
            };
            Some((at + 1, if counts_as_undone { TryState::Undone } else { stored }))
        };
        judge(own + 1, &state.log.iter().enumerate().filter_map(seen).collect::<Vec<_>>())
    }

    /// The node's checks before it stores a new try. `None` if they refuse it.
    fn check_new(&self, state: &State, at: usize) -> Option<Stage> {
        let looks = at > 0 || self.has(Mistake::NoLookAfterBegin);
        let verdict = self.verdict(state, at);
        let is_superseded = matches!(verdict, TryVerdict::Superseded(_));
        let is_marked = matches!(state.backup, Backup::Restored(Some(mark))
            if mark == at || !self.has(Mistake::OnlyOwnMarksCount));
        let is_refused = is_marked
            || looks && matches!(verdict, TryVerdict::Blocked(..))
            || is_superseded && self.has(Mistake::ForgottenTryIsRefused);
        (!is_refused).then_some(Stage::Checked { is_superseded: looks && is_superseded })
    }

    fn advance(&self, state: &mut State, caller: usize) {
        let (at, stage) = state.callers[caller];
        let begun = StoredTry { state: TryState::Undecided, has_step: false, is_held: false };
        state.callers[caller] = match (stage, state.log[at]) {
            (Stage::Asks, None) => (at, self.check_new(state, at).unwrap_or(Stage::Asks)),
            (Stage::Asks, Some(stored)) => {
                let is_aborted = !matches!(stored.state, TryState::Undecided | TryState::Committed);
                let goes_on = is_aborted && !stored.is_held && at + 1 < self.tries;
                (at + usize::from(goes_on), Stage::Asks)
            }
            (Stage::Checked { .. }, Some(_)) | (Stage::Works, None) => (at, Stage::Asks),
            (Stage::Checked { is_superseded }, None) => {
                state.log[at] = Some(begun);
                if is_superseded {
                    return state.abort(at, caller);
                }
                (at, Stage::Begun)
            }
            (Stage::Begun, _) => {
                let runs = self.verdict(state, at) == TryVerdict::Run;
                if !runs && !self.has(Mistake::NoLookAfterBegin) {
                    return state.abort(at, caller);
                }
                (at, Stage::Works)
            }
            (Stage::Works, Some(stored)) if !stored.has_step => {
                (state.log[at], state.is_charged) =
                    (Some(StoredTry { has_step: true, ..begun }), true);
                (at, Stage::Works)
            }
            (Stage::Works, Some(_)) => {
                state.log[at] = Some(StoredTry { state: TryState::Committed, ..begun });
                state.marks.push(at);
                (0, Stage::Asks)
            }
        };
    }

    fn operate(&self, state: &mut State, at: usize) {
        let Some(stored) = &mut state.log[at] else { return };
        let is_followed = !state.marks.is_empty();
        stored.state = match stored.state {
            _ if state.marks.contains(&at) => TryState::Committed,
            _ if stored.is_held && is_followed && !self.has(Mistake::HeldTryContinues) => {
                TryState::Undone
            }
            TryState::Stuck => TryState::Undoing,
            other => other,
        };
        stored.is_held = false;
    }
}

impl State {
    /// Aborts the try that a caller has begun, and tells the caller.
    fn abort(&mut self, at: usize, caller: usize) {
        self.callers[caller] = (at, Stage::Asks);
        self.decide_abort(at);
    }

    fn decide_abort(&mut self, at: usize) {
        let has_step = self.log[at].is_some_and(|stored| stored.has_step);
        self.set(at, if has_step { TryState::Undoing } else { TryState::Undone });
        // The try takes no further request of its owner.
        for (own, stage) in &mut self.callers {
            if *own == at && matches!(stage, Stage::Begun | Stage::Works) {
                *stage = Stage::Asks;
            }
        }
    }

    fn set(&mut self, at: usize, state: TryState) {
        self.log[at] = Some(StoredTry { state, has_step: false, is_held: false });
        self.undone_in_memory[at] = false;
    }

    /// The callers repeat their requests. A repeated begin is checked again after it is stored.
    fn crash(&mut self) {
        self.undone_in_memory.fill(false);
        for (_, stage) in &mut self.callers {
            if matches!(stage, Stage::Checked { .. }) {
                *stage = Stage::Asks;
            }
        }
    }

    fn restore(&mut self) {
        let restored = Backup::Restored(self.marks.first().copied());
        if let Backup::Taken(log) = std::mem::replace(&mut self.backup, restored) {
            self.log = log;
        }
        for stored in self.log.iter_mut().flatten() {
            stored.is_held = !matches!(stored.state, TryState::Committed | TryState::Undone);
        }
        self.undone_in_memory.fill(false);
        self.callers.iter_mut().for_each(|(_, stage)| *stage = Stage::Asks);
    }
}

impl Model for Tries {
    type State = State;
    type Action = Action;

    fn init(&self) -> Vec<State> {
        vec![State {
            log: vec![None; self.tries],
            undone_in_memory: vec![false; self.tries],
            callers: vec![(0, Stage::Asks); self.callers],
            backup: Backup::NotTaken,
            is_charged: false,
            marks: Vec::new(),
        }]
    }

    fn actions(&self, state: &State) -> Vec<Action> {
        let mut actions = vec![Action::Crash];
        actions
            .extend((0..self.callers).flat_map(|it| [Action::Advance(it), Action::CallAgain(it)]));
        for (at, stored) in state.log.iter().enumerate() {
            let Some(stored) = stored else { continue };
            match stored.state {
                _ if stored.is_held => actions.push(Action::Operate(at)),
                TryState::Undecided => actions.push(Action::Abort(at)),
                TryState::Undoing if state.undone_in_memory[at] => {
                    actions.push(Action::StoreUndo(at));
                }
                TryState::Undoing => actions.extend([Action::Undo(at), Action::GetStuck(at)]),
                TryState::Stuck => actions.push(Action::Operate(at)),
                TryState::Undone if self.forgets => actions.push(Action::Forget(at)),
                TryState::Undone | TryState::Committed => {}
            }
        }
        match state.backup {
            Backup::NotTaken if self.restores => actions.push(Action::TakeBackup),
            Backup::Taken(_) => actions.push(Action::Restore),
            Backup::NotTaken | Backup::Restored(_) => {}
        }
        actions
    }

    fn next(&self, state: &State, action: &Action) -> State {
        let mut state = state.clone();
        match *action {
            Action::Advance(caller) => self.advance(&mut state, caller),
            Action::CallAgain(caller) => state.callers[caller] = (0, Stage::Asks),
            Action::Abort(at) => state.decide_abort(at),
            Action::Undo(at) => (state.is_charged, state.undone_in_memory[at]) = (false, true),
            Action::StoreUndo(at) => state.set(at, TryState::Undone),
            Action::GetStuck(at) => state.set(at, TryState::Stuck),
            Action::Operate(at) => self.operate(&mut state, at),
            Action::Forget(at) => state.log[at] = None,
            Action::Crash => state.crash(),
            Action::TakeBackup => state.backup = Backup::Taken(state.log.clone()),
            Action::Restore => state.restore(),
        }
        state
    }

    fn canonical(&self, mut state: State) -> State {
        state.callers.sort_unstable();
        state
    }

    fn check_state(&self, state: &State) -> Result<(), Violation> {
        match state.marks.len() {
            2.. => Err(Violation::new(ONCE, format!("the tries {:?} have committed", state.marks))),
            1 if !state.is_charged => Err(Violation::new(CHARGED, "an undo has removed it")),
            _ => Ok(()),
        }
    }

    /// The key has committed, or a caller has come to its last try, and that is undone.
    fn is_settled(&self, state: &State) -> bool {
        let last = self.tries - 1;
        let is_used_up = state.log[last].is_some_and(|stored| stored.state == TryState::Undone);
        !state.marks.is_empty() || is_used_up && state.callers.iter().any(|(at, _)| *at == last)
    }

    fn is_fault(&self, action: &Action) -> bool {
        use Action::{Crash, Forget, GetStuck, Restore, TakeBackup};
        matches!(action, GetStuck(_) | Forget(_) | Crash | TakeBackup | Restore)
    }
}
