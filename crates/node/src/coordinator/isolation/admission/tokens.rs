//! Splits a statement of PostgreSQL, MariaDB or MySQL into tokens, as far as [`super::rows`] needs
//! them. A statement that is split wrongly only gets a wrong place in a queue.

/// One token of a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Token<'a> {
    /// A keyword or a name.
    Word(&'a str),
    /// A name, without its quotes.
    Quoted(&'a str),
    /// A number, or a string without its quotes.
    Literal(&'a str),
    /// A parameter, counted from 0.
    Param(usize),
    /// Any other character.
    Sign(u8),
}

impl<'a> Token<'a> {
    /// Whether it is this keyword.
    pub(super) fn is(self, keyword: &str) -> bool {
        matches!(self, Self::Word(word) if word.eq_ignore_ascii_case(keyword))
    }

    /// Whether it is one of these keywords.
    pub(super) fn is_any(self, keywords: &[&str]) -> bool {
        matches!(self, Self::Word(_)) && keywords.iter().any(|keyword| self.is(keyword))
    }

    /// The name that it may be.
    pub(super) fn name(self) -> Option<&'a str> {
        match self {
            Self::Word(name) | Self::Quoted(name) => Some(name),
            _ => None,
        }
    }
}

/// The tokens of a statement, without comments and semicolons.
pub(super) fn tokens(text: &str) -> impl Iterator<Item = Token<'_>> {
    let (bytes, mut at, mut marks) = (text.as_bytes(), 0, 0);
    std::iter::from_fn(move || {
        loop {
            let (start, first) = (at, *bytes.get(at)?);
            at += 1;
            let end_of = |end: &str| text[at..].find(end).map_or(text.len(), |length| at + length);
            match (first, bytes.get(at)) {
                (..=b' ' | b';', _) => {}
                (b'-', Some(b'-')) => at = end_of("\n"),
                (b'/', Some(b'*')) => at = end_of("*/") + 2,
                (b'\'' | b'"' | b'`', _) => {
                    let end = closing_quote(bytes, at, first);
                    at = end + 1;
                    let quoted = if first == b'\'' { Token::Literal } else { Token::Quoted };
                    return Some(quoted(&text[start + 1..end]));
                }
                (b'?', _) => {
                    marks += 1;
                    return Some(Token::Param(marks - 1));
                }
                _ if is_in_word(first) => {
                    let is_number = first.is_ascii_digit();
                    let is_part = |byte: &&u8| is_in_word(**byte) || is_number && **byte == b'.';
                    at += bytes[at..].iter().take_while(is_part).count();
                    let word = &text[start..at];
                    let number = word.strip_prefix('$').and_then(|n| n.parse::<usize>().ok());
                    return Some(match number {
                        Some(number) => Token::Param(number.wrapping_sub(1)),
                        None if is_number => Token::Literal(word),
                        None => Token::Word(word),
                    });
                }
                _ => return Some(Token::Sign(first)),
            }
        }
    })
}

fn is_in_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..)
}

/// The position of the quote that ends a quoted text, or the length if there is none. A doubled
/// quote does not end it.
fn closing_quote(bytes: &[u8], mut at: usize, quote: u8) -> usize {
    while let Some(&byte) = bytes.get(at) {
        match byte == quote {
            true if bytes.get(at + 1) == Some(&quote) => at += 2,
            true => return at,
            false => at += 1,
        }
    }
    bytes.len()
}

/// The position of the first token outside of parentheses that is wanted.
pub(super) fn find(tokens: &[Token], is_wanted: impl Fn(Token) -> bool) -> Option<usize> {
    let mut depth = 0_isize;
    tokens.iter().position(|&token| {
        depth -= isize::from(token == Token::Sign(b')'));
        let is_found = depth == 0 && is_wanted(token);
        depth += isize::from(token == Token::Sign(b'('));
        is_found
    })
}

/// The tokens before and after the first one that [`find`] finds.
pub(super) fn split_once<'t, 'a>(
    tokens: &'t [Token<'a>],
    is_separator: impl Fn(Token) -> bool,
) -> Option<(&'t [Token<'a>], &'t [Token<'a>])> {
    find(tokens, is_separator).map(|at| (&tokens[..at], &tokens[at + 1..]))
}

/// The parts between the separators that are outside of parentheses.
pub(super) fn split<'t, 'a>(
    tokens: &'t [Token<'a>],
    is_separator: impl Fn(Token) -> bool,
) -> impl Iterator<Item = &'t [Token<'a>]> {
    let mut rest = Some(tokens);
    std::iter::from_fn(move || {
        let all = rest.take()?;
        let Some((part, after)) = split_once(all, &is_separator) else { return Some(all) };
        rest = Some(after);
        Some(part)
    })
}

/// If the tokens begin with a parenthesis: those in it, and those after it.
pub(super) fn parenthesis<'t, 'a>(
    tokens: &'t [Token<'a>],
) -> Option<(&'t [Token<'a>], &'t [Token<'a>])> {
    let (open, after) = split_once(tokens, |token| token == Token::Sign(b')'))?;
    Some((open.strip_prefix(&[Token::Sign(b'(')])?, after))
}
