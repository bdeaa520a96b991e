//! The exhaustive check of a small world: every schedule.
//!
//! A state is a short row of numbers. Each stands for the state of one node or database, one
//! message, the callers' knowledge, or the faults that are left (SPIN's collapse compression,
//! Holzmann 1997). Equal parts have equal numbers, so rows are equal if and only if worlds are.
//! What does not decide the future is left out, see `world::key`.

mod fold;

use std::{cell::RefCell, ops::ControlFlow, rc::Rc};

use foldhash::fast::FixedState;
use indexmap::IndexSet;

use self::fold::Fold;
use crate::{
    coverage::Coverage,
    explore::{self, Explored, Model, Options, Progress, Violation},
    invariants, mutants,
    published::{Rms, TCommit},
    refinement,
    walk::calm,
    world::{Action, Budget, Database, Facts, Memo, Place, Setup, World},
};

/// A world's state.
type Row = Rc<[u32]>;
type Numbers<T> = IndexSet<T, FixedState>;

/// The result of a check.
#[derive(Clone, Debug)]
pub struct Report {
    /// How far it came, and what it found.
    pub explored: Explored<Action>,
    /// The situations that it reached.
    pub coverage: Coverage,
    /// How many states there are if symmetric ones are counted one by one.
    pub unfolded: usize,
}

/// Checks every schedule of a world. `watch` is told the progress, and can end the check.
pub fn run(
    setup: Setup,
    options: Options,
    watch: impl FnMut(&Progress) -> ControlFlow<()>,
) -> Report {
    Worlds::new(setup, None).run(options, watch)
}

/// The same, and checks that the branches do nothing that transaction commit does not allow. The
/// world must have one transaction of one run, because each run is a transaction commit of its own.
pub fn run_refining(
    setup: Setup,
    options: Options,
    watch: impl FnMut(&Progress) -> ControlFlow<()>,
) -> Report {
    let specification = TCommit { rms: setup.transactions[0].branches.len() };
    Worlds::new(setup, Some(specification)).run(options, watch)
}

/// All states of a world, as a model.
struct Worlds {
    setup: Rc<Setup>,
    specification: Option<TCommit>,
    tables: RefCell<Tables>,
}

#[derive(Default)]
struct Tables {
    memo: Rc<RefCell<Memo>>,
    databases: Numbers<Rc<Database>>,
    facts: Numbers<Rc<Vec<Facts>>>,
    faults: Numbers<(Budget, Option<Place>)>,
    fold: Option<Fold>,
    /// The last state whose steps were taken, and the last one after a step. Both are used several
    /// times in a row.
    before: Option<(Row, World)>,
    after: Option<(Row, World)>,
    /// Where a row is put together.
    buffer: Vec<u32>,
    coverage: Coverage,
}

impl Worlds {
    fn new(setup: Setup, specification: Option<TCommit>) -> Self {
        mutants::choose(setup.mutant);
        let tables = Tables { fold: Fold::new(&setup), ..Tables::default() };
        Self { setup: Rc::new(setup), specification, tables: RefCell::new(tables) }
    }

    fn run(&self, options: Options, watch: impl FnMut(&Progress) -> ControlFlow<()>) -> Report {
        let explored = explore::explore(self, options, watch);
        let tables = self.tables.borrow();
        let unfolded = tables.fold.as_ref().map(Fold::unfolded);
        let unfolded = unfolded.unwrap_or(explored.progress.distinct);
        Report { explored, coverage: tables.coverage, unfolded }
    }
}

impl Model for Worlds {
    type State = Row;
    type Action = Action;

    fn init(&self) -> Vec<Row> {
        let world = World::new(Rc::clone(&self.setup));
        assert!(refinement::view(&world) == Rms::default(), "it begins as its specification does");
        vec![self.tables.borrow_mut().compress(&world)]
    }

    fn actions(&self, row: &Row) -> Vec<Action> {
        self.tables.borrow_mut().before(&self.setup, row).actions()
    }

    fn next(&self, row: &Row, action: &Action) -> Row {
        let mut tables = self.tables.borrow_mut();
        let spare = tables.after.take();
        let before = tables.before(&self.setup, row);
        let mut world = spare.map_or_else(|| before.clone(), |(_, world)| world);
        world.copy_from(before);
        world.act(action);
        let after = tables.compress(&world);
        tables.coverage.extend(world.coverage);
        tables.after = Some((after.clone(), world));
        after
    }

    fn canonical(&self, row: Row) -> Row {
        let Tables { fold, memo, databases, .. } = &mut *self.tables.borrow_mut();
        match fold {
            Some(fold) => fold.canonical(&self.setup, &memo.borrow(), databases, row),
            None => row,
        }
    }

    fn check(&self, before: &Row, action: &Action, after: &Row) -> Result<(), Violation> {
        let Some(specification) = &self.specification else { return Ok(()) };
        let mut tables = self.tables.borrow_mut();
        let before = refinement::view(tables.before(&self.setup, before));
        let after = refinement::view(tables.after(&self.setup, after));
        explore::refines(specification, action, &before, &after)
    }

    fn check_state(&self, row: &Row) -> Result<(), Violation> {
        let mut tables = self.tables.borrow_mut();
        let memo = Rc::clone(&tables.memo);
        let memo = memo.borrow();
        let mut violations = parts(&self.setup, row)[0].iter().filter_map(|at| memo.node(*at).1);
        if let Some(violation) = violations.next() {
            return Err(violation.clone());
        }
        let world = tables.after(&self.setup, row);
        let (reached, checked) = (world.reached(), invariants::check_world(world));
        tables.coverage.extend(reached);
        checked
    }

    fn is_settled(&self, row: &Row) -> bool {
        let tables = self.tables.borrow();
        invariants::left(&tables.expand(&self.setup, row)).is_none()
    }

    /// The number of attempts to lead is limited in the check, but not afterwards.
    fn settles_beyond(&self, row: &Row) -> Result<(), Violation> {
        let mut world = self.tables.borrow().expand(&self.setup, row);
        calm::settle(&mut world).map(|_| ())
    }

    fn is_fault(&self, action: &Action) -> bool {
        action.is_fault()
    }
}

/// The numbers of the nodes, databases and messages in a row. Two others stand before them.
fn parts<'a>(setup: &Setup, row: &'a [u32]) -> [&'a [u32]; 3] {
    let nodes = usize::from(setup.coordinators) + usize::from(setup.shards);
    let (nodes, rest) = row[2..].split_at(nodes);
    let (databases, packets) = rest.split_at(setup.databases.into());
    [nodes, databases, packets]
}

impl Tables {
    /// The row of a world. A step leaves most parts as they were, and these keep their numbers.
    fn compress(&mut self, world: &World) -> Row {
        let (mut memo, row) = (self.memo.borrow_mut(), &mut self.buffer);
        let before = self.before.as_ref();
        row.clear();
        row.push(match before {
            Some((known, before)) if Rc::ptr_eq(&before.facts, &world.facts) => known[0],
            _ => self.facts.insert_full(Rc::clone(&world.facts)).0 as u32,
        });
        let faults = (world.left, world.cut_off);
        row.push(match before {
            Some((known, before)) if (before.left, before.cut_off) == faults => known[1],
            _ => self.faults.insert_full(faults).0 as u32,
        });
        for (at, node) in world.nodes.iter().enumerate() {
            row.push(match before {
                Some((known, before)) if Rc::ptr_eq(&before.nodes[at], node) => known[row.len()],
                _ => memo.number(&world.setup, node),
            });
        }
        for (at, database) in world.databases.iter().enumerate() {
            row.push(match before {
                Some((known, before)) if Rc::ptr_eq(&before.databases[at], database) => {
                    known[row.len()]
                }
                _ => self.databases.insert_full(Rc::clone(database)).0 as u32,
            });
        }
        let fixed = row.len();
        row.extend(world.network.iter().map(|packet| memo.packet(packet)));
        // The order in which messages were sent does not matter.
        row[fixed..].sort_unstable();
        row[..].into()
    }

    /// The world of a row whose steps are taken.
    fn before(&mut self, setup: &Rc<Setup>, row: &Row) -> &World {
        if !self.before.as_ref().is_some_and(|(known, _)| Rc::ptr_eq(known, row)) {
            self.before = Some((Rc::clone(row), self.expand(setup, row)));
        }
        &self.before.as_ref().expect("it is set now").1
    }

    /// The world of a row that a step has led to.
    fn after(&mut self, setup: &Rc<Setup>, row: &Row) -> &mut World {
        let known = self.after.take().filter(|(known, _)| known == row);
        let after = known.unwrap_or_else(|| (row.clone(), self.expand(setup, row)));
        &mut self.after.insert(after).1
    }

    /// The world of a row.
    fn expand(&self, setup: &Rc<Setup>, row: &Row) -> World {
        let memo = self.memo.borrow();
        let [nodes, databases, packets] = parts(setup, row);
        World::of_parts(
            Rc::clone(setup),
            nodes.iter().map(|at| Rc::clone(memo.node(*at).0)).collect(),
            databases.iter().map(|at| Rc::clone(&self.databases[*at as usize])).collect(),
            packets.iter().map(|at| Rc::clone(memo.packet_at(*at))).collect(),
            self.faults[row[1] as usize],
            Rc::clone(&self.facts[row[0] as usize]),
            Some(Rc::clone(&self.memo)),
        )
    }
}
