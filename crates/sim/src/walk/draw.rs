//! What is drawn from the seed: the world, the frequency of faults, and each step.

use std::rc::Rc;

use handfast_core::{plan::Kind, protocol::Algorithm, transaction::AckWhen};

use super::Options;
use crate::{
    random::Random,
    world::{
        Action, BranchSpec, Budget, Cast, Death, Packet, Patience, Place, Setup, State, Step,
        TransactionSpec, World,
    },
};

/// What the commit protocols of a world can rely on.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trust {
    Nothing,
    /// Messages have a longest delay and are not lost, as three-phase commit requires.
    Delays,
    /// A majority of the acceptors lives, as Paxos commit requires. Nodes that die stay dead.
    Majority,
}

/// A step is looked for at this many random places before all steps are listed.
const SUBJECTS_ASKED: usize = 6;

pub(super) fn setup(random: &mut Random, options: Options) -> Setup {
    let trust = match random.below(8) {
        0 if options.nodes.is_none_or(|nodes| nodes > 2) => Trust::Majority,
        1 => Trust::Delays,
        _ => Trust::Nothing,
    };
    let (coordinators, shards) = draw_nodes(random, trust, options.nodes);
    let places = draw_places(random, trust, shards);
    let count = random.between(1, 5);
    let transactions: Vec<_> =
        (0..count).map(|_| draw_transaction(random, &places, coordinators.into(), trust)).collect();
    let casts = match random.below(4) {
        0 => vec![Cast::Yes, Cast::Yes, Cast::Yes, Cast::No, Cast::ReadOnly],
        1 => vec![Cast::Yes, Cast::Yes, Cast::ReadOnly],
        2 => vec![Cast::Yes, Cast::Yes, Cast::No],
        _ => vec![Cast::Yes],
    };
    let faults = transactions.iter().map(|spec| spec.acceptors.len() / 2).min();
    let mut setup = Setup::new(transactions);
    if options.nodes.is_some() {
        setup = setup.of_nodes(coordinators, shards);
    }
    setup.casts = casts;
    setup.loaded = random.between(0, 3) as i64 * 30;
    setup.fences = random.one_in(2);
    setup.budget = Budget::PLENTY;
    match trust {
        Trust::Nothing => {}
        Trust::Delays => {
            setup.patience = Patience::All;
            setup.budget = Budget { drops: 0, delays: 0, cuts: 0, ..Budget::PLENTY };
        }
        Trust::Majority => {
            setup.dead_for_good = true;
            setup.budget.crashes = faults.unwrap_or_default() as u16;
        }
    }
    setup.torn_max = Some(3);
    setup.prunes = false;
    setup.mutant = options.mutant;
    setup
}

/// The numbers of coordinators and of shards.
fn draw_nodes(random: &mut Random, trust: Trust, nodes: Option<u8>) -> (u8, u8) {
    let Some(nodes) = nodes else {
        let shards = match trust {
            // With 5 acceptors two may die.
            Trust::Majority => random.between(2, 5),
            _ if random.one_in(8) => random.between(4, 5),
            _ => random.between(0, 3),
        };
        return (random.between(1, 2) as u8, shards as u8);
    };
    let coordinators = if trust == Trust::Majority { 1 } else { random.between(1, 2) as u8 };
    let coordinators = coordinators.min(nodes);
    (coordinators, nodes - coordinators)
}

fn draw_places(random: &mut Random, trust: Trust, shards: u8) -> Vec<Place> {
    let databases = match trust {
        Trust::Majority => 0,
        _ if shards == 0 => random.between(1, 3) as u8,
        _ => random.between(0, 2) as u8,
    };
    (0..shards).map(Place::Shard).chain((0..databases).map(Place::Database)).collect()
}

fn draw_transaction(
    random: &mut Random,
    places: &[Place],
    coordinators: usize,
    trust: Trust,
) -> TransactionSpec {
    let count = if random.one_in(4) { 1 } else { random.between(2, 4) };
    let branches: Vec<_> = (0..count).map(|_| draw_branch(random, places)).collect();
    let one_phase = count == 1 && matches!(branches[0].at, Place::Database(_)) && random.one_in(2);
    let mut spec = TransactionSpec {
        coordinator: random.below(coordinators) as u8,
        branches,
        ack: if random.one_in(2) { AckWhen::Applied } else { AckWhen::Decided },
        hold: random.one_in(6),
        one_phase,
        begins: random.between(1, 4) as u8,
        aborts: random.below(3) as u8,
        ..TransactionSpec::over(&[])
    };
    if !one_phase && random.one_in(3) {
        plan_services(random, &mut spec);
        return spec;
    }
    if trust == Trust::Majority || random.one_in(2) {
        decide_together(random, places, trust, &mut spec);
    }
    spec
}

/// Turns some of the branches at databases into steps and deliveries. Those before the decision run
/// one after the other, or in parallel.
fn plan_services(random: &mut Random, spec: &mut TransactionSpec) {
    let is_ordered = random.one_in(2);
    let mut before = Vec::new();
    for (index, branch) in (0..).zip(&mut spec.branches) {
        if matches!(branch.at, Place::Database(_)) {
            branch.kind = *random.pick(&[Kind::Step, Kind::Step, Kind::Deliver, Kind::Prepare]);
        }
        if is_ordered && branch.kind != Kind::Deliver {
            branch.after.clone_from(&before);
            before.push(index);
        }
    }
    let delivers = |branch: &BranchSpec| branch.kind == Kind::Deliver;
    spec.asks = !spec.hold && spec.branches.iter().all(delivers);
    spec.deadline = !spec.asks && random.one_in(4);
    if spec.asks {
        // A caller that has committed does not abort.
        spec.aborts = 0;
    }
}

/// Chooses Paxos commit or three-phase commit, if all branches are at shards.
fn decide_together(
    random: &mut Random,
    places: &[Place],
    trust: Trust,
    spec: &mut TransactionSpec,
) {
    let is_shard = |place: &Place| matches!(place, Place::Shard(_));
    let shards: Vec<_> = places.iter().copied().filter(is_shard).collect();
    if shards.len() < 2 || !spec.branches.iter().all(|branch| is_shard(&branch.at)) {
        return;
    }
    spec.hold = false;
    if trust == Trust::Delays && !random.one_in(3) {
        spec.decide = Some(Algorithm::ThreePhase);
        return;
    }
    spec.decide = Some(Algorithm::Paxos);
    let acceptors = if shards.len() >= 4 && random.one_in(2) { 4 } else { 2 };
    // Without acceptors Paxos commit is two-phase commit, which waits for its coordinator.
    let is_plain = trust != Trust::Majority && random.one_in(4);
    spec.acceptors = if is_plain { Vec::new() } else { shards[..acceptors].to_vec() };
}

fn draw_branch(random: &mut Random, places: &[Place]) -> BranchSpec {
    let at = *random.pick(places);
    let keys = ["alice", "bob"];
    let adds = match at {
        Place::Shard(_) => {
            let by = *random.pick(&[-30, -30, 30, 30, 0]);
            vec![((*random.pick(&keys)).to_owned(), by)]
        }
        _ => Vec::new(),
    };
    BranchSpec { at, adds, kind: Kind::Prepare, after: Vec::new() }
}

/// How often each fault happens: once in so many steps, or never.
pub(super) struct Rates {
    /// Steps until there are no more faults.
    pub steps: usize,
    crash: Option<usize>,
    torn: Option<usize>,
    drop: Option<usize>,
    duplicate: Option<usize>,
    delay: Option<usize>,
    cut: Option<usize>,
    odd: Option<usize>,
    /// One in so many steps is not the arrival of a message.
    deliveries: usize,
}

impl Rates {
    pub(super) fn draw(random: &mut Random) -> Self {
        Self {
            steps: random.between(20, 400),
            crash: rate(random, 20, 200),
            torn: rate(random, 10, 100),
            drop: rate(random, 4, 60),
            duplicate: rate(random, 4, 60),
            delay: rate(random, 4, 60),
            cut: rate(random, 30, 200),
            odd: rate(random, 20, 200),
            deliveries: random.between(2, 6),
        }
    }

    /// What happens next; nothing if nothing can.
    pub(super) fn next(&self, world: &World, random: &mut Random) -> Option<Action> {
        if let Some(fault) = self.fault(world, random) {
            return Some(fault);
        }
        let step = self.step(world, random)?;
        let Action::Step(step) = step else { return Some(step) };
        if happens(self.torn, random) && world.left.crashes > 0 && world.turn_at(&step).is_some() {
            let death = match random.below(4) {
                0 => Death::Unsynced,
                left => Death::After(left as u8 - 1),
            };
            return Some(Action::Torn(step, death));
        }
        Some(Action::Step(step))
    }

    fn step(&self, world: &World, random: &mut Random) -> Option<Action> {
        if !world.network.is_empty() && !random.one_in(self.deliveries) {
            let packet = random.pick(&world.network);
            if world.arrives(packet) {
                return Some(arrival(world, packet, random));
            }
            if random.one_in(2) {
                return Some(Action::Lose(Rc::clone(packet)));
            }
        }
        // Listing all steps takes longer, and is rarely needed.
        let subjects = world.subjects();
        for _ in 0..SUBJECTS_ASKED {
            let subject = random.below(subjects);
            let chosen = one_of(random, |mut put| world.steps_about(subject, &mut put));
            if chosen.is_some() {
                return chosen;
            }
        }
        let chosen = one_of(random, |mut put| world.steps_but_arrivals(&mut put));
        if chosen.is_some() || world.network.is_empty() {
            return chosen;
        }
        let packet = random.pick(&world.network);
        Some(match world.arrives(packet) {
            true => arrival(world, packet, random),
            false => Action::Lose(Rc::clone(packet)),
        })
    }

    fn fault(&self, world: &World, random: &mut Random) -> Option<Action> {
        if happens(self.crash, random) && world.left.crashes > 0 {
            let up: Vec<_> = world.nodes.iter().filter(|node| node.is_up()).collect();
            if !up.is_empty() {
                return Some(Action::Crash(random.pick(&up).place));
            }
        }
        if happens(self.drop, random) && world.left.drops > 0 && !world.network.is_empty() {
            return Some(Action::Drop(Rc::clone(random.pick(&world.network))));
        }
        if happens(self.duplicate, random) && !world.network.is_empty() {
            return Some(Action::Duplicate(Rc::clone(random.pick(&world.network))));
        }
        if happens(self.cut, random) && world.left.cuts > 0 {
            return Some(match world.cut_off {
                Some(_) => Action::Heal,
                None => Action::CutOff(random.pick(&world.nodes).place),
            });
        }
        if happens(self.delay, random) && world.left.delays > 0 {
            let waits: Vec<_> = world.branches().filter(|b| world.can_give_up(*b)).collect();
            if !waits.is_empty() {
                return Some(Action::Delayed(Step::GiveUp(*random.pick(&waits))));
            }
        }
        if happens(self.odd, random) { self.odd(world, random) } else { None }
    }

    /// A fault of a participant or an operator.
    fn odd(&self, world: &World, random: &mut Random) -> Option<Action> {
        let mut odd = Vec::new();
        for branch in world.branches() {
            match world.state(branch) {
                State::Prepared if world.can_meddle(branch) => {
                    odd.push(Action::Meddle(branch, true));
                    odd.push(Action::Meddle(branch, false));
                }
                State::Held => odd.push(Action::SessionDies(branch)),
                State::RolledBack => odd.push(Action::Revive(branch)),
                _ => {}
            }
            if world.awaits_vote(branch) {
                odd.push(Action::Collide(branch));
            } else if world.can_give_up(branch) {
                odd.push(Action::Break(branch));
            }
        }
        (!odd.is_empty()).then(|| random.pick(&odd).clone())
    }
}

fn arrival(world: &World, packet: &Packet, random: &mut Random) -> Action {
    let cast = *random.pick(world.casts(packet));
    Action::Step(Step::Deliver(Rc::clone(packet), cast))
}

/// One of the listed actions, each with the same probability, without those that are delayed.
fn one_of(random: &mut Random, list: impl FnOnce(&mut dyn FnMut(Action))) -> Option<Action> {
    let mut count = 0;
    let mut chosen = None;
    list(&mut |action| {
        count += 1;
        if !matches!(action, Action::Delayed(_)) && random.one_in(count) {
            chosen = Some(action);
        }
    });
    chosen
}

fn rate(random: &mut Random, from: usize, to: usize) -> Option<usize> {
    if random.one_in(3) { None } else { Some(random.between(from, to)) }
}

fn happens(rate: Option<usize>, random: &mut Random) -> bool {
    rate.is_some_and(|rate| random.one_in(rate))
}
