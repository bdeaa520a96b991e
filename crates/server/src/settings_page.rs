//! The reference page of the settings.

use std::fmt::Write as _;

use handfast_node::config::table::SETTINGS;

use crate::{api, http::door::Listed};

/// The reference page, docs/settings.md.
pub fn settings_page() -> String {
    let mut page = String::from(PREFACE);
    let mut section = "";
    for setting in SETTINGS {
        let of = match setting.key.rsplit_once('.') {
            Some((section, _)) => section,
            None => "The node",
        };
        if of != section {
            section = of;
            let heading = if of.contains(' ') { of.into() } else { format!("`{of}`") };
            let _ = write!(page, "\n## {heading}\n\n");
            page.push_str("| setting | default | allowed | description |\n|---|---|---|---|\n");
        }
        let default = match setting.default {
            "" => "–".into(),
            value => format!("`{value}`"),
        };
        let name = setting.key.rsplit('.').next().unwrap_or(setting.key);
        let allowed = setting.kind.allowed();
        let _ = writeln!(page, "| `{name}` | {default} | {allowed} | {} |", setting.doc);
    }
    page.push_str(ROLES);
    let for_scopes = api::listed_for_scopes();
    for listed in api::listed() {
        let scoped = if for_scopes.contains(&listed) { "" } else { ", without a scope" };
        let Listed { method, path, role } = listed;
        let role = role.map_or("–".into(), |role| format!("`{}`", role.name()));
        let _ = writeln!(page, "| `{method} {path}` | {role}{scoped} |");
    }
    page
}

const ROLES: &str = "
## What each role may send

Each of `metrics`, `read`, `write` and `operate` may also send the requests of those before it.
A request marked – needs no token.
A path that is not listed is answered with 404 or 405, whatever the token's role.

| request | minimum role |
|---|---|
";

const PREFACE: &str = "# Settings

<!-- Generated from crates/node-base/src/config/table.rs. \
Do not edit; run its tests with HANDFAST_BLESS=1. -->

A setting is given as a flag, as a variable, or in a TOML file, and otherwise has its default.
A flag overrides a variable, and a variable overrides the file.
An unknown key is an error, and the message suggests the most similar key.
All errors are shown at once, with the allowed values; values that may hold a secret are never \
shown.

```toml
listen = \"127.0.0.1:7400\"

[limits]
body_bytes_max = 2097152

[resources.checking]
url = \"postgres://handfast@db1.internal:5432/bank\"
secret_file = \"/run/secrets/checking\"

[auth.tokens.shop]
role = \"write\"
token_env = \"SHOP_TOKEN\"
```

A setting's environment variable is `HANDFAST_` and its key in upper case, with `_` for every \
character that is neither a letter nor a digit: \
`HANDFAST_LISTEN`, `HANDFAST_LIMITS_BODY_BYTES_MAX`, `HANDFAST_RESOURCES_CHECKING_URL`.
If the flags or the file define a resource or token with a matching name, the variable refers to \
it; otherwise the name is taken in lower case.
As a flag, any setting is `--set key=value`.

A secret is read from a file, without trailing line breaks, or from a variable.
The files of resources (`secret_file`, `signing_secret_file`) are read again when they change, so \
that a password can be changed without a restart: new connections and calls use the new one.
Tokens, the certificate, headers and new resources are [reloaded](reference/node.md#reloading); \
all other settings are read once, at startup.
If other users can read a file with a secret, the node logs a warning with the command that fixes \
it, unless Kubernetes, Compose or systemd has mounted the file, or root shares it only with a group.
A token has at least 16 characters.
";
