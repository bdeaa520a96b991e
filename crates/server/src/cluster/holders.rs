//! Which node has which share, and the connections to those of other nodes.

use std::{collections::BTreeMap, sync::Arc};

use handfast_postgres::Holders;

use super::{peer::Peer, state::State};

/// One version of the map.
pub(super) struct Table {
    pub holders: Arc<Holders>,
    /// By the epoch of their share.
    pub peers: BTreeMap<u32, Arc<Peer>>,
}

impl State {
    /// Sends requests by this map from now on.
    pub fn follow(&self, holders: &Arc<Holders>) {
        let old = self.routing.table.borrow().clone();
        if old.as_ref().is_some_and(|old| old.holders.map.version >= holders.map.version) {
            return;
        }
        // A share with this node's address is its own, or was before a restart.
        let others = holders.members.iter().filter(|(_, it)| it.address != self.me.address);
        let peers = others.filter_map(|(epoch, member)| {
            let known = old.as_ref().and_then(|old| old.peers.get(epoch).cloned());
            Some((*epoch, known.or_else(|| Peer::of_share(member.clone(), *epoch, &self.tls))?))
        });
        let table = Table { holders: Arc::clone(holders), peers: peers.collect() };
        for share in old.iter().flat_map(|old| &old.holders.map.shares) {
            let peer = old.as_ref().and_then(|old| old.peers.get(&share.epoch).cloned());
            match peer.filter(|_| !table.peers.contains_key(&share.epoch)) {
                Some(peer) if share.is_leaving => peer.give_up(self.patience()),
                // It may have left between two looks.
                Some(peer) => peer.give_up_if_silent(self.patience()),
                None => {}
            }
        }
        self.routing.table.send_replace(Some(Arc::new(table)));
        self.routing.changed.notify_waiters();
    }
}
