//! The error code for an outage of a cluster's store, the database that holds the state of its
//! nodes.
//!
//! The entry has its HTTP status, title, cause and remedy. It is a part of the table in `codes.rs`,
//! from which responses and docs/errors.md are made.

use super::{Code, codes};

codes! {
    OF_STORE:
    STORE_UNAVAILABLE "store_unavailable" 503 "The cluster's store is not available"
        "The node cannot write to the database that holds its state, so it can neither record \
         anything nor confirm that it still owns its work. Nothing has happened, and nothing is \
         lost."
        "Send the same request again after the time in `Retry-After`. The node resumes \
         automatically when the store is available again.";
}
