//! Defines the roles that an API token can have.
//!
//! The settings give each token a role, and the server compares it with the role that a route
//! needs. The roles are ordered, so the order of the variants decides the rights.

/// The role of a token. Each role includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// May read `/metrics`, and nothing else.
    Metrics,
    /// May read.
    Read,
    /// May run, extend, commit and abort transactions, and run sagas.
    Write,
    /// May do everything. docs/settings.md lists the requests of each role.
    Operate,
}

impl Role {
    /// The role with this name.
    pub fn parse(word: &str) -> Option<Self> {
        match word {
            "metrics" => Some(Self::Metrics),
            "read" => Some(Self::Read),
            "write" => Some(Self::Write),
            "operate" => Some(Self::Operate),
            _ => None,
        }
    }

    /// The name of the role.
    pub fn name(self) -> &'static str {
        match self {
            Self::Metrics => "metrics",
            Self::Read => "read",
            Self::Write => "write",
            Self::Operate => "operate",
        }
    }
}
