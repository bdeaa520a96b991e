//! Rust source as tokens and items. Only declarations are understood, and bodies are skipped.

/// A word, literal or operator, or the tokens between a pair of brackets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Token {
    Word(String),
    Group(char, Vec<Token>),
}

impl Token {
    /// Its text, which is empty for a group.
    pub fn word(&self) -> &str {
        match self {
            Self::Word(word) => word,
            Self::Group(..) => "",
        }
    }

    /// Its content, if it is a group with this opening bracket.
    pub fn inside(&self, bracket: char) -> Option<&[Self]> {
        match self {
            Self::Group(opening, tokens) if *opening == bracket => Some(tokens),
            _ => None,
        }
    }
}

/// The tokens of a file, without its comments.
pub fn read(mut source: &str) -> Vec<Token> {
    read_group(&mut source)
}

fn read_group(source: &mut &str) -> Vec<Token> {
    let mut tokens = Vec::new();
    loop {
        *source = source.trim_start();
        let Some(first) = source.chars().next() else { return tokens };
        let (word, rest) = source.split_at(token_length(source, first));
        *source = rest;
        match first {
            '(' | '[' | '{' => tokens.push(Token::Group(first, read_group(source))),
            ')' | ']' | '}' => return tokens,
            '/' if word.len() > 1 => {}
            _ => tokens.push(Token::Word(word.into())),
        }
    }
}

fn is_in_word(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

fn token_length(source: &str, first: char) -> usize {
    let through = |from: usize, end: &str| {
        source[from..].find(end).map_or(source.len(), |at| from + at + end.len())
    };
    let word_end =
        |from: usize| source[from..].find(|it| !is_in_word(it)).map_or(source.len(), |n| from + n);
    match source.as_bytes() {
        [b'/', b'/', ..] => through(2, "\n"),
        [b'/', b'*', ..] => through(2, "*/"),
        [b':', b':', ..] | [b'-' | b'=', b'>', ..] => 2,
        [b'\'', b'\\', ..] => through(3, "'"),
        [b'\'', ..] if source.chars().nth(2) == Some('\'') => through(2 + extra_bytes(source), "'"),
        [b'\'' | b'$', ..] => word_end(1),
        [b'"', rest @ ..] => {
            let mut is_escaped = false;
            let end = rest.iter().position(|byte| {
                let is_end = *byte == b'"' && !is_escaped;
                is_escaped = *byte == b'\\' && !is_escaped;
                is_end
            });
            end.map_or(source.len(), |at| at + 2)
        }
        [b'r', b'#' | b'"', ..] | [b'b', b'r', b'#' | b'"', ..] => {
            let (start, rest) = source.split_at(word_end(0));
            let hashes = &rest[..rest.len() - rest.trim_start_matches('#').len()];
            let content = start.len() + hashes.len();
            if source[content..].starts_with('"') {
                through(content + 1, &format!("\"{hashes}"))
            } else {
                word_end(content)
            }
        }
        _ if is_in_word(first) => word_end(0),
        _ => first.len_utf8(),
    }
}

/// How many bytes beyond one the character of a literal such as `'ä'` has.
fn extra_bytes(literal: &str) -> usize {
    literal.chars().nth(1).map_or(0, |letter| letter.len_utf8() - 1)
}

/// The tokens as text. The modules in paths are left out, so that a type may move.
pub fn text(tokens: &[Token]) -> String {
    let mut all = String::new();
    let mut rest = tokens;
    while let [token, after @ ..] = rest {
        rest = after;
        let is_module = token.word().starts_with(|it: char| it.is_lowercase() || it == '$');
        match token {
            _ if is_module && word_at(after, 0) == "::" => rest = &after[1..],
            Token::Group(bracket, inner) => {
                let closing = [('(', ')'), ('[', ']')].iter().find(|pair| pair.0 == *bracket);
                all += &format!("{bracket}{}{}", text(inner), closing.map_or('}', |pair| pair.1));
            }
            Token::Word(word) => match word.as_str() {
                "," if after.is_empty() || word_at(after, 0) == ">" => {}
                "::" if all.is_empty() || all.ends_with([' ', '<', '&']) => {}
                "," | ":" => all.extend([word.as_str(), " "]),
                "->" | "+" | "=" | "where" => all.extend([" ", word, " "]),
                _ if all.ends_with(is_in_word) && word.starts_with(is_in_word) => {
                    all.extend([" ", word]);
                }
                _ => all += word,
            },
        }
    }
    all
}

/// The word at this index, or an empty text.
pub fn word_at(tokens: &[Token], index: usize) -> &str {
    tokens.get(index).map_or("", Token::word)
}

/// Splits at a word that is outside of angle brackets, and drops empty parts.
pub fn split<'a>(tokens: &'a [Token], separator: &str) -> Vec<&'a [Token]> {
    let mut depth = 0_usize;
    let parts = tokens.split(|token| {
        match token.word() {
            "<" => depth += 1,
            ">" => depth = depth.saturating_sub(1),
            _ => {}
        }
        depth == 0 && token.word() == separator
    });
    parts.filter(|part| !part.is_empty()).collect()
}

/// Divides tokens into the `<…>` at their start, if any, and the rest.
pub fn split_generics(tokens: &[Token]) -> (&[Token], &[Token]) {
    let mut depth = 0;
    let end = tokens.iter().position(|token| {
        depth += i32::from(token.word() == "<") - i32::from(token.word() == ">");
        depth == 0
    });
    tokens.split_at(end.filter(|end| *end > 0).map_or(0, |end| end + 1))
}

/// A declaration, a field or a variant.
#[derive(Clone)]
pub struct Item {
    /// Such as `derive(Clone, Debug)`.
    pub attributes: Vec<String>,
    /// It has `pub`, without a restriction.
    pub is_pub: bool,
    /// The tokens after its visibility, without a final `;`.
    pub tokens: Vec<Token>,
}

impl Item {
    pub fn new(mut tokens: &[Token]) -> Self {
        let mut attributes = Vec::new();
        while word_at(tokens, 0) == "#" {
            let length = if word_at(tokens, 1) == "!" { 3 } else { 2 };
            attributes.extend(tokens.get(length - 1).and_then(|it| it.inside('[')).map(text));
            tokens = tokens.get(length..).unwrap_or_default();
        }
        let has_pub = word_at(tokens, 0) == "pub";
        let scope = tokens.get(1).and_then(|token| token.inside('(')).unwrap_or_default();
        let is_restricted = has_pub && ["crate", "super", "in"].contains(&word_at(scope, 0));
        let tokens = &tokens[usize::from(has_pub) + usize::from(is_restricted)..];
        let tokens = tokens.strip_suffix(&[Token::Word(";".into())]).unwrap_or(tokens);
        Self { attributes, is_pub: has_pub && !is_restricted, tokens: tokens.into() }
    }

    pub fn has(&self, attribute: &str) -> bool {
        self.attributes.iter().any(|it| it == attribute)
    }

    /// The index of its keyword, after qualifiers such as `async`.
    pub fn keyword_index(&self) -> usize {
        let is_qualifier = |token: &&Token| ["async", "const", "unsafe"].contains(&token.word());
        let count = self.tokens.iter().take_while(is_qualifier).count();
        if ["fn", "impl", "trait"].contains(&word_at(&self.tokens, count)) { count } else { 0 }
    }

    pub fn keyword(&self) -> &str {
        word_at(&self.tokens, self.keyword_index())
    }

    pub fn name(&self) -> &str {
        let is_macro = self.keyword() == "macro_rules";
        word_at(&self.tokens, self.keyword_index() + 1 + usize::from(is_macro))
    }

    /// The tokens in its final braces.
    pub fn body(&self) -> Option<&[Token]> {
        self.tokens.last()?.inside('{')
    }

    /// The tokens before its final braces.
    pub fn head(&self) -> &[Token] {
        &self.tokens[..self.tokens.len() - usize::from(self.body().is_some())]
    }
}

/// The declarations of a module, a trait or an `impl`, except those for tests.
pub fn items(tokens: &[Token]) -> Vec<Item> {
    let (mut items, mut start) = (Vec::new(), 0);
    for (index, token) in tokens.iter().enumerate() {
        let ends_with_braces = token.inside('{').is_some() && word_at(tokens, index + 1) != ";";
        if ends_with_braces || token.word() == ";" {
            items.push(Item::new(&tokens[start..=index]));
            start = index + 1;
        }
    }
    items.retain(|item| !item.has("cfg(test)"));
    items
}
