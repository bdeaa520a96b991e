//! Checks, runs and draws a [`Definition`](handfast_wire::Definition). The node and the command
//! line use these functions; those of the same names at the crate's root take the released types.

pub use crate::{
    begin::{begin, begin_as_sent},
    check::validate,
    graph::{graph, graph_of},
    lint::lint,
    schema::parts,
};
