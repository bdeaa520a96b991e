//! Declares the settings of resources (databases, shards, services and brokers), each with its key,
//! kind, default and description.
//!
//! They are a part of the table in `table.rs`, by which values are validated and docs/settings.md
//! is generated.

use super::{DAY_MS, Setting, TLS_MODES, choice, number, secret, switch, text};

const RULES: &str =
    "a list of statuses, classes such as `4xx`, and conditions; in a variable or flag, as JSON";

pub(super) const SETTINGS: &[Setting] = &[
    secret(
        "resources.<name>.url",
        "`postgres://`, `mysql://`, `mariadb://`, `http://` or `https://` for a shard, \
         `service+http://` or `service+https://` for a service, `kafka://`, `amqp://`, `amqps://` \
         or `nats://` for a broker, `worker:` for workers",
        "The resource's address. Required. Put the password in `secret_file` or `secret_env`.",
    ),
    text(
        "resources.<name>.secret_file",
        "a file",
        "",
        "The file that holds the password, or for HTTP the bearer token.",
    ),
    text(
        "resources.<name>.secret_env",
        "a variable's name",
        "",
        "The environment variable that holds the password or token.",
    ),
    text(
        "resources.<name>.ca_file",
        "a PEM file",
        "",
        "The certificate authorities to trust for this resource, instead of the public ones.",
    ),
    choice(
        "resources.<name>.tls",
        TLS_MODES,
        "auto",
        "Whether a connection to a database or broker is encrypted. `verify` checks the \
         certificate's authority and host name; `verify-ca`, for databases, checks only its \
         authority against `ca_file`. `auto` is `off` for a loopback address, otherwise `verify`. \
         For HTTP and `amqps://`, the URL's scheme decides.",
    ),
    number(
        "resources.<name>.connections_max",
        (1, 10_000, "connections"),
        "32",
        "The maximum number of connections to the resource, or of concurrent calls to a service; \
         further work is queued. A database or shard gets at least two: one for work, and one to \
         finish branches. For snapshots, a database gets up to half as many more, and at least \
         three. At a broker, 32 times as many messages may await acknowledgement. In a spread \
         cluster, the limit is for all nodes together: each node gets an equal share, but at least \
         4 connections or 1 call, and the owner gets 4 more connections.",
    ),
    number(
        "resources.<name>.connect_timeout_ms",
        (1, 600_000, "ms"),
        "2000",
        "The timeout for opening a connection.",
    ),
    number(
        "resources.<name>.statement_timeout_ms",
        (1, DAY_MS, "ms"),
        "10000",
        "The timeout of one statement, unless the branch sets its own.",
    ),
    number(
        "resources.<name>.lock_timeout_ms",
        (1, DAY_MS, "ms"),
        "5000",
        "The timeout of one lock wait, unless the branch sets its own.",
    ),
    text(
        "resources.<name>.marker_table",
        "a table's name",
        "handfast_marker",
        "Databases: the table in which every branch writes its mark, so that its outcome can be \
         proved. It is created if missing. PostgreSQL also accepts `schema.table`.",
    ),
    switch(
        "resources.<name>.outbox",
        "Databases: drain the table `handfast_outbox`, into which applications insert starts, \
         signals, cancellations and deliveries in their own transactions. It takes one more \
         connection.",
    ),
    text(
        "resources.<name>.outbox_token",
        "the name of a token",
        "",
        "The token whose scope applies to the rows of the outbox table; its role must be `write` \
         or `operate`. Without it, a row may name any saga, run or resource, but run no SQL.",
    ),
    switch(
        "resources.<name>.may_decide",
        "Databases: let the commit of a block's first session be the decision, which saves a \
         request and two syncs. If this database then fails, rows of the block's second database \
         can stay locked until it is back. It implies `session_leases`.",
    ),
    Setting {
        default: "",
        ..switch(
            "resources.<name>.session_leases",
            "Databases: `true` lets the SDKs begin blocks under a lease, which saves a request. It \
             applies to all databases of each token that may use this one, except those with \
             `false`.",
        )
    },
    number(
        "resources.<name>.call_timeout_ms",
        (1, DAY_MS, "ms"),
        "10000",
        "Services and brokers: the timeout of one call, even if the branch allows more. If it is \
         not set, a branch at a service can allow more with `retry.call_ms`.",
    ),
    number(
        "resources.<name>.lease_ms",
        (500, 600_000, "ms"),
        "10000",
        "Workers: how long a call stays with a worker that gives no sign of life. After a restart \
         or a take-over, calls that may be running are held back for as long.",
    ),
    text(
        "resources.<name>.rate",
        "calls for each second, minute or hour, such as `25/s`, `600/m` or `1000/h`",
        "",
        "Services: the most calls that all nodes together make. They are spread evenly.",
    ),
    choice(
        "resources.<name>.pause_on_429",
        &["auto", "call", "resource"],
        "auto",
        "Services: what waits after a 429. `call`: only the call that got it, for a service that \
         limits each path or customer. `resource`: all calls except undos and cancels. `auto`: \
         `resource` if `rate` is set, and otherwise `call`.",
    ),
    secret(
        "resources.<name>.headers",
        "lines of `name: value`",
        "Services: headers to send with every call. Put secret headers in `headers_file`.",
    ),
    text(
        "resources.<name>.headers_file",
        "a file",
        "",
        "Services: a file that holds the headers, as an alternative to `headers`.",
    ),
    text(
        "resources.<name>.secret_headers",
        "a header's name, or a list of them",
        "",
        "Services: those of `headers` whose values are hidden if a response repeats them, besides \
         the ones that look like credentials.",
    ),
    text(
        "resources.<name>.public_headers",
        "a header's name, or a list of them",
        "",
        "Services: those of `headers` whose values stay in responses, even if they look like \
         credentials.",
    ),
    text(
        "resources.<name>.signing_secret_file",
        "a file",
        "",
        "Services: the file that holds the secret, of at least 16 bytes, with which every call is \
         signed.",
    ),
    text(
        "resources.<name>.signing_secret_env",
        "a variable's name",
        "",
        "Services: the environment variable that holds the secret with which every call is signed.",
    ),
    text(
        "resources.<name>.client_cert_file",
        "a PEM file",
        "",
        "Databases, services and brokers: the client certificate that this node presents, with \
         its chain. Requires `client_key_file`.",
    ),
    text(
        "resources.<name>.client_key_file",
        "a PEM file",
        "",
        "The private key of `client_cert_file`.",
    ),
    text(
        "resources.<name>.health_path",
        "a path that starts with `/`",
        "",
        "Services: the path of the health check, an unsigned `GET`. While the check fails, the \
         service is not called. Setting it is recommended: without it, a service counts as healthy \
         if it accepts a connection, so each call to a hung service waits for its full timeout.",
    ),
    text(
        "resources.<name>.replies",
        "a topic, subject or queue",
        "",
        "Brokers: the destination of replies to commands. The node consumes it, and no other \
         cluster may. Without this setting, the broker can be used for deliveries, but not for \
         steps.",
    ),
    text(
        "resources.<name>.responses.done",
        RULES,
        "",
        "Services: the responses that mean success, unless a rule of the call matches. Only for \
         `do`, `try` and deliveries.",
    ),
    text(
        "resources.<name>.responses.refused",
        RULES,
        "",
        "Services: the responses that mean a refusal, unless a rule of the call matches.",
    ),
    text(
        "resources.<name>.responses.retry",
        RULES,
        "",
        "Services: the responses that leave the result unknown, unless a rule of the call matches.",
    ),
    text(
        "resources.<name>.responses.in_progress",
        RULES,
        "",
        "Services: the responses that mean that the work goes on, unless a rule of the call \
         matches.",
    ),
    text(
        "resources.<name>.oauth2.token_url",
        "an `https://` or `http://` address",
        "",
        "Services: the endpoint from which bearer tokens are fetched, with OAuth 2's client \
         credentials. It uses the resource's `ca_file` and client certificate.",
    ),
    text("resources.<name>.oauth2.client_id", "any text", "", "The client's id at that endpoint."),
    text(
        "resources.<name>.oauth2.secret_file",
        "a file",
        "",
        "The file that holds the client's secret. It is read for each token.",
    ),
    text(
        "resources.<name>.oauth2.secret_env",
        "a variable's name",
        "",
        "The environment variable that holds the client's secret.",
    ),
    text("resources.<name>.oauth2.scope", "words with spaces", "", "The scopes to ask for."),
    text(
        "resources.<name>.oauth2.audience",
        "any text",
        "",
        "The parameter `audience`, which some providers require.",
    ),
    text(
        "resources.<name>.oauth2.resource",
        "an address, or a list of them",
        "",
        "The parameter `resource`, which names the API that the token is for (RFC 8707).",
    ),
    choice(
        "resources.<name>.oauth2.client_auth",
        &["basic", "body"],
        "basic",
        "How the client's id and secret are sent: by HTTP Basic, or in the body.",
    ),
];
