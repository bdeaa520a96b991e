//! Writers, an outbox table, the node that drains it, and the node's log.

use std::{collections::BTreeSet, rc::Rc};

use handfast_sim::explore::{Model, Violation};

use super::{
    database::{Database, Writer},
    drain::Drain,
    mistake::Mistake,
};

pub const ONCE: &str = "no row takes effect twice";
pub const ONLY_COMMITTED: &str = "only committed rows take effect";
pub const STORED_FIRST: &str = "no row is deleted before it is stored";
pub const IN_ORDER: &str = "the rows of a lane take effect in order";
pub const ABOVE_FLOOR: &str = "the floor passes no row";

#[derive(Clone, Copy)]
pub struct Outbox {
    /// The lanes of each writer's row, in the order of the insertions.
    pub lanes: &'static [&'static [char]],
    pub page_rows: usize,
    pub faults: Faults,
    pub mistake: Option<Mistake>,
}

/// How many of each there may be.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Faults {
    pub crashes: u8,
    /// The node is full, or its response is lost.
    pub failed_stores: u8,
    /// These end the node's connection.
    pub database_restores: u8,
    /// The node's connection outlasts these.
    pub table_restores: u8,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub struct State {
    database: Database,
    backup: Option<Rc<Database>>,
    drain: Drain,
    is_connected: bool,
    /// The gids in the node's log.
    gids: BTreeSet<i64>,
    /// How often the row of each writer has taken effect.
    effects: Vec<u8>,
    /// For each writer, a bit for each one of its lanes that had committed before its insertion.
    predecessors: Vec<u16>,
    faults_left: Faults,
}

#[derive(Clone, Copy, Debug)]
pub enum Action {
    Insert,
    Commit(usize),
    RollBack(usize),
    ListWriters,
    Read,
    /// These three name a position in the page.
    Store(usize),
    StoreWithoutResponse(usize),
    Refuse(usize),
    EndPage,
    Survey,
    Reconnect,
    Crash,
    BackUp,
    RestoreDatabase,
    RestoreTable,
}

impl Outbox {
    pub fn has(&self, mistake: Mistake) -> bool {
        self.mistake == Some(mistake)
    }

    /// Only a restore of the table may need the survey. Other worlds lack it, so it hides nothing.
    fn has_survey(&self) -> bool {
        self.faults.table_restores > 0 && !self.has(Mistake::NoSurvey)
    }

    /// New rows can then be on both sides of the floor, until the next survey.
    fn is_table_restored(&self, state: &State) -> bool {
        state.faults_left.table_restores < self.faults.table_restores
    }

    fn insert(&self, state: &mut State) {
        let writers = &state.database.writers;
        let lanes = self.lanes[writers.len()];
        let precedes = |id: &usize| {
            writers[*id] == Writer::Committed && self.lanes[*id].iter().any(|it| lanes.contains(it))
        };
        state.predecessors.push((0..writers.len()).filter(precedes).map(|id| 1 << id).sum());
        state.effects.push(0);
        state.database.insert();
    }

    fn store(&self, state: &mut State, at: usize, has_response: bool) {
        let entry = &mut state.drain.page.as_mut().unwrap()[at];
        entry.is_stored = Some(has_response);
        let gid = match self.mistake {
            Some(Mistake::NumberAsIdentity) => entry.row.number,
            Some(Mistake::NoIdentity) => state.gids.len().try_into().unwrap(),
            _ => entry.row.id.try_into().unwrap(),
        };
        if state.gids.insert(gid) {
            state.effects[entry.row.id] += 1;
        }
    }

    fn actions_of_node(&self, state: &State, actions: &mut Vec<Action>) {
        let drain = &state.drain;
        let to_store = drain.rows_to_store(self);
        for &at in &to_store {
            actions.push(Action::Store(at));
            if state.faults_left.failed_stores > 0 {
                actions.extend([Action::Refuse(at), Action::StoreWithoutResponse(at)]);
            }
        }
        if !to_store.is_empty() {
            return;
        }
        if !state.is_connected {
            actions.push(Action::Reconnect);
        } else if drain.page.is_some() {
            actions.push(Action::EndPage);
        } else {
            actions.push(Action::Read);
            if drain.settled.is_none() {
                actions.push(Action::ListWriters);
                actions.extend(self.has_survey().then_some(Action::Survey));
            }
        }
    }
}

impl Model for Outbox {
    type State = State;
    type Action = Action;

    fn init(&self) -> Vec<State> {
        vec![State {
            database: Database::default(),
            backup: None,
            drain: Drain::default(),
            is_connected: true,
            gids: BTreeSet::new(),
            effects: Vec::new(),
            predecessors: Vec::new(),
            faults_left: self.faults,
        }]
    }

    fn actions(&self, state: &State) -> Vec<Action> {
        let mut actions = Vec::new();
        actions.extend((state.database.writers.len() < self.lanes.len()).then_some(Action::Insert));
        for row in state.database.open_rows() {
            actions.extend([Action::Commit(row.id), Action::RollBack(row.id)]);
        }
        self.actions_of_node(state, &mut actions);
        let Faults { crashes, database_restores, table_restores, .. } = state.faults_left;
        actions.extend((crashes > 0).then_some(Action::Crash));
        if state.backup.is_some() {
            actions.extend((database_restores > 0).then_some(Action::RestoreDatabase));
            actions.extend((table_restores > 0).then_some(Action::RestoreTable));
        } else if database_restores + table_restores > 0 {
            actions.push(Action::BackUp);
        }
        actions
    }

    fn next(&self, before: &State, action: &Action) -> State {
        let mut state = before.clone();
        match *action {
            Action::Insert => self.insert(&mut state),
            Action::Commit(id) => state.database.commit(id),
            Action::RollBack(id) => state.database.writers[id] = Writer::RolledBack,
            Action::ListWriters => state.drain.list_writers(self, &state.database),
            Action::Read => state.drain.read(self, &mut state.database),
            Action::Store(at) => self.store(&mut state, at, true),
            Action::StoreWithoutResponse(at) => {
                state.faults_left.failed_stores -= 1;
                self.store(&mut state, at, false);
            }
            Action::Refuse(at) => {
                state.faults_left.failed_stores -= 1;
                state.drain.page.as_mut().unwrap()[at].is_stored = Some(false);
            }
            Action::EndPage => state.drain.end_page(self, &mut state.database),
            Action::Survey => state.drain.survey(&state.database),
            Action::Reconnect => {
                state.is_connected = true;
                state.drain.reconnect(self);
            }
            Action::Crash => {
                state.faults_left.crashes -= 1;
                state.is_connected = true;
                state.drain = Drain::default();
            }
            Action::BackUp => state.backup = Some(state.database.clone().into()),
            Action::RestoreDatabase => {
                state.faults_left.database_restores -= 1;
                state.is_connected = false;
                state.database.restore(&state.backup.take().unwrap());
            }
            Action::RestoreTable => {
                state.faults_left.table_restores -= 1;
                state.database.restore(&state.backup.take().unwrap());
            }
        }
        state
    }

    fn check_state(&self, state: &State) -> Result<(), Violation> {
        let State { database, effects, .. } = state;
        let is_due = |id: usize| database.writers[id] == Writer::Committed && effects[id] == 0;
        let is_floor_exact = state.is_connected && !self.is_table_restored(state);
        for (id, writer) in database.writers.iter().enumerate() {
            let mut rows = database.rows.iter().copied().chain(database.open_rows());
            let row = rows.find(|row| row.id == id);
            let has_effect = effects[id] > 0;
            let has_passed =
                (0..id).any(|it| state.predecessors[id] & (1 << it) != 0 && is_due(it));
            let is_below_floor = row.is_some_and(|row| row.number <= state.drain.floor.floor);
            let violations = [
                (ONCE, effects[id] > 1),
                (ONLY_COMMITTED, has_effect && !matches!(writer, Writer::Committed | Writer::Lost)),
                (STORED_FIRST, is_due(id) && row.is_none()),
                (IN_ORDER, has_effect && has_passed && !self.is_table_restored(state)),
                (ABOVE_FLOOR, is_below_floor && is_floor_exact),
            ];
            if let Some((invariant, _)) = violations.iter().find(|(_, is_violated)| *is_violated) {
                return Err(Violation::new(invariant, format!("the row of writer {id}")));
            }
        }
        Ok(())
    }

    /// With [`STORED_FIRST`], an empty table means that every committed row has taken effect.
    fn is_settled(&self, state: &State) -> bool {
        state.database.writers.len() == self.lanes.len()
            && state.database.open_rows().next().is_none()
            && state.database.rows.is_empty()
            && state.drain.page.is_none()
            && state.drain.floor.floor == state.drain.floor.highest_seen
    }

    fn is_fault(&self, action: &Action) -> bool {
        use Action::*;
        matches!(
            action,
            RollBack(_)
                | StoreWithoutResponse(_)
                | Refuse(_)
                | Crash
                | BackUp
                | RestoreDatabase
                | RestoreTable
        )
    }
}
