//! The error codes of a node that forwards a request to the owner of its cluster, the node that
//! does the work.
//!
//! Each has its HTTP status, title, cause and remedy. They are a part of the table in `codes.rs`,
//! from which responses and docs/errors.md are made.

use super::{Code, codes};

codes! {
    OF_FORWARDING:
    UNKNOWN "unknown" 500 "The outcome of the request is unknown"
        "The node forwarded the request to the owner or, in a spread cluster, to another node, and \
         got no valid response: that node died, hangs, or is unreachable. Or the node stopped \
         or lost its store before the request was confirmed. The request may have taken effect, \
         or may still do so."
        "Look up the result, or send the request again with the same gid, event ids or `request`, \
         so that it takes effect only once. Never retry it with a new gid or id.";
    NO_OWNER "no_owner" 503 "No node is available for the request"
        "The request needs the cluster's owner or, in a spread cluster, the node that holds its \
         gid or idempotency key. That node was not available in time. Nothing has happened."
        "Send the same request again after the time in `Retry-After`. If this persists, check \
         `handfast cluster status`, and that the nodes can reach each other at their `advertise` \
         addresses.";
    CONFIG_REFUSED "config_refused" 409 "The configuration was not reloaded"
        "The configuration files are invalid, or this node was not started from files. Nothing has \
         changed: the previous configuration stays in effect."
        "Correct the errors in `detail`. The node then reloads automatically.";
    NOT_SPREAD "not_spread" 409 "The cluster cannot be spread"
        "A running node has too old a version, the store's role may not change its tables, \
         another session such as `pg_dump` holds a lock on them, or the node runs on a data \
         directory. Nothing has changed."
        "Correct the cause in `detail`, and repeat the command.";
    NO_STANDBY "no_standby" 409 "No node could take over"
        "The cluster has no running standby, or the node runs on a data directory. Nothing has \
         happened."
        "Start another node with the same `--store`.";
}
