//! The schedule of a violation as text, which can be replayed.

use std::{fmt, rc::Rc};

use crate::{
    explore::Violation,
    mutants::{self, Mutant},
    walk,
    world::{Action, Person, Place, Setup, Step, World},
};

/// A violation and its schedule. The text describes the world completely, so it can be replayed
/// even if a later version draws something else from a seed.
#[derive(Clone, Copy, Debug)]
pub struct Trace<'a> {
    /// What the world is made of.
    pub setup: &'a Setup,
    /// What does not hold in it.
    pub violation: &'a Violation,
    /// The steps that lead there.
    pub actions: &'a [Action],
}

/// The beginning of the line with the world, and of the lines with steps.
const WORLD: &str = "world ";
const STEP: &str = "> ";

impl fmt::Display for Trace<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.violation)?;
        for (number, spec) in self.setup.transactions.iter().enumerate() {
            writeln!(f, "t{number}: {spec}")?;
        }
        writeln!(f, "{WORLD}{}", self.setup.to_json())?;
        self.actions.iter().try_for_each(|action| writeln!(f, "{STEP}{action}"))
    }
}

/// Why a trace cannot be replayed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BadTrace {
    /// It has no line with the world.
    NoWorld,
    /// There can be no such world.
    BadWorld(String),
    /// The step in this line is not possible.
    Impossible(String),
}

impl fmt::Display for BadTrace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoWorld => f.write_str("it has no line `world ...`"),
            Self::BadWorld(why) => write!(f, "there can be no such world: {why}"),
            Self::Impossible(line) => write!(f, "this cannot happen there: {line}"),
        }
    }
}

/// Replays the text of a [`Trace`], and then lets its world finish without faults. Returns the
/// first violation, and the number of steps until then.
///
/// # Errors
/// It is no trace, or one of another version.
pub fn replay(
    trace: &str,
    mutant: Option<&'static Mutant>,
) -> Result<(usize, Option<Violation>), BadTrace> {
    mutants::choose(mutant);
    let json = trace.lines().find_map(|line| line.strip_prefix(WORLD)).ok_or(BadTrace::NoWorld)?;
    let setup = Setup::of_json(json).map_err(BadTrace::BadWorld)?;
    let setup = Rc::new(Setup { mutant, ..setup });
    let mut world = World::new(Rc::clone(&setup));
    let mut actions = Vec::new();
    for line in trace.lines().filter_map(|line| line.strip_prefix(STEP)) {
        let action = read(&world, line).ok_or_else(|| BadTrace::Impossible(line.into()))?;
        world.act(&action);
        actions.push(action);
    }
    Ok(match walk::replay(&setup, &actions) {
        Some((violation, done)) => (done.len(), Some(violation)),
        None => (actions.len(), None),
    })
}

/// The possible action that is written like this line.
fn read(world: &World, line: &str) -> Option<Action> {
    let mut steps = Vec::new();
    let mut others = vec![Action::Heal];
    for node in &world.nodes {
        let place = node.place;
        others.extend([Action::Crash(place), Action::CutOff(place)]);
        steps.extend([Step::Flush(place), Step::Restart(place)]);
        steps.extend(node.timers.keys().map(|timer| Step::Fire(place, timer.clone())));
        if let Place::Coordinator(number) = place {
            steps.push(Step::Search(number));
        }
    }
    for packet in &world.network {
        let casts = world.casts(packet).iter();
        steps.extend(casts.map(|cast| Step::Deliver(Rc::clone(packet), *cast)));
        others.extend([Action::Lose, Action::Drop, Action::Duplicate].map(|of| of(packet.clone())));
    }
    for branch in world.branches() {
        steps.extend([Step::GiveUp(branch), Step::Silence(branch)]);
        let of = [Action::SessionDies, Action::Revive, Action::Break, Action::Collide];
        others.extend(of.map(|of| of(branch)));
        for committed in [true, false] {
            others.push(Action::Meddle(branch, committed));
            steps.push(Step::Ask(branch.transaction(), Person::Resolves(branch, committed)));
        }
    }
    for transaction in 0..world.setup.transactions.len() {
        let said = [Person::Begins, Person::CommitsLocally, Person::Commits, Person::Aborts];
        steps.extend(said.map(|person| Step::Ask(transaction, person)));
    }
    for step in steps {
        let torn = world.setup.deaths().into_iter().map(|death| Action::Torn(step.clone(), death));
        others.extend(torn.chain([Action::Delayed(step.clone()), Action::Step(step.clone())]));
    }
    others.into_iter().find(|action| action.to_string() == line && world.can(action))
}
