//! Codes of a cluster's store.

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
