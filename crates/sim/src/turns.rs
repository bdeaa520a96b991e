//! The states of a model's node, each stored once, and the turns between them, each taken once.
//!
//! Many states of a model have the same node. They share it, so the search neither copies nor
//! hashes the node at each step.

use std::{
    cell::RefCell,
    collections::HashMap,
    hash::{Hash, Hasher},
    ops::Deref,
    rc::Rc,
};

use foldhash::fast::FixedState;
use indexmap::IndexSet;

/// A state of a node. Equal states have the same address, so only the address is compared.
pub struct Interned<N>(Rc<N>);

impl<N> Clone for Interned<N> {
    fn clone(&self) -> Self {
        Self(Rc::clone(&self.0))
    }
}

impl<N> PartialEq for Interned<N> {
    fn eq(&self, other: &Self) -> bool {
        Rc::ptr_eq(&self.0, &other.0)
    }
}

impl<N> Eq for Interned<N> {}

impl<N> Hash for Interned<N> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        Rc::as_ptr(&self.0).hash(hasher);
    }
}

impl<N> Deref for Interned<N> {
    type Target = N;

    fn deref(&self) -> &N {
        &self.0
    }
}

/// By node and event: the node after the turn, and the turn's output.
type Taken<N, E, O> = HashMap<(Interned<N>, E), (Interned<N>, Rc<O>), FixedState>;

/// The states `N` of a node, and the output `O` of each event `E` in them.
pub(crate) struct Turns<N, E, O> {
    nodes: RefCell<IndexSet<Rc<N>, FixedState>>,
    taken: RefCell<Taken<N, E, O>>,
}

impl<N, E, O> Default for Turns<N, E, O> {
    fn default() -> Self {
        Self { nodes: RefCell::default(), taken: RefCell::default() }
    }
}

impl<N: Clone + Eq + Hash, E: Eq + Hash, O> Turns<N, E, O> {
    pub fn intern(&self, node: N) -> Interned<N> {
        let mut nodes = self.nodes.borrow_mut();
        let (at, _) = nodes.insert_full(Rc::new(node));
        Interned(Rc::clone(&nodes[at]))
    }

    /// Changes the node by an event. `turn` must depend on nothing but its two arguments.
    pub fn take(
        &self,
        node: &mut Interned<N>,
        event: E,
        turn: impl FnOnce(&mut N, &E) -> O,
    ) -> Rc<O> {
        let mut taken = self.taken.borrow_mut();
        let (after, output) =
            taken.entry((node.clone(), event)).or_insert_with_key(|(before, event)| {
                let mut after = N::clone(before);
                let output = turn(&mut after, event);
                (self.intern(after), Rc::new(output))
            });
        node.clone_from(after);
        Rc::clone(output)
    }
}
