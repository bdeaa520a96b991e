//! The codes of nodes that pass requests on to the owner of their cluster.

use super::{Code, codes};

codes! {
    OF_FORWARDING:
    UNKNOWN "unknown" 500 "It is not known what became of the request"
        "A standby has sent the request to the owner, and no answer came: the owner died, hangs, \
         or cannot be reached. It may have been done, or may still be."
        "Ask for the result, or send it again with the same gid, event ids or `request`: then it \
         is done once. Never send it under a new name.";
    NO_OWNER "no_owner" 503 "No node does the work now"
        "The request has waited for an owner of the cluster, and none has taken it. Nothing has \
         happened."
        "Send the same request again after the time in `Retry-After`. If this lasts, see \
         `handfast cluster status`, and whether the nodes reach each other at their `advertise`.";
    CONFIG_REFUSED "config_refused" 409 "The configuration was not reloaded"
        "The files are wrong, or this node was not started from files. Nothing has changed: the \
         configuration from before goes on running."
        "Correct what `detail` names. The node then reloads by itself.";
    NOT_SPREAD "not_spread" 409 "The cluster cannot be spread"
        "A living node is too old for it, the role of the store may not change its tables, or the \
         node runs on a data directory. Nothing has changed."
        "Correct what `detail` names, and send it again.";
    NO_STANDBY "no_standby" 409 "No node could take over"
        "The cluster has no living standby, or the node runs on a data directory. Nothing has \
         happened."
        "Start another node with the same `--store`.";
}
