//! Codes of consumer groups.

use super::{Code, codes};

codes! {
    OF_GROUPS:
    NO_SUCH_GROUP "no_such_group" 404 "No such consumer group"
        "No group of this name was created, or it was deleted."
        "Use a name from `handfast group ls`, or create the group with `PUT /v1/groups/{group}`.";
    GROUP_DIFFERS "group_differs" 409 "The consumer group has other settings"
        "There is a group of this name with other settings. They cannot be changed."
        "Use another name. Or stop the workers, and delete the group when no key is parked or goes \
         on: its events would be lost. Create it again with `from` at its position plus 1.";
    OUT_OF_ORDER "out_of_order" 409 "An earlier event with the same key is not handled"
        "Events with the same key are handled one after the other. This one was acknowledged, or \
         has failed, before one that comes first."
        "Handle the events of a key in their order, and acknowledge them in it, or together.";
    NOT_PARKED "not_parked" 409 "The key is not parked"
        "No event with this key has failed too often, or it is parked for another event than the \
         one at `position`."
        "Look at its state with `handfast group show`.";
    EVENTS_LEASE_LOST "events_lease_lost" 410 "The worker no longer has these events"
        "Its lease was not renewed in time, or it has given the events back. Other workers handle \
         what was not acknowledged."
        "Stop handling them, and take others. Renew leases in time, with `:renew`.";
    BAD_GROUP "bad_group" 422 "The request about a consumer group is wrong"
        "A name or a field cannot be used, or is out of range; the message says which."
        "Change it as the message says.";
}
