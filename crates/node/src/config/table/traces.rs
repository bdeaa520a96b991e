//! The settings of traces.

use super::{Setting, secret, text};

pub(super) const SETTINGS: &[Setting] = &[
    secret(
        "traces.endpoint",
        "an `http://` or `https://` address",
        "The collector that gets [traces](reference/traces.md) over OTLP/HTTP, such as \
         `http://127.0.0.1:4318`. Without a path, `/v1/traces` is added. Without this setting and \
         the `OTEL_*` variables, no span is made.",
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
        "The authorities to trust for the collector, instead of the public ones.",
    ),
    text("traces.service_name", "a name", "handfast", "The `service.name` of the spans."),
    text(
        "traces.ratio",
        "a number from 0 to 1",
        "1",
        "The share of transactions that are traced, of those whose caller sent no `traceparent`. \
         The others follow their caller's flag.",
    ),
];
