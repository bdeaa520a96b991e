//! The faults and planned moves. The cluster must recover from one before the next begins, so that
//! every failed request has its cause.

use std::{
    path::Path,
    thread,
    time::{Duration, Instant},
};

use rustix::process::Signal;
use xtask::{Result, process::Interrupt};

use super::{
    history::Window,
    load::Load,
    nodes::{FEWEST, MOST, Nodes},
    random::Random,
    wait_for,
};

/// The time without a failed request after which the cluster counts as recovered.
const QUIET: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    Kill,
    Pause,
    CutFromAll,
    CutFromStore,
    CutFromNodes,
}

const FAULTS: [Fault; 5] =
    [Fault::Kill, Fault::Pause, Fault::CutFromAll, Fault::CutFromStore, Fault::CutFromNodes];

impl Fault {
    fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Pause => "pause",
            Self::CutFromAll => "cut from all",
            Self::CutFromStore => "cut from the store",
            Self::CutFromNodes => "cut from nodes",
        }
    }
}

#[derive(Clone, Copy)]
enum Event {
    Fault(Fault),
    /// Two faults at different nodes, the second during the take-over after the first.
    TwoFaults,
    Stop,
    Add,
}

/// What brings them about, and their record.
pub struct Faults<'a> {
    pub nodes: Nodes<'a>,
    pub windows: Vec<Window>,
    load: &'a Load,
    random: Random,
    interrupt: &'a Interrupt,
}

impl<'a> Faults<'a> {
    pub fn new(nodes: Nodes<'a>, load: &'a Load, seed: u64, interrupt: &'a Interrupt) -> Self {
        Self { nodes, windows: Vec::new(), load, random: Random(seed), interrupt }
    }

    /// Replaces the program of each node, with a fault while both programs run.
    pub fn upgrade(&mut self, binary: &Path, is_spread: bool) -> Result<()> {
        self.sleep(3_000);
        self.nodes.binary = binary.into();
        for (done, index) in self.random.shuffled(self.nodes.running()).into_iter().enumerate() {
            self.window("upgrade", true, |this| {
                this.nodes.stop(index)?;
                this.start(index)
            })?;
            if done == 0 {
                self.event(Event::Fault(Fault::Pause))?;
            }
        }
        if is_spread {
            self.window("spread", true, |this| this.nodes.spread())?;
        }
        Ok(())
    }

    /// Runs rounds that each have every event, in a random order.
    pub fn run(&mut self, until: Instant) -> Result<()> {
        loop {
            let mut round = Vec::from(FAULTS.map(Event::Fault));
            round.extend([Event::TwoFaults, Event::Stop, Event::Add]);
            for event in self.random.shuffled(round) {
                let pause = 1_000 + self.random.below(1_000);
                self.sleep(pause);
                if Instant::now() > until {
                    return Ok(());
                }
                self.event(event)?;
            }
        }
    }

    fn event(&mut self, event: Event) -> Result<()> {
        let mut victims = self.random.shuffled(self.nodes.running());
        if self.random.one_in(2) {
            let owner = self.nodes.owner();
            victims.sort_by_key(|index| Some(*index) != owner);
        }
        match event {
            Event::Fault(fault) => {
                self.window(fault.name(), false, |this| this.faults(&[(fault, victims[0])]))
            }
            Event::TwoFaults => {
                let faults = self.random.shuffled(FAULTS.into()).into_iter().zip(victims);
                let faults: Vec<_> = faults.take(2).collect();
                self.window("two faults", false, |this| this.faults(&faults))
            }
            Event::Add if victims.len() < MOST => {
                let free = (0..MOST).find(|index| !victims.contains(index)).ok_or("no place")?;
                self.window("add", true, |this| this.start(free))
            }
            Event::Stop | Event::Add => self.window("stop", true, |this| {
                this.nodes.stop(victims[0])?;
                if victims.len() > FEWEST && this.random.one_in(2) {
                    return Ok(());
                }
                this.sleep(1_000);
                this.start(victims[0])
            }),
        }
    }

    /// Acts, waits until the cluster has recovered, and notes the time that both took.
    fn window(
        &mut self,
        event: &'static str,
        is_planned: bool,
        act: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<()> {
        self.nodes.check_alive()?;
        let from = self.load.now();
        println!("{:7.1} s  {event}", from.as_secs_f64());
        let recovered = act(self).and_then(|()| {
            let healed = self.load.now();
            wait_for(self.interrupt, || match self.load.has_recovered(healed, QUIET) {
                true => self.nodes.check_ready(),
                false => Err("requests still fail or hang".into()),
            })
        });
        self.windows.push(Window { event, is_planned, from, until: self.load.now() });
        self.nodes.check_alive()?;
        recovered.map_err(|error| format!("{event}: {error}").into())
    }

    /// Most last longer than a take-over, and some end just before or in it.
    fn faults(&mut self, faults: &[(Fault, usize)]) -> Result<()> {
        for (fault, index) in faults {
            let (number, lasts) = (self.nodes.all[*index].place.number, self.random.below(5_000));
            println!("{:11}node {number}: {} for {} ms", "", fault.name(), 2_000 + lasts);
            self.set(*fault, *index, true)?;
            self.sleep(2_000 + lasts);
        }
        // A killed node is last, because it becomes ready only in a cluster that works.
        let (killed, others): (Vec<_>, Vec<_>) = faults.iter().partition(|it| it.0 == Fault::Kill);
        others
            .into_iter()
            .chain(killed)
            .try_for_each(|(fault, index)| self.set(fault, index, false))
    }

    fn set(&mut self, fault: Fault, index: usize, is_on: bool) -> Result<()> {
        let Nodes { all, store_port, .. } = &self.nodes;
        let place = &all[index].place;
        match fault {
            Fault::Kill if is_on => {
                self.nodes.kill(index);
                Ok(())
            }
            Fault::Kill => self.start(index),
            Fault::Pause => {
                self.nodes.signal(index, if is_on { Signal::STOP } else { Signal::CONT })
            }
            Fault::CutFromAll => place.cut_from_all(is_on),
            Fault::CutFromStore => place.cut_from_port(*store_port, is_on),
            Fault::CutFromNodes => {
                (0..MOST).filter(|other| *other != index).try_for_each(|other| {
                    place.cut_from(&all[other].place, is_on)?;
                    all[other].place.cut_from(place, is_on)
                })
            }
        }
    }

    /// Every second start is with a wrong clock.
    fn start(&mut self, index: usize) -> Result<()> {
        let minutes = if self.random.one_in(2) { self.random.below(21) as i64 - 10 } else { 0 };
        let number = self.nodes.all[index].place.number;
        println!("{:11}node {number}: starts, with its clock at {minutes:+} minutes", "");
        self.nodes.start_one(index, minutes)
    }

    fn sleep(&self, ms: u64) {
        if self.interrupt.check().is_ok() {
            thread::sleep(Duration::from_millis(ms));
        }
    }
}
