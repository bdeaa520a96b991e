//! `handfast stream import`.

use std::path::PathBuf;

use chrono::FixedOffset;
use clap::{Args, ValueEnum};
use encoding_rs::Encoding;

#[derive(Args)]
pub struct Import {
    /// Rows if --stream is given, as CSV, JSON Lines or a JSON array; otherwise events, as JSON
    /// Lines or an array. `-` is stdin.
    #[arg(required_unless_present = "table", conflicts_with = "table")]
    pub file: Option<PathBuf>,
    /// A table or view, such as customer or shop.customer.
    #[arg(long, requires_all = ["from", "stream"])]
    pub table: Option<String>,
    /// Its database: postgres://…, mysql://…, a SQLite file, or a resource in --config.
    #[arg(long, value_name = "DATABASE", requires = "table")]
    pub from: Option<String>,
    /// A node's settings, with the address, password and TLS settings of the resource.
    #[arg(long, value_name = "FILE", requires = "from")]
    pub config: Option<PathBuf>,
    /// The stream of each row, with columns in braces, such as 'customer-{id}'.
    #[arg(long, value_name = "PATTERN", requires = "event_type")]
    pub stream: Option<String>,
    /// The type of the event that each row becomes, such as CustomerImported.
    #[arg(long = "type", value_name = "TYPE", requires = "stream")]
    pub event_type: Option<String>,
    /// A tag of each row, such as 'country:{country}'; repeatable.
    #[arg(long = "tag", value_name = "PATTERN", requires = "stream")]
    pub tags: Vec<String>,
    /// Columns with personal data, such as name,email. They are encrypted.
    #[arg(long, value_name = "COLUMNS", value_delimiter = ',', requires = "stream")]
    pub personal: Vec<String>,
    /// The subject of the personal data; by default, the name of the stream.
    #[arg(long, value_name = "PATTERN", requires = "personal")]
    pub subject: Option<String>,
    /// Leave out rows whose streams have other events already, instead of stopping there.
    #[arg(long, requires = "stream")]
    pub skip_existing: bool,
    /// The encoding of the file, such as windows-1252, unless it is UTF-8 or has a byte order mark.
    #[arg(long, value_name = "NAME", value_parser = encoding, conflicts_with = "table")]
    pub encoding: Option<&'static Encoding>,
    #[command(flatten)]
    pub times: Times,
    #[command(flatten)]
    pub csv: CsvOptions,
}

#[derive(Args)]
pub struct Times {
    /// The column with the time of the event.
    #[arg(long, value_name = "COLUMN", requires = "stream")]
    pub time: Option<String>,
    /// Its format, such as '%m/%d/%Y %H:%M'; or seconds or milliseconds, since 1970.
    #[arg(long, value_name = "FORMAT", requires = "time")]
    pub time_format: Option<String>,
    /// The zone of times that have none: UTC, or an offset such as +01:00.
    #[arg(long, value_name = "ZONE", value_parser = zone, requires = "time")]
    #[arg(allow_hyphen_values = true)]
    pub time_zone: Option<FixedOffset>,
}

#[derive(Args, Default, PartialEq)]
#[command(next_help_heading = "CSV format, if it is not detected")]
pub struct CsvOptions {
    /// The separator of cells: one character, or tab.
    #[arg(long, value_name = "CHARACTER", value_parser = delimiter)]
    pub delimiter: Option<char>,
    /// The decimal mark. The other one then separates thousands.
    #[arg(long, value_name = "MARK")]
    pub decimal: Option<Decimal>,
    /// The line with the names of the columns. Those above it are left out.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub header_line: Option<u64>,
    /// The names of all columns, for a file without a header, or in place of --header-line's.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub columns: Vec<String>,
    /// Columns that are text, even if they look like numbers, such as zip,phone.
    #[arg(long, value_name = "COLUMNS", value_delimiter = ',')]
    pub text: Vec<String>,
    /// Columns that are numbers, even if they look like codes.
    #[arg(long, value_name = "COLUMNS", value_delimiter = ',')]
    pub number: Vec<String>,
    /// A text that means no value, such as n/a; repeatable.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    pub null: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub enum Decimal {
    /// 1,234.50
    Point,
    /// 1.234,50
    Comma,
}

fn encoding(name: &str) -> Result<&'static Encoding, &'static str> {
    let known = Encoding::for_label_no_replacement(name.as_bytes());
    known.ok_or("give a name such as utf-8, utf-16le, windows-1252, latin2, macintosh or shift_jis")
}

fn zone(text: &str) -> Result<FixedOffset, &'static str> {
    let is_utc = ["utc", "z"].iter().any(|name| text.eq_ignore_ascii_case(name));
    let offset = if is_utc { "+00:00" } else { text };
    offset.parse().map_err(|_| "give UTC, or an offset such as +01:00")
}

fn delimiter(text: &str) -> Result<char, &'static str> {
    let text = if matches!(text, "tab" | "\\t") { "\t" } else { text };
    let one = text.parse().ok().filter(|one| !matches!(one, '"' | '\r' | '\n'));
    one.ok_or("give one character, or tab")
}
