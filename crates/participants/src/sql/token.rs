//! The tokens of a statement, for all databases.

/// One word of a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Token<'a> {
    /// A keyword, a name, or digits.
    Word(&'a str),
    /// A quoted name.
    Quoted(&'a str),
    /// A string; where the server says so, a name in double quotes.
    Text,
    /// A parameter: `?` or `$1`.
    Param,
    /// The start of a comment whose content is executed.
    Executable,
    /// Any other character.
    Sign(char),
}

impl<'a> Token<'a> {
    /// Whether it is this keyword, given in capitals.
    pub(crate) fn is(self, keyword: &str) -> bool {
        matches!(self, Self::Word(word) if word.eq_ignore_ascii_case(keyword))
    }

    /// Whether it is one of these keywords, given in capitals.
    pub(crate) fn is_any(self, keywords: &[&str]) -> bool {
        keywords.iter().any(|keyword| self.is(keyword))
    }

    /// The name that it may be.
    pub(crate) fn name(self) -> Option<&'a str> {
        match self {
            Self::Word(name) | Self::Quoted(name) => Some(name),
            _ => None,
        }
    }
}
