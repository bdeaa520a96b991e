//! The services of items, and what must hold for their calls.

use handfast_core::{
    plan::{CallContext, Kind},
    transaction::{Index, Item, ItemIndex},
};

use super::{
    Check, Does, Op, Service, State,
    driver::{OUTPUT, data},
};

pub(super) const AT_ONCE: &str = "no more items are called at once than stated";
pub(super) const NEEDED: &str = "an item is called only if it needs that call";
pub(super) const UNDO_KNOWS: &str = "an undo has its item's output, or knows that it is early";

impl Check {
    fn item_services(&self) -> impl Iterator<Item = (Index, (Index, ItemIndex))> {
        (0..).skip(self.case.branches.len()).zip(self.items.iter().copied())
    }

    /// The branch and the item of a service, if it has an item.
    pub(super) fn item_of(&self, service: Index) -> Option<(Index, ItemIndex)> {
        self.items.get(usize::from(service).checked_sub(self.case.branches.len())?).copied()
    }

    pub(super) fn branch_of(&self, service: Index) -> Index {
        self.item_of(service).map_or(service, |(branch, _)| branch)
    }

    pub(super) fn service_of(&self, branch: Index, item: ItemIndex) -> Index {
        let found = self.item_services().find(|(_, of)| *of == (branch, item));
        found.expect("the machine knows only the items of the list").0
    }

    /// The services of a branch's items, or its own.
    pub(super) fn services_of(&self, at: Index) -> impl Iterator<Item = Index> {
        let of_items = self.item_services().filter(move |(_, (branch, _))| *branch == at);
        let own = self.part(at).list.is_none().then_some(at);
        of_items.map(|(service, _)| service).chain(own)
    }

    pub(super) fn any_service(&self, state: &State, at: Index, is: fn(&Service) -> bool) -> bool {
        self.services_of(at).any(|service| is(&state.services[usize::from(service)]))
    }

    pub(super) fn may_be_done(&self, state: &State, at: Index) -> bool {
        self.any_service(state, at, Service::may_be_done)
    }

    /// The node cannot know that a service has not done its work. Where no invariant asks for
    /// that, it is not noted, so that fewer states differ.
    pub(super) fn doubt(&self, state: &mut State, service: Index) {
        let part = self.part(service);
        let matters =
            part.list.is_some() && part.kind() != Kind::Deliver || part.continues_on_refusal;
        state.seen[usize::from(service)].is_in_doubt |= matters;
    }

    /// After a crash, the next items of each list may have been called.
    pub(super) fn doubt_next_items(&self, state: &mut State) {
        for (at, part) in
            (0..).zip(&self.case.branches).filter(|(_, it)| it.kind() != Kind::Deliver)
        {
            let open = self.services_of(at).filter(|it| !state.seen[usize::from(*it)].is_ended);
            let next: Vec<_> = open.take(part.list.map_or(0, |it| it.at_once.into())).collect();
            next.into_iter().for_each(|it| state.seen[usize::from(it)].was_next = true);
        }
    }

    /// A call for an item leaves.
    pub(super) fn item_called(
        &self,
        state: &mut State,
        (at, item): (Index, &Item),
        op: Op,
        context: &CallContext,
    ) {
        let calls = |it: Index| state.services[usize::from(it)].calls.len();
        let under_way: usize = self.services_of(at).map(calls).sum();
        let at_once = self.part(at).list.map_or(0, |list| list.at_once.into());
        state.require(under_way < at_once, AT_ONCE, at, "one more is called");
        if under_way > 0 {
            self.reach("two items at once");
        }
        let own = usize::from(self.service_of(at, item.index));
        let (service, seen) = (state.services[own].clone(), state.seen[own].clone());
        let whole = state.seen[usize::from(at)].clone();
        let is_needed = match op {
            Op::Do | Op::Poll => !seen.is_ended,
            Op::Undo => seen.is_in_doubt || seen.was_next,
            Op::Commit => seen.is_ended,
        };
        let what = format!("item {} gets {op:?}", item.index);
        state.require(is_needed && !whole.is_ended, NEEDED, at, &what);
        if op == Op::Undo {
            let may_come = service.did.is_none() && service.may_be_done();
            let has_output =
                !seen.is_ended || whole.is_by_hand || item.output == Some(data(OUTPUT));
            state.require((context.is_early || !may_come) && has_output, UNDO_KNOWS, at, &what);
            self.reach(if may_come { "an item's undo is early" } else { "an item is undone" });
        }
    }

    /// Whether a branch is done, with all its items.
    pub(super) fn is_done(&self, state: &State, at: Index) -> bool {
        !self.any_service(state, at, |service| service.did != Some(true))
    }

    /// Whether a reservation is made, and not confirmed.
    pub(super) fn stays_reserved(&self, state: &State, at: Index) -> bool {
        self.part(at).does == Does::Reserve
            && self.any_service(state, at, |it| it.did == Some(true) && !it.is_committed)
    }
}
