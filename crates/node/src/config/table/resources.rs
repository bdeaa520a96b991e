//! The settings of resources.

use super::{DAY_MS, Setting, TLS_MODES, choice, number, secret, text};

pub(super) const SETTINGS: &[Setting] = &[
    secret(
        "resources.<name>.url",
        "`postgres://`, `mysql://`, `mariadb://`, `http://` or `https://` for a shard, \
         `service+http://` or `service+https://` for a service, `kafka://`, `amqp://`, `amqps://` \
         or `nats://` for a broker",
        "Where the resource is. Required. A password is better kept in `secret_file` or \
        `secret_env`.",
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
        "The authorities to trust for this resource, instead of the public ones.",
    ),
    choice(
        "resources.<name>.tls",
        TLS_MODES,
        "auto",
        "Whether a connection to a database or broker is encrypted. `verify` checks the \
         certificate's authority and host name; `verify-ca`, for databases, only its authority in \
         `ca_file`. `auto` is `off` for a loopback address, otherwise `verify`. HTTP and \
         `amqps://` go by their address.",
    ),
    number(
        "resources.<name>.connections_max",
        (1, 10_000, "connections"),
        "32",
        "Most connections to it at once; of a service, most calls: others wait in line. A database \
         or shard gets at least two: one for work, and one to finish branches. A database gets up \
         to half as many more for snapshots, and at least three. At a broker, 32 times as many \
         messages may wait for their acknowledgements. In a spread cluster it counts for all nodes \
         together: each of n has this / n, but at least 4 connections or 1 call, and the owner \
         has 4 connections more.",
    ),
    number(
        "resources.<name>.connect_timeout_ms",
        (1, 600_000, "ms"),
        "2000",
        "Most time to make a connection.",
    ),
    number(
        "resources.<name>.statement_timeout_ms",
        (1, DAY_MS, "ms"),
        "10000",
        "Most time of one statement, where the branch says nothing.",
    ),
    number(
        "resources.<name>.lock_timeout_ms",
        (1, DAY_MS, "ms"),
        "5000",
        "Most time to wait for one lock, where the branch says nothing.",
    ),
    text(
        "resources.<name>.marker_table",
        "a table's name",
        "handfast_marker",
        "Databases: the table where every branch leaves its mark, so that what became of it can be \
         proved. Made if missing. For PostgreSQL also `schema.table`.",
    ),
    number(
        "resources.<name>.call_timeout_ms",
        (1, DAY_MS, "ms"),
        "10000",
        "Services and brokers: most time of one call, also where the branch allows more.",
    ),
    secret(
        "resources.<name>.headers",
        "lines of `name: value`",
        "Services: headers of every call. Put secret headers in `headers_file`.",
    ),
    text(
        "resources.<name>.headers_file",
        "a file",
        "",
        "Services: the file that holds `headers`, instead of them.",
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
        "Services and brokers: the certificate that this node shows, with its chain. Given \
         together with `client_key_file`.",
    ),
    text(
        "resources.<name>.client_key_file",
        "a PEM file",
        "",
        "Services and brokers: the private key of `client_cert_file`.",
    ),
    text(
        "resources.<name>.health_path",
        "a path that starts with `/`",
        "",
        "Services: what is asked with `GET`, unsigned, to see whether the service is well; while \
         it is not, nothing is called there. Without, it is enough that it takes a connection, \
         and calls of a service that hangs each wait for their whole time: better set it.",
    ),
    text(
        "resources.<name>.replies",
        "a topic, subject or queue",
        "",
        "Brokers: where the replies to commands are sent. The node consumes it, and no other \
         cluster may. Without, the broker takes deliveries, but no steps.",
    ),
];
