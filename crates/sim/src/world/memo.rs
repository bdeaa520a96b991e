//! Turns that were taken before: an exhaustive check takes each turn of each state of a node once.
//!
//! A turn depends only on the node and on what happens to it (see `node`), so a remembered result
//! is as good as a new one. Node states that decide the same future (see `key`) are one.

use std::rc::Rc;

use foldhash::fast::FixedState;
use indexmap::{IndexMap, IndexSet};

use super::{
    Change, Death, Message, Node, Packet, Setup,
    key::NodeKey,
    node::{Event, Out},
};
use crate::{explore::Violation, invariants};

type Map<K, V> = std::collections::HashMap<K, V, FixedState>;
/// The node after a turn, and what has left.
type Turned = (Rc<Node>, Rc<[Out]>);

/// Nodes, messages and turns. Each node state and each message has a number.
#[derive(Default)]
pub(crate) struct Memo {
    nodes: IndexMap<NodeKey, Checked, FixedState>,
    packets: IndexSet<Packet, FixedState>,
    /// Numbers of nodes and messages by address, which is faster. What is numbered is never freed.
    nodes_at: Map<usize, u32>,
    packets_at: Map<usize, u32>,
    turns: Map<(u32, Event, Option<Death>), Turned>,
    changes: Map<(u32, Change), Rc<Node>>,
    /// By node and message between peers: what the node answers, if it does not change.
    unmoved: Map<(u32, u32), Option<Rc<[Out]>>>,
}

/// A node's state, and the first invariant that does not hold in it.
struct Checked {
    node: Rc<Node>,
    violation: Option<Violation>,
}

fn address<T>(shared: &Rc<T>) -> usize {
    Rc::as_ptr(shared) as usize
}

impl Memo {
    /// The number of a node's state.
    pub fn number(&mut self, setup: &Setup, node: &Rc<Node>) -> u32 {
        if let Some(number) = self.nodes_at.get(&address(node)) {
            return *number;
        }
        let entry = self.nodes.entry(NodeKey::of(node));
        let number = entry.index() as u32;
        let checked = entry.or_insert_with(|| Checked {
            node: Rc::clone(node),
            violation: invariants::check_node(setup, node).err(),
        });
        self.nodes_at.insert(address(&checked.node), number);
        number
    }

    /// The node state with this number, and the first invariant that does not hold in it.
    pub fn node(&self, number: u32) -> (&Rc<Node>, Option<&Violation>) {
        let Checked { node, violation } = &self.nodes[number as usize];
        (node, violation.as_ref())
    }

    /// What decides the future of the node state with this number.
    pub fn key(&self, number: u32) -> &NodeKey {
        self.nodes.get_index(number as usize).expect("it has this number").0
    }

    /// The number of a message.
    pub fn packet(&mut self, packet: &Packet) -> u32 {
        if let Some(number) = self.packets_at.get(&address(packet)) {
            return *number;
        }
        let number = self.packets.insert_full(Rc::clone(packet)).0;
        self.packets_at.insert(address(&self.packets[number]), number as u32);
        number as u32
    }

    /// The message with this number.
    pub fn packet_at(&self, number: u32) -> &Packet {
        &self.packets[number as usize]
    }

    /// A turn of a node.
    pub(super) fn turn(
        &mut self,
        setup: &Setup,
        node: &Rc<Node>,
        event: Event,
        death: Option<Death>,
    ) -> Turned {
        let key = (self.number(setup, node), event, death);
        if let Some(turned) = self.turns.get(&key) {
            return turned.clone();
        }
        let mut after = Node::clone(self.node(key.0).0);
        let mut out = after.turn(setup, key.1.clone(), death);
        for out in &mut out {
            if let Out::Send(packet) = out {
                // Equal messages share their memory.
                let number = self.packet(packet);
                *packet = Rc::clone(self.packet_at(number));
            }
        }
        let number = self.number(setup, &Rc::new(after));
        let turned = (Rc::clone(self.node(number).0), Rc::from(out));
        self.turns.insert(key, turned.clone());
        turned
    }

    /// A node after a change between its turns.
    pub(super) fn change(&mut self, setup: &Setup, node: &Rc<Node>, change: Change) -> Rc<Node> {
        let key = (self.number(setup, node), change);
        if let Some(after) = self.changes.get(&key) {
            return Rc::clone(after);
        }
        let mut after = Node::clone(self.node(key.0).0);
        after.change(change);
        let number = self.number(setup, &Rc::new(after));
        let after = Rc::clone(self.node(number).0);
        self.changes.insert(key, Rc::clone(&after));
        after
    }

    /// What a node answers to a message between peers, if it does not change.
    pub(super) fn unmoved(
        &mut self,
        setup: &Setup,
        node: &Rc<Node>,
        packet: &Packet,
    ) -> Option<Rc<[Out]>> {
        let Message::Peer(.., to, message) = &**packet else { return None };
        let key = (self.number(setup, node), self.packet(packet));
        if let Some(known) = self.unmoved.get(&key) {
            return known.clone();
        }
        let (after, out) = self.turn(setup, node, Event::received(*to, message.clone()), None);
        let answer = (self.number(setup, &after) == key.0).then_some(out);
        self.unmoved.insert(key, answer.clone());
        answer
    }
}
