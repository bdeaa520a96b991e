//! Codes of a node that has lost data.

use super::{Code, codes};

codes! {
    OF_LOSS:
    ON_HOLD "on_hold" 409 "The node is on hold after a loss"
        "The node was restored from a backup, or has lost its locks or idempotency keys. This \
         request may have run in the lost time, or another holder may have got this lock. Nothing \
         has happened now."
        "An operator reads `handfast loss status`, deals with what it lists, and runs `handfast \
         loss resume`. Then send the request again.";
}
