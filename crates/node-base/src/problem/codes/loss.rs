//! Codes of a node that has lost data.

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
