//! One world: nodes, the store's servers, resources and clients, and the loop over their events.

use super::{
    Mistake, Situation,
    clients::Clients,
    faults::{self, CALM_MS},
    invariants::Facts,
    network::{Event, LATE_MS, Network, Sender, ToNode},
    node::{Node, TICK_MS},
    resources::{RESOURCES, Resource},
    rows::Tables,
    store::{Server, Statement, ToServer},
};

/// By then the last late message has arrived, and the last pause is over.
const QUIET_MS: u64 = CALM_MS + LATE_MS + 1_000;
/// By then everything must have ended.
const END_MS: u64 = CALM_MS + 60_000;

/// Connections of a node that still lead to a deposed primary.
#[derive(Clone, Copy, Default)]
pub struct Stale {
    pub server: usize,
    /// How many reads in a thousand go there, and how many writes.
    pub reads: usize,
    pub writes: usize,
    pub until: u64,
}

/// A node, and what its machine and its network suffer.
pub struct Host {
    index: usize,
    pub node: Node,
    paused_until: u64,
    pub is_frozen: bool,
    /// Until then it does not reach the store, but clients and resources.
    pub cut_until: u64,
    pub stale: Stale,
    /// The copy of the store that it uses instead.
    pub copy: Option<usize>,
}

impl Host {
    pub fn new(index: usize, net: &mut Network) -> Self {
        let after_ms = net.between(0, TICK_MS);
        net.after(after_ms, Event::Node(index, ToNode::Tick));
        let (node, stale) = (Node::new(index, net), Stale::default());
        Self { index, node, paused_until: 0, is_frozen: false, cut_until: 0, stale, copy: None }
    }

    /// It starts again after a while. What it has sent still arrives.
    pub fn kill(&mut self, net: &mut Network) {
        net.note(Some(self.index), Situation::Killed);
        self.node = Node::new(self.index, net);
        self.paused_until = net.now + net.between(0, 2_000);
    }

    pub fn pause(&mut self, net: &mut Network) {
        net.note(Some(self.index), Situation::Paused);
        self.paused_until = net.now + net.between(100, LATE_MS);
    }

    fn handle(&mut self, event: ToNode, net: &mut Network) {
        if self.is_frozen {
            return;
        }
        let is_torn = self.paused_until <= net.now
            && self.node.ends_turn(&event)
            && net.happens(net.weather.torn);
        if is_torn {
            net.note(Some(self.index), Situation::StoppedBeforeEffects);
            if net.random.one_in(3) { self.kill(net) } else { self.pause(net) }
        }
        if self.paused_until <= net.now {
            return self.node.handle(event, net);
        }
        // Its threads wake up in any order.
        let after_ms = self.paused_until - net.now + net.between(0, 20);
        net.after(after_ms, Event::Node(self.index, event));
    }
}

pub struct World {
    pub net: Network,
    pub hosts: Vec<Host>,
    /// The primary, those that were, and a copy.
    pub servers: Vec<Server>,
    pub primary: usize,
    pub backups: Vec<Tables>,
    /// The store goes back to this as soon as a later epoch has an owner.
    pub before_next_epoch: Option<Tables>,
    resources: [Resource; RESOURCES],
    clients: Clients,
}

impl World {
    pub fn new(seed: u64, mistake: Option<Mistake>) -> Self {
        let mut net = Network::new(seed, mistake);
        let hosts = (0..net.random.between(2, 3)).map(|index| Host::new(index, &mut net)).collect();
        let clients = Clients::new(&mut net);
        faults::schedule(&mut net);
        net.after(0, Event::Clients);
        let servers = vec![Server::new(0, Tables::new())];
        let (backups, before_next_epoch, resources) = Default::default();
        Self { net, hosts, servers, primary: 0, backups, before_next_epoch, resources, clients }
    }

    /// Runs until all has ended or an invariant is violated. Returns the number of steps.
    pub fn run(mut self) -> (u64, Facts) {
        let mut steps = 0;
        while self.net.facts.violation.is_none() {
            steps += 1;
            let (event, net) = (self.net.advance(), &mut self.net);
            match event {
                Event::Node(node, event) => {
                    self.hosts[node].handle(event, net);
                    self.lose_new_epoch(node);
                }
                Event::Store(from, statement) => self.route(from, statement),
                Event::Server(server, event) => self.servers[server].handle(event, net),
                Event::Resource(at, from, call) => self.resources[at].handle(at, from, call, net),
                Event::Client(request, reply) => self.clients.hear(&request, reply, net),
                Event::Fault(fault) => self.suffer(fault),
                Event::Clients => {
                    self.clients.ask(self.hosts.len(), net);
                    let after_ms = net.between(0, 100);
                    net.after(after_ms, Event::Clients);
                    if net.now >= QUIET_MS && self.has_ended() {
                        break;
                    }
                }
            }
        }
        (steps, self.net.facts)
    }

    fn route(&mut self, from: Sender, statement: Statement) {
        let (host, net) = (&self.hosts[from.node], &mut self.net);
        if net.now < host.cut_until {
            return;
        }
        let Stale { server: deposed, reads, writes, until } = host.stale;
        let is_write = matches!(statement, Statement::Append(_) | Statement::TakeOver { .. });
        let is_stale = net.now < until && net.happens(if is_write { writes } else { reads });
        let server = host.copy.unwrap_or(if is_stale { deposed } else { self.primary });
        self.servers[server].handle(ToServer::Statement(from, statement), net);
    }

    fn has_ended(&mut self) -> bool {
        let (facts, is_over) = (&mut self.net.facts, self.net.now >= END_MS);
        if facts.is_damaged {
            let owners = self.hosts.iter_mut().filter_map(|host| host.node.owner()).count();
            if is_over {
                facts.ended_with(owners);
            }
            return owners <= 1;
        }
        let Some(left) = facts.left(&self.servers[self.primary].replicated) else { return true };
        if is_over {
            facts.never_ended(left);
        }
        false
    }
}
