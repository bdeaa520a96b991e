//! The error codes of consumer groups, each with its HTTP status, title, cause and remedy.
//!
//! They are a part of the table in `codes.rs`, from which responses and docs/errors.md are made.

use super::{Code, codes};

codes! {
    OF_GROUPS:
    NO_SUCH_GROUP "no_such_group" 404 "No such consumer group"
        "No group of this name was created, or it was deleted."
        "Use a name from `handfast group ls`, or create the group with `PUT /v1/groups/{group}`.";
    GROUP_DIFFERS "group_differs" 409 "The consumer group exists with different settings"
        "A group of this name exists with different settings. A group's settings cannot be changed."
        "Use another name. Or stop the workers, delete the group, and create it again with `from` \
         at its position plus 1. Delete it only when no key is parked or `resuming`, or that key's \
         events would be lost.";
    OUT_OF_ORDER "out_of_order" 409 "An earlier event with the same key has not been handled"
        "Events with the same key are handled in order. This event was acknowledged, or reported \
         as failed, before an earlier event."
        "Handle the events of a key in order, and acknowledge them in that order or together.";
    NOT_PARKED "not_parked" 409 "The key is not parked"
        "No event with this key has used up its attempts, or the key is parked at a different \
         event than the one at `position`."
        "Check the key's state with `handfast group show`.";
    EVENTS_LEASE_LOST "events_lease_lost" 410 "The worker's lease on these events has ended"
        "The lease was not renewed in time, or the worker gave the events back. Other workers \
         handle the events that were not acknowledged."
        "Stop handling these events, and take a new batch. Renew leases in time, with `:renew`.";
    BAD_GROUP "bad_group" 422 "The consumer group request is invalid"
        "A name or field is invalid or out of range; the message says which."
        "Correct the request as the message says.";
}
