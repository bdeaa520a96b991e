//! `handfast stream import`.

use std::path::PathBuf;

use clap::Args;

#[derive(Args)]
pub struct Import {
    /// JSON Lines: events, or rows if --stream is given; `-` for stdin.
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
    /// Columns with personal data, such as name,email. They are sealed.
    #[arg(long, value_name = "COLUMNS", value_delimiter = ',', requires = "stream")]
    pub personal: Vec<String>,
    /// The subject of the personal data; by default, the name of the stream.
    #[arg(long, value_name = "PATTERN", requires = "personal")]
    pub subject: Option<String>,
    /// Leave out rows whose streams have other events already, instead of stopping there.
    #[arg(long, requires = "stream")]
    pub skip_existing: bool,
}
