//! Declares the settings of API tokens and of single sign-on, each with its key, kind, default and
//! description.
//!
//! They are a part of the table in `table.rs`, by which values are validated and docs/settings.md
//! is generated.

use super::{Kind, Setting, choice, count, joined, secret, switch, text};

const VALUES: &str = "a list, or values separated by commas";

const OF_TOKENS: &[Setting] = &[
    choice(
        "auth.tokens.<name>.role",
        &["metrics", "read", "write", "operate"],
        "",
        "The token's role: see [what each role may send](#what-each-role-may-send). If any token \
         is configured, every request needs a token.",
    ),
    text("auth.tokens.<name>.token_file", "a file", "", "The file that holds the token."),
    text(
        "auth.tokens.<name>.token_env",
        "a variable's name",
        "",
        "The environment variable that holds the token.",
    ),
    secret(
        "auth.tokens.<name>.sha256",
        "64 hexadecimal digits",
        "The token's SHA-256 hash, so that the token itself is not stored on this machine.",
    ),
    text(
        "auth.tokens.<name>.resources",
        "a list of up to 256 names, or names separated by commas",
        "",
        "The resources that the token's requests may name. The default is all resources, or none \
         if the token has `sagas`. See [Share a node between teams](how-to/share.md).",
    ),
    text(
        "auth.tokens.<name>.sagas",
        "a list of up to 256 names, or names separated by commas",
        "",
        "The stored sagas that the token may see and run. The default is the sagas whose names \
         have one of the token's prefixes, and that use only its resources.",
    ),
    text(
        "auth.tokens.<name>.prefixes",
        "a list of 1 to 256 prefixes, or prefixes separated by commas",
        "",
        "The token's gids, locks, keys, streams, groups and other names must begin with one of \
         these prefixes. By default, all names are allowed.",
    ),
    Setting {
        key: "auth.tokens.<name>.payloads",
        kind: Kind::Switch,
        default: "true",
        secret: false,
        doc: "With `false`, a token of the role `read` sees [states and names, but no \
              data](reference/access.md#who-sees-what).",
    },
    text(
        "auth.tokens.<name>.oidc_values",
        VALUES,
        "",
        "Whoever [signs on](reference/access.md#single-sign-on) with one of these values in \
         the issuer's `roles.claim` has this role and scope. The token then needs no secret.",
    ),
    text(
        "auth.tokens.<name>.oidc_issuer",
        "a name in `auth.issuers`",
        "",
        "The issuer for which `oidc_values` count. The default is `auth.oidc`.",
    ),
];

/// The settings of an issuer, which are the same in each section.
macro_rules! of_issuer {
    ($section:literal) => {&[
        text(
            concat!($section, ".issuer"), "an `https://` address", "",
            "The OpenID Connect issuer whose JWTs the API accepts, exactly as in their claim \
             `iss`. With it, every request needs a token.",
        ),
        text(
            concat!($section, ".audience"), VALUES, "",
            "A JWT's claim `aud` must have one of these. Required.",
        ),
        text(
            concat!($section, ".name_claim"), "a claim's name", "",
            "The claim that names the caller in the audit trail. By default it is the first of \
             `email`, `preferred_username` and `sub`.",
        ),
        text(
            concat!($section, ".client_id"), "a text", "",
            "The client as which the console signs in. The default is the first `audience`.",
        ),
        text(
            concat!($section, ".client_secret_file"), "a file", "",
            "The file that holds the client's secret. A public client has none.",
        ),
        text(
            concat!($section, ".client_secret_env"), "a variable's name", "",
            "The environment variable that holds the client's secret.",
        ),
        choice(
            concat!($section, ".client_auth"), &["auto", "basic", "post"], "auto",
            "How the client's secret is sent: by HTTP Basic, or in the form. `auto` is Basic, \
             unless the issuer lists only the form, or refuses Basic.",
        ),
        switch(
            concat!($section, ".console"),
            "Whether the console signs in at this issuer. By default it uses the first that has a \
             sign-in page: `auth.oidc`, then `auth.issuers` by name.",
        ),
        text(
            concat!($section, ".scope"), "words separated by spaces", "openid profile email",
            "What the console asks the issuer for. Some issuers need `groups` too.",
        ),
        text(
            concat!($section, ".keys_url"), "an `https://` address", "",
            "The issuer's public keys. With it, the issuer is not asked for its configuration, \
             and the console cannot sign in.",
        ),
        text(
            concat!($section, ".ca_file"), "a PEM file", "",
            "The certificate authorities to trust for the issuer, instead of the public ones.",
        ),
        text(
            concat!($section, ".token_file"), "a file", "",
            "A bearer token with which to read the issuer's configuration and keys, as Kubernetes \
             requires. It is sent only to the origins of `issuer` and `keys_url`.",
        ),
        text(
            concat!($section, ".roles.claim"), "a claim's name", "groups",
            "The claim whose values give roles. A dot leads into an object: `realm_access.roles`.",
        ),
        switch(
            concat!($section, ".roles.trust_unverified"),
            "Lets [a claim that users could choose](reference/access.md#claims) give roles. Set \
             it only if the issuer's administrators alone can set that claim.",
        ),
        text(
            concat!($section, ".roles.metrics"), VALUES, "",
            "The values that give the role `metrics`.",
        ),
        text(
            concat!($section, ".roles.read"), VALUES, "",
            "The values that give the role `read`.",
        ),
        text(
            concat!($section, ".roles.write"), VALUES, "",
            "The values that give the role `write`.",
        ),
        text(
            concat!($section, ".roles.operate"), VALUES, "",
            "The values that give the role `operate`.",
        ),
    ]};
}

const PARTS: &[&[Setting]] =
    &[OF_TOKENS, of_issuer!("auth.oidc"), of_issuer!("auth.issuers.<name>")];

pub(super) const SETTINGS: &[Setting] = &joined::<{ count(PARTS) }>(PARTS);
