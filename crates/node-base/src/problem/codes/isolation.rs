//! The error codes of isolation across resources: snapshots, cuts (consistent points in all
//! databases) and serializable transactions.
//!
//! Each has its HTTP status, title, cause and remedy. They are a part of the table in `codes.rs`,
//! from which responses and docs/errors.md are made.

use super::{Code, codes};

codes! { OF_ISOLATION:
    BAD_ISOLATION "bad_isolation" 422 "The request is not possible with this isolation"
        "The request contains an operation that its `isolation` excludes, such as a write in a \
         snapshot; or a resource of a cut cannot share its snapshot."
        "See the message, and docs/reference/isolation.md.";
    NO_SNAPSHOT "no_snapshot" 503 "No consistent snapshot is possible now"
        "A transaction may be applied at only some of its resources: it is in doubt or mixed, or \
         the node is on hold. Or a resource was too slow. The message says which. Nothing was read."
        "Read again when /v1/resources shows the resource up, and nothing is stuck there.";
}
