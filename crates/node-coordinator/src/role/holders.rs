//! Distributes a list of items among the nodes of a spread cluster, by the gid of each item. Only
//! the node that holds a gid's block (hash slot) can act on its transaction, and one call for each
//! node is cheaper than one for each item. Blocks can move meanwhile, so the items of a failed call
//! are sent again, block by block. `Role::call_holders` is the only caller.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use handfast_core::share::block;
use handfast_node_base::{
    platform::cluster::node_calls::{Call, Members, To},
    problem::Problem,
};

/// Returns the responses of all holders. A receiver must [refuse](super::Role::check_holds) a list
/// unless it holds all of its gids; each block's items are then sent to that block's current
/// holder.
pub(crate) async fn call_holders<T: Clone, C: Call>(
    members: &Members,
    items: Vec<T>,
    gid: fn(&T) -> &str,
    call: impl Fn(Vec<T>) -> C,
) -> Vec<Result<C::Response, Problem>> {
    let map = members.spread.map();
    let holder = |item: &T| map.holder(block(gid(item))).map(|share| share.epoch);
    let mut lists = Vec::new();
    let mut calls = Vec::new();
    let mut moved = Vec::new();
    for (epoch, list) in grouped(items, holder) {
        match epoch {
            Some(epoch) => {
                calls.push(members.call(To::Share(epoch), call(list.clone())));
                lists.push(list);
            }
            None => moved = list,
        }
    }
    let mut answers = Vec::new();
    let mut again = Vec::new();
    for (answer, list) in join_all(calls).await.into_iter().zip(lists) {
        match answer {
            Ok(answer) => answers.push(Ok(answer)),
            Err(_) => moved.extend(list),
        }
    }
    for (block, list) in grouped(moved, |item| block(gid(item))) {
        again.push(members.call(To::Holder(block), call(list)));
    }
    answers.extend(join_all(again).await);
    answers
}

fn grouped<T, K: Ord>(items: Vec<T>, key: impl Fn(&T) -> K) -> BTreeMap<K, Vec<T>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for item in items {
        groups.entry(key(&item)).or_default().push(item);
    }
    groups
}
