//! Declares the settings of the outbound proxy, each with its key, kind, default and description.
//!
//! They are a part of the table in `table.rs`, by which values are validated and docs/settings.md
//! is generated.

use super::{Setting, secret, text};

pub(super) const SETTINGS: &[Setting] = &[
    secret(
        "outbound_proxy.url",
        "`http://`, a user and `@` if it needs a login, a host and a port",
        "The [HTTP proxy](reference/services.md#an-outbound-proxy) through which services, token \
         endpoints and issuers are called. Variables such as `HTTPS_PROXY` are not read.",
    ),
    text("outbound_proxy.secret_file", "a file", "", "The file that holds the user's password."),
    text(
        "outbound_proxy.secret_env",
        "a variable's name",
        "",
        "The environment variable that holds the user's password.",
    ),
    text(
        "outbound_proxy.direct",
        "a list of at most 1024 names, addresses and networks such as `10.0.0.0/8`",
        "",
        "The hosts that are called without the proxy. A name includes all names below it, and \
         `:port` limits an entry to one port.",
    ),
];
