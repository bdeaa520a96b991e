//! Requests that read events: once, or as a follower that waits for new ones.

pub(super) mod follow;
pub(super) mod gaps;
pub(super) mod heads;
pub(super) mod narrowing;
pub(super) mod page;
pub(super) mod pages;
pub(super) mod read;
pub(super) mod recent;
pub(super) mod text;
pub(super) mod watcher;
