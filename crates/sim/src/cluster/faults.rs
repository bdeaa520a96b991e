//! What goes wrong. Each world has only some kinds of faults, so that rare ones meet often (swarm
//! testing; Groce and others 2012).

use super::{
    Situation,
    network::{Event, LATE_MS, Network},
    rows::Tables,
    store::Server,
    world::{Host, Stale, World},
};
use crate::random::Random;

/// From this time on, nothing new goes wrong.
pub const CALM_MS: u64 = 16_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    Kill,
    Pause,
    Cut,
    HandOver,
    Outage,
    Stall,
    /// Replication stalls, and [`Fault::Promote`] follows.
    FailOver,
    Promote,
    /// A fail-over that the owner does not learn of.
    Strand,
    Freeze,
    Hang,
    Restore,
    /// A restore that undoes the next take-over, while the new owner is paused.
    LoseEpoch,
    Copy,
}

/// The faults of one world. Rates are in a thousand.
#[derive(Default)]
pub struct Weather {
    /// Of messages.
    pub lost: usize,
    pub late: usize,
    /// Of acknowledged appends: the node stops before their effects.
    pub torn: usize,
    /// These come again and again.
    kinds: Vec<Fault>,
    /// This comes once.
    once: Option<Fault>,
}

impl Weather {
    pub fn draw(random: &mut Random) -> Self {
        use Fault::*;
        if random.one_in(16) {
            return Self { kinds: vec![Outage], ..Self::default() };
        }
        let all = [Kill, Pause, Cut, HandOver, Outage, Stall, FailOver, Strand];
        let kinds = all.into_iter().filter(|_| random.one_in(2)).chain([HandOver]).collect();
        let once = [Freeze, Hang, Restore, LoseEpoch, Copy].get(random.below(16)).copied();
        let (lost, late) = (*random.pick(&[0, 10, 60]), *random.pick(&[0, 10, 40]));
        Self { lost, late, torn: *random.pick(&[0, 0, 15]), kinds, once }
    }

    pub fn has_only_outages(&self) -> bool {
        self.kinds == [Fault::Outage]
    }
}

/// Puts the faults of a world into the queue.
pub fn schedule(net: &mut Network) {
    // Outages alone are far enough apart for the owner to show that it lives.
    let (least_ms, most_ms) = match net.weather.has_only_outages() {
        true => (LATE_MS, LATE_MS),
        false => (100, 2_500),
    };
    let mut at = net.between(least_ms, most_ms);
    while at < CALM_MS {
        let fault = *net.random.pick(&net.weather.kinds);
        net.after(at, Event::Fault(fault));
        at += net.between(least_ms, most_ms);
    }
    if let Some(fault) = net.weather.once {
        let at = match fault {
            // Or else the next hand-over would mend it.
            Fault::Hang => CALM_MS - 500,
            _ => net.between(CALM_MS / 4, CALM_MS * 3 / 4),
        };
        net.after(at, Event::Fault(fault));
    }
}

impl World {
    pub fn suffer(&mut self, fault: Fault) {
        self.backups.push(self.servers[self.primary].replicated.clone());
        let until = self.net.now + self.net.between(300, LATE_MS - 500);
        let node = self.victim();
        let (host, net) = (&mut self.hosts[node], &mut self.net);
        match (fault, host.node.owner()) {
            (Fault::Kill, _) => host.kill(net),
            (Fault::Pause, _) => host.pause(net),
            (Fault::Cut, _) => {
                net.note(Some(node), Situation::Cut);
                host.cut_until = until;
            }
            (Fault::HandOver, Some(owner)) => _ = owner.leaves_at.get_or_insert(net.now),
            (Fault::LoseEpoch, _) => {
                self.before_next_epoch = self.backups.last().cloned();
                self.suffer(Fault::HandOver);
            }
            (Fault::Strand, _) => {
                self.promote();
                let (server, until) = (self.hosts[node].stale.server, self.net.now + LATE_MS);
                self.hosts.iter_mut().for_each(|host| host.stale = Stale::default());
                self.hosts[node].stale = Stale { server, reads: 1_000, writes: 1_000, until };
            }
            (Fault::Hang, Some(owner)) => {
                net.note(Some(node), Situation::Hung);
                owner.is_hung = true;
            }
            (Fault::Freeze, Some(_)) => {
                net.note(Some(node), Situation::Frozen);
                host.is_frozen = true;
                self.servers[self.primary].is_locked = true;
            }
            (Fault::HandOver | Fault::Hang | Fault::Freeze, None) => {}
            _ => self.suffer_at_store(fault, until),
        }
    }

    /// Mostly an owner.
    fn victim(&mut self) -> usize {
        let any = self.net.random.below(self.hosts.len());
        let owner = self.servers[self.primary].visible.owner;
        owner.filter(|_| !self.net.random.one_in(4)).unwrap_or(any)
    }

    fn suffer_at_store(&mut self, fault: Fault, until: u64) {
        let (primary, net) = (&mut self.servers[self.primary], &mut self.net);
        match fault {
            Fault::Outage => {
                net.note(None, Situation::Outage);
                self.hosts.iter_mut().for_each(|host| host.cut_until = until);
            }
            Fault::Stall | Fault::FailOver => {
                net.note(None, Situation::Stalled);
                primary.stalled_until = until;
                if net.random.one_in(4) {
                    net.note(None, Situation::NoStandby);
                    primary.alone_until = until;
                }
                if fault == Fault::FailOver {
                    let after_ms = net.between(0, until - net.now);
                    net.after(after_ms, Event::Fault(Fault::Promote));
                }
            }
            Fault::Promote => self.promote(),
            Fault::Restore => {
                let backup = net.random.pick(&self.backups).clone();
                self.restore(backup);
            }
            _ => {
                net.note(None, Situation::Copied);
                net.facts.is_damaged = true;
                let (copy, backup) = (self.servers.len(), net.random.pick(&self.backups).clone());
                self.servers.push(Server::new(copy, backup));
                let mut host = Host::new(self.hosts.len(), net);
                host.copy = Some(copy);
                self.hosts.push(host);
            }
        }
    }

    pub fn lose_new_epoch(&mut self, node: usize) {
        let Some(epoch) = self.hosts[node].node.owner().map(|owner| owner.epoch) else { return };
        if let Some(backup) = self.before_next_epoch.take_if(|backup| backup.epoch() < epoch) {
            self.hosts[node].pause(&mut self.net);
            self.restore(backup);
        }
    }

    fn restore(&mut self, backup: Tables) {
        self.net.note(None, Situation::Restored);
        self.net.facts.is_damaged = true;
        self.servers[self.primary].depose(&mut self.net);
        self.primary = self.servers.len();
        self.servers.push(Server::new(self.primary, backup));
    }

    /// The standby becomes the primary. Some nodes still reach the old one for a while.
    fn promote(&mut self) {
        let (old, net) = (self.primary, &mut self.net);
        net.note(None, Situation::FailedOver);
        let tables = self.servers[old].depose(net);
        net.facts.failed_over(&tables);
        self.primary = self.servers.len();
        self.servers.push(Server::new(self.primary, tables));
        for host in &mut self.hosts {
            let (reads, writes) = *net.random.pick(&[(0, 0), (500, 0), (500, 500), (1_000, 1_000)]);
            let until = net.now + net.between(0, LATE_MS);
            host.stale = Stale { server: old, reads, writes, until };
        }
    }
}
