//! Locks on whole resources, with which transactions become serializable.
//!
//! * A request names all its resources, and is granted at all of them at once. While it waits, it
//!   holds none of them.
//! * Nobody passes an older waiter with which it conflicts, so nobody starves. An owner's age is
//!   that of its first request.
//! * Owners that ask once wait only for older ones, and so never in a cycle. An owner that asks
//!   again can close one. Then the youngest of the cycle loses its request, but not its locks.
//!
//! Apart from that search for cycles, a call costs time only for those whose turn it may be.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec,
    vec::Vec,
};

/// How a resource is locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Mode {
    /// Together with other shared holders.
    Shared,
    /// Alone.
    Exclusive,
}

/// The owners whose waits a call has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Woken<O> {
    /// They hold all that they asked for.
    pub granted: Vec<O>,
    /// They waited in a cycle, and their requests are withdrawn. They must abort, and leave.
    pub deadlocked: Vec<O>,
}

impl<O> Default for Woken<O> {
    fn default() -> Self {
        Self { granted: Vec::new(), deadlocked: Vec::new() }
    }
}

/// The locks of all resources `R`, held and wanted by owners `O`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ResourceLocks<O, R> {
    numbers: BTreeMap<O, Number>,
    owners: BTreeMap<Number, Owner<O, R>>,
    locks: BTreeMap<R, Lock>,
}

/// An owner's place in the order of arrival.
type Number = u64;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Owner<O, R> {
    name: O,
    holds: BTreeMap<R, Mode>,
    wants: BTreeMap<R, Mode>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Lock {
    holders: ByMode,
    waiters: ByMode,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct ByMode {
    shared: BTreeSet<Number>,
    exclusive: BTreeSet<Number>,
}

impl ByMode {
    fn set(&mut self, number: Number, mode: Mode) {
        self.remove(number);
        match mode {
            Mode::Shared => self.shared.insert(number),
            Mode::Exclusive => self.exclusive.insert(number),
        };
    }

    fn remove(&mut self, number: Number) {
        self.shared.remove(&number);
        self.exclusive.remove(&number);
    }

    fn len(&self) -> usize {
        self.shared.len() + self.exclusive.len()
    }
}

impl Lock {
    /// The holders with which a request conflicts.
    fn holders_against(&self, number: Number, mode: Mode) -> impl Iterator<Item = Number> {
        let shared = (mode == Mode::Exclusive).then_some(&self.holders.shared);
        let all = self.holders.exclusive.iter().chain(shared.into_iter().flatten());
        all.copied().filter(move |holder| *holder != number)
    }

    /// Those for whom a request waits directly. The nearest exclusive waiter before it stands for
    /// all that are further ahead, because it waits for them itself.
    fn ahead_of(&self, number: Number, mode: Mode) -> impl Iterator<Item = Number> {
        let nearest = self.waiters.exclusive.range(..number).next_back().copied();
        let between = (mode == Mode::Exclusive)
            .then(|| self.waiters.shared.range(nearest.unwrap_or(0)..number).copied());
        let holders = nearest.is_none().then(|| self.holders_against(number, mode));
        let others = holders.into_iter().flatten().chain(between.into_iter().flatten());
        nearest.into_iter().chain(others)
    }

    /// The waiters that may go now, because one that was in the way has left. `shared_from` is the
    /// oldest shared waiter that it can have kept waiting.
    fn next(&self, shared_from: Option<Number>) -> impl Iterator<Item = Number> {
        let exclusive = self.waiters.exclusive.first().copied();
        let shared = shared_from.filter(|_| self.holders.exclusive.is_empty());
        let shared = shared.into_iter().flat_map(|from| self.waiters.shared.range(from..));
        let is_before = move |number: &Number| exclusive.is_none_or(|first| *number < first);
        shared.copied().take_while(is_before).chain(exclusive)
    }
}

impl<O, R> Default for ResourceLocks<O, R> {
    fn default() -> Self {
        Self { numbers: BTreeMap::new(), owners: BTreeMap::new(), locks: BTreeMap::new() }
    }
}

impl<O: Ord + Clone, R: Ord + Clone> ResourceLocks<O, R> {
    /// Asks for locks, in addition to those that the owner holds or waits for. It is among the
    /// granted if it need not wait.
    pub fn request(&mut self, owner: &O, wanted: impl IntoIterator<Item = (R, Mode)>) -> Woken<O> {
        let is_known = self.numbers.contains_key(owner);
        let (number, mut woken) = (self.enter(owner), Woken::default());
        let Some(one) = self.owners.get_mut(&number) else { return woken };
        for (resource, mode) in wanted {
            if one.holds.get(&resource).max(one.wants.get(&resource)) < Some(&mode) {
                one.wants.insert(resource.clone(), mode);
                self.locks.entry(resource).or_default().waiters.set(number, mode);
            }
        }
        match one.wants.is_empty() {
            true => woken.granted.push(owner.clone()),
            false => self.grant(vec![number], &mut woken),
        }
        while let Some(youngest) = is_known.then(|| self.youngest_in_cycle(number)).flatten() {
            woken.deadlocked.extend(self.owners.get(&youngest).map(|one| one.name.clone()));
            let next = self.stop_waiting(youngest);
            self.grant(next, &mut woken);
        }
        woken
    }

    /// Makes the owner an exclusive holder at once, beside any others. This is for what it has at
    /// the resource already, such as a commit from before a restart. The owner must not wait.
    pub fn restore(&mut self, owner: &O, resource: R) {
        let number = self.enter(owner);
        if let Some(one) = self.owners.get_mut(&number) {
            one.holds.insert(resource.clone(), Mode::Exclusive);
            self.locks.entry(resource).or_default().holders.set(number, Mode::Exclusive);
        }
    }

    /// Ends an owner's wait. It keeps its locks and its age.
    pub fn withdraw(&mut self, owner: &O) -> Woken<O> {
        let mut woken = Woken::default();
        if let Some(number) = self.numbers.get(owner).copied() {
            let next = self.stop_waiting(number);
            self.grant(next, &mut woken);
        }
        woken
    }

    /// Releases one lock. From then on, the owner must ask for no other.
    pub fn release(&mut self, owner: &O, resource: &R) -> Woken<O> {
        let mut woken = Woken::default();
        if let Some(number) = self.numbers.get(owner).copied() {
            let next = self.stop_holding(number, resource);
            self.grant(next, &mut woken);
        }
        woken
    }

    /// Ends an owner's wait, releases all its locks, and forgets it.
    pub fn leave(&mut self, owner: &O) -> Woken<O> {
        let (held, mut woken) =
            (self.held_by(owner).cloned().collect::<Vec<_>>(), Woken::default());
        let Some(number) = self.numbers.remove(owner) else { return woken };
        let mut next = self.stop_waiting(number);
        for resource in &held {
            next.append(&mut self.stop_holding(number, resource));
        }
        self.owners.remove(&number);
        self.grant(next, &mut woken);
        woken
    }

    /// How an owner holds a resource, if it does.
    pub fn holds(&self, owner: &O, resource: &R) -> Option<Mode> {
        self.owner(owner)?.holds.get(resource).copied()
    }

    /// The resources that an owner holds.
    pub fn held_by(&self, owner: &O) -> impl Iterator<Item = &R> {
        self.owner(owner).into_iter().flat_map(|one| one.holds.keys())
    }

    /// Whether an owner has a request that is not granted.
    pub fn is_waiting(&self, owner: &O) -> bool {
        self.owner(owner).is_some_and(|one| !one.wants.is_empty())
    }

    /// The resources at which an owner has to wait, each with a holder; if there is none, with an
    /// older waiter.
    pub fn waits_for(&self, owner: &O) -> impl Iterator<Item = (&R, &O)> {
        let number = self.numbers.get(owner).copied().unwrap_or_default();
        let wants = self.owner(owner).into_iter().flat_map(|one| &one.wants);
        wants.filter_map(move |(resource, mode)| {
            let lock = self.locks.get(resource)?;
            let nearest = lock.ahead_of(number, *mode).next()?;
            let other = lock.holders_against(number, Mode::Exclusive).next().unwrap_or(nearest);
            Some((resource, &self.owners.get(&other)?.name))
        })
    }

    /// How many owners hold a resource, and how many wait for it.
    pub fn counts(&self, resource: &R) -> (usize, usize) {
        self.locks.get(resource).map_or((0, 0), |lock| (lock.holders.len(), lock.waiters.len()))
    }

    /// Whether all owners have left.
    pub fn is_empty(&self) -> bool {
        self.owners.is_empty()
    }

    fn owner(&self, owner: &O) -> Option<&Owner<O, R>> {
        self.owners.get(self.numbers.get(owner)?)
    }

    fn enter(&mut self, owner: &O) -> Number {
        let next = self.owners.last_key_value().map_or(0, |(last, _)| last + 1);
        let number = *self.numbers.entry(owner.clone()).or_insert(next);
        self.owners.entry(number).or_insert_with(|| Owner {
            name: owner.clone(),
            holds: BTreeMap::new(),
            wants: BTreeMap::new(),
        });
        number
    }

    /// Those for whom an owner waits directly, at all its resources.
    fn ahead_of(&self, number: Number) -> impl Iterator<Item = Number> {
        let wants = self.owners.get(&number).into_iter().flat_map(|one| &one.wants);
        let locks = wants.filter_map(|(resource, mode)| Some((self.locks.get(resource)?, *mode)));
        locks.flat_map(move |(lock, mode)| lock.ahead_of(number, mode))
    }

    /// Grants the requests of those of these owners that wait for nobody. A grant lets nobody else
    /// go: who conflicted with the waiter conflicts with the holder.
    fn grant(&mut self, numbers: Vec<Number>, woken: &mut Woken<O>) {
        for number in numbers {
            if self.ahead_of(number).next().is_some() {
                continue;
            }
            let waiter = self.owners.get_mut(&number).filter(|one| !one.wants.is_empty());
            let Some(one) = waiter else { continue };
            for (resource, mode) in core::mem::take(&mut one.wants) {
                let lock = self.locks.entry(resource.clone()).or_default();
                lock.waiters.remove(number);
                lock.holders.set(number, mode);
                one.holds.insert(resource, mode);
            }
            woken.granted.push(one.name.clone());
        }
    }

    /// Returns the waiters that may go now.
    fn stop_waiting(&mut self, number: Number) -> Vec<Number> {
        let wants = self.owners.get_mut(&number).map(|one| core::mem::take(&mut one.wants));
        let mut next = Vec::new();
        for (resource, mode) in wants.unwrap_or_default() {
            let shared_from = (mode == Mode::Exclusive).then_some(number);
            next.append(&mut self.left(&resource, shared_from, |lock| lock.waiters.remove(number)));
        }
        next
    }

    /// Returns the waiters that may go now.
    fn stop_holding(&mut self, number: Number, resource: &R) -> Vec<Number> {
        let held = self.owners.get_mut(&number).and_then(|one| one.holds.remove(resource));
        let shared_from = (held == Some(Mode::Exclusive)).then_some(0);
        self.left(resource, shared_from, |lock| lock.holders.remove(number))
    }

    /// Takes an owner out of a lock, and returns [who is next](Lock::next).
    fn left(
        &mut self,
        resource: &R,
        shared_from: Option<Number>,
        remove: impl FnOnce(&mut Lock),
    ) -> Vec<Number> {
        let Some(lock) = self.locks.get_mut(resource) else { return Vec::new() };
        remove(lock);
        let next = lock.next(shared_from).collect();
        if lock.holders.len() + lock.waiters.len() == 0 {
            self.locks.remove(resource);
        }
        next
    }

    /// The youngest owner in a cycle of waits through `start`.
    fn youngest_in_cycle(&self, start: Number) -> Option<Number> {
        // Each open owner comes with the youngest on the way to it.
        let (mut reached, mut open) = (BTreeSet::new(), vec![(start, start)]);
        while let Some((number, youngest)) = open.pop() {
            for other in self.ahead_of(number) {
                if other == start {
                    return Some(youngest);
                }
                if reached.insert(other) {
                    open.push((other, youngest.max(other)));
                }
            }
        }
        None
    }
}
