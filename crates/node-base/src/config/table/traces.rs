//! Declares the settings for exporting traces, each with its key, kind, default and description.
//!
//! They are a part of the table in `table.rs`, by which values are validated and docs/settings.md
//! is generated.

use super::{Setting, secret, text};

pub(super) const SETTINGS: &[Setting] = &[
    secret(
        "traces.endpoint",
        "an `http://` or `https://` address",
        "The collector that receives [traces](reference/traces.md) over OTLP/HTTP, such as \
         `http://127.0.0.1:4318`. If the address has no path, `/v1/traces` is added. Without this \
         setting and the `OTEL_*` variables, no spans are created.",
    ),
    secret(
        "traces.headers",
        "lines of `name: value`",
        "Headers for the collector. Put secret headers in `traces.headers_file`.",
    ),
    text("traces.headers_file", "a file", "", "The file that holds `traces.headers`."),
    text(
        "traces.ca_file",
        "a PEM file",
        "",
        "The certificate authorities to trust for the collector, instead of the public ones.",
    ),
    text("traces.service_name", "a name", "handfast", "The `service.name` of the spans."),
    text(
        "traces.ratio",
        "a number from 0 to 1",
        "1",
        "The fraction of transactions that are traced when the caller sends no `traceparent`. \
         Otherwise the caller's sampling flag decides.",
    ),
];
