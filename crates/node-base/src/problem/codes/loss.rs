//! The error code of a node that has lost data, and refuses work until an operator lets it resume.
//!
//! The entry has its HTTP status, title, cause and remedy. It is a part of the table in `codes.rs`,
//! from which responses and docs/errors.md are made.

use super::{Code, codes};

codes! {
    OF_LOSS:
    ON_HOLD "on_hold" 409 "The node is on hold after a loss"
        "The node was restored from a backup, or has lost its locks or idempotency keys. This \
         request may have run during the lost period, or another holder may have acquired this \
         lock. This attempt did nothing."
        "An operator must read `handfast loss status`, resolve the items that it lists, and run \
         `handfast loss resume`. Then send the request again.";
}
