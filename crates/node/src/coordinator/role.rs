//! Whether this node runs alone, as the owner of a spread cluster or as a share, and how a
//! request reaches the node that answers it.

pub(super) mod holders;
