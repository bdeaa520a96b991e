//! A world in virtual time. Everything that can happen does, after the time that it takes. Faults
//! are planned by the caller.

use std::collections::HashSet;

use foldhash::fast::FixedState;

use crate::{
    random::Random,
    sorted::SortedMap,
    world::{Action, Call, Cast, Message, Packet, Place, Step, World},
};

/// How long something takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delay {
    /// The mean, in µs.
    pub mean_us: u64,
    /// The largest difference from the mean, in percent of it.
    pub spread_percent: u64,
}

impl Delay {
    /// Always the same time.
    pub const fn exactly(mean_us: u64) -> Self {
        Self { mean_us, spread_percent: 0 }
    }

    pub(crate) fn draw(self, random: &mut Random) -> u64 {
        let most = self.mean_us * self.spread_percent.min(100) / 100;
        random.between((self.mean_us - most) as usize, (self.mean_us + most) as usize) as u64
    }
}

/// The server's timeouts for a call and for an inquiry.
const CALL_US: u64 = 10_000_000;
const INQUIRY_US: u64 = 5_000_000;
/// Records that wait for a sync are written after this.
const NOTES_US: u64 = 20_000;

/// Something that will happen, or has.
#[derive(Clone, Debug)]
pub(crate) struct Event {
    pub action: Action,
    /// When it became possible. For a message: when it was sent.
    pub since_us: u64,
    /// When a message arrives, or a timer fires. A node that syncs takes it later.
    pub arrives_us: u64,
    /// When it happens.
    at_us: u64,
    /// Of two events at the same time, the one with the lower number happens first.
    number: u64,
    /// The caller planned it; otherwise it follows from the state of the world.
    is_planned: bool,
    /// The sync of its turn is over.
    is_synced: bool,
}

impl Event {
    /// The message that arrives, if one does.
    fn packet(&self) -> Option<&Packet> {
        match &self.action {
            Action::Step(Step::Deliver(packet, Cast::Yes)) => Some(packet),
            _ => None,
        }
    }
}

/// A world and its clock.
pub struct VirtualTime {
    pub(crate) world: World,
    /// The time of the last event.
    pub(crate) now_us: u64,
    /// By branch: the time of its work before it votes, in µs.
    pub(crate) work_us: Vec<u64>,
    /// Syncs so far, by node.
    pub(crate) syncs: SortedMap<Place, u64>,
    /// The sync in which a node dies, counted from 1.
    pub(crate) fatal_syncs: SortedMap<Place, u64>,
    hop: Delay,
    sync: Delay,
    random: Random,
    /// The nodes that sync, and until when.
    busy: SortedMap<Place, u64>,
    events: Vec<Event>,
    numbers: u64,
}

impl VirtualTime {
    /// Begins at time 0. `hop` is the time of a message to another place. The seed is for delays
    /// that vary.
    pub(crate) fn new(world: World, hop: Delay, sync: Delay, seed: u64) -> Self {
        let mut time = Self {
            world,
            now_us: 0,
            work_us: Vec::new(),
            syncs: SortedMap::new(),
            fatal_syncs: SortedMap::new(),
            hop,
            sync,
            random: Random::new(seed),
            busy: SortedMap::new(),
            events: Vec::new(),
            numbers: 0,
        };
        time.foresee();
        time
    }

    /// Makes something happen at this time, if it can happen then.
    pub fn plan(&mut self, at_us: u64, action: Action) {
        self.push(at_us, action, true);
    }

    /// Whether nothing will happen any more.
    pub(crate) fn is_over(&self) -> bool {
        self.events.is_empty()
    }

    /// Moves the clock to the next event, if there is one up to `end_us`.
    pub(crate) fn next(&mut self, end_us: u64) -> Option<Event> {
        let in_time = self.events.iter().enumerate().filter(|(_, event)| event.at_us <= end_us);
        let (first, _) = in_time.min_by_key(|(_, event)| (event.at_us, event.number))?;
        let event = self.events.swap_remove(first);
        self.now_us = event.at_us;
        Some(event)
    }

    /// Does an event, and returns it; `None` if it cannot happen, or not yet.
    ///
    /// A turn that needs a sync is taken when the sync is over: until then nothing of it is
    /// durable, and nothing leaves. Other events of the node wait.
    pub(crate) fn happen(&mut self, mut event: Event) -> Option<Event> {
        if let Action::Step(Step::Deliver(packet, _)) = &event.action
            && !self.world.arrives(packet)
        {
            event.action = Action::Lose(packet.clone());
        }
        if !self.world.can(&event.action) {
            return None;
        }
        let node = match &event.action {
            Action::Step(step) if !event.is_synced => self.world.turn_at(step),
            _ => None,
        };
        let busy_until_us = node.and_then(|node| self.busy.get(&node).copied());
        if let Some(at_us) = busy_until_us.filter(|until_us| *until_us > self.now_us) {
            self.numbers += 1;
            self.events.push(Event { at_us, number: self.numbers, ..event });
            return None;
        }
        // A turn is taken back if it needs a sync.
        let before = node.map(|node| (node, self.world.clone()));
        self.world.act(&event.action);
        let syncs = |world: &World, node| world.node(node).map(|node| node.syncs());
        if let Some((node, before)) = before
            && syncs(&self.world, node) > syncs(&before, node)
        {
            self.world = before;
            self.begin_sync(node, event);
            return None;
        }
        if let Action::Crash(node) = event.action {
            self.busy.remove(&node);
        }
        self.foresee();
        Some(event)
    }

    fn begin_sync(&mut self, node: Place, event: Event) {
        let until_us = self.now_us + self.sync.draw(&mut self.random);
        let syncs = self.syncs.get_or_default(node);
        *syncs += 1;
        if self.fatal_syncs.get(&node) == Some(syncs) {
            return self.plan(self.now_us, Action::Crash(node));
        }
        self.busy.insert(node, until_us);
        self.events.push(Event { at_us: until_us, is_synced: true, ..event });
    }

    /// Gives everything that can happen a time, and drops what cannot happen any more.
    fn foresee(&mut self) {
        let mut can = Vec::new();
        self.world.steps_but_arrivals(&mut |action| match action {
            Action::Step(Step::Restart(_)) => {}
            action if action.is_fault() => {}
            action => can.push(action),
        });
        let world = &self.world;
        let is_yes = |packet| !world.arrives(packet) || world.casts(packet).contains(&Cast::Yes);
        let under_way: Vec<_> = world.network.iter().filter(|packet| is_yes(packet)).collect();
        // Messages are found by their address, and compared only if that fails. Hundreds may be
        // under way after timers have fired in vain, and to compare each with each at every step
        // would take longer than all other work of a simulation.
        let mut untimed: HashSet<_, FixedState> =
            under_way.iter().map(|packet| Packet::as_ptr(packet)).collect();
        self.events.retain(|event| match event.packet() {
            _ if event.is_planned => true,
            Some(packet) => untimed.remove(&Packet::as_ptr(packet)) || under_way.contains(&packet),
            None => can.contains(&event.action),
        });
        let new = under_way.iter().filter(|packet| untimed.contains(&Packet::as_ptr(packet)));
        let new = new.map(|packet| Action::Step(Step::Deliver(Packet::clone(packet), Cast::Yes)));
        for action in new.chain(can).collect::<Vec<_>>() {
            if !self.events.iter().any(|event| event.action == action) {
                let at_us = self.now_us + self.delay_us(&action);
                self.push(at_us, action, false);
            }
        }
    }

    fn push(&mut self, at_us: u64, action: Action, is_planned: bool) {
        self.numbers += 1;
        self.events.push(Event {
            action,
            since_us: self.now_us,
            arrives_us: at_us,
            at_us,
            number: self.numbers,
            is_planned,
            is_synced: false,
        });
    }

    fn delay_us(&mut self, action: &Action) -> u64 {
        let Action::Step(step) = action else { return CALL_US };
        match step {
            Step::Deliver(packet, _) => {
                let (from, to) = packet.route(&self.world.setup);
                let hop_us = if from == to { 0 } else { self.hop.draw(&mut self.random) };
                let work_us = match **packet {
                    Message::Call(branch, Call::Prepare { .. }) => {
                        self.work_us.get(usize::from(branch.index)).copied()
                    }
                    _ => None,
                };
                hop_us + work_us.unwrap_or_default()
            }
            Step::Fire(place, timer) => {
                let after_ms = self.world.node(*place).and_then(|node| node.timers.get(timer));
                after_ms.copied().unwrap_or_default().saturating_mul(1_000)
            }
            Step::Flush(_) => NOTES_US,
            // A node that is down refuses connections, but one that is cut off does not answer.
            Step::GiveUp(_) if self.world.cut_off.is_some() => CALL_US,
            Step::Silence(_) if self.world.cut_off.is_some() => INQUIRY_US,
            Step::GiveUp(_) | Step::Silence(_) => self.hop.mean_us,
            Step::Search(_) => 2 * self.hop.mean_us,
            Step::Restart(_) | Step::Ask(..) => CALL_US,
        }
    }
}
