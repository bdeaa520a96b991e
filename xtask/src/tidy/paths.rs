//! The items of its own crate that a source file names.

/// A path that a file names.
#[derive(Debug, PartialEq, Eq)]
pub struct Named<'a> {
    /// From the root of the crate.
    pub path: Vec<&'a str>,
    pub line: usize,
    /// The name that a `use` gives it.
    pub used_as: Option<&'a str>,
}

/// A word or a sign, and its line.
type Token<'a> = (&'a str, usize);

/// The paths in the text of a module that begin with `crate` or `super`, and those of each `use`.
/// Another crate's name is taken for a child of the module. A module `tests` is left out.
pub fn named<'a>(text: &'a str, module: &[&'a str]) -> Vec<Named<'a>> {
    let tokens = tokens(text);
    let (mut rest, mut found) = (&tokens[..], Vec::new());
    // For each open brace, the module that it begins.
    let mut braces: Vec<Option<&str>> = Vec::new();
    while let Some(((word, _), after)) = rest.split_first() {
        let mut before = std::mem::replace(&mut rest, after);
        match (*word, after) {
            ("mod", [(name, _), ("{", _), body @ ..]) => {
                braces.push(Some(name));
                rest = body;
            }
            ("{", _) => braces.push(None),
            ("}", _) => drop(braces.pop()),
            ("use", _) | ("crate" | "super", [("::", _), ..]) => {
                let is_use = *word == "use";
                before = if is_use { after } else { before };
                let here: Vec<_> = module.iter().chain(braces.iter().flatten()).copied().collect();
                let (is_test, known) = (here.contains(&"tests"), found.len());
                rest = tree(before, here, is_use, &mut found);
                found.truncate(if is_test { known } else { found.len() });
            }
            _ => {}
        }
    }
    found
}

/// Reads a path, which may end in a list of further ones. Returns what follows it.
fn tree<'t, 'a>(
    mut tokens: &'t [Token<'a>],
    mut path: Vec<&'a str>,
    is_use: bool,
    found: &mut Vec<Named<'a>>,
) -> &'t [Token<'a>] {
    while let [(word, line), rest @ ..] = tokens {
        tokens = rest;
        match *word {
            "{" => {
                while let [(next, _), rest @ ..] = tokens {
                    tokens = match *next {
                        "}" => return rest,
                        "," => rest,
                        _ => tree(tokens, path.clone(), is_use, found),
                    };
                }
            }
            "crate" => path.clear(),
            "super" => drop(path.pop()),
            "self" => {}
            name => path.push(name),
        }
        let used_as = match tokens {
            [("::", _), rest @ ..] => {
                tokens = rest;
                continue;
            }
            [("as", _), (name, _), rest @ ..] if is_use => {
                tokens = rest;
                Some(*name)
            }
            _ => path.last().copied().filter(|_| is_use),
        };
        found.push(Named { path, line: *line, used_as });
        break;
    }
    tokens
}

/// The words and signs of a text, without comments and literals.
fn tokens(text: &str) -> Vec<Token<'_>> {
    let (mut rest, mut line, mut tokens) = (text, 1, Vec::new());
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    while let Some(first) = rest.chars().next() {
        let skipped = skipped(rest);
        let length = skipped.unwrap_or_else(|| match first {
            ':' if rest.starts_with("::") => 2,
            _ if is_word(first) => rest.find(|c| !is_word(c)).unwrap_or(rest.len()),
            _ => first.len_utf8(),
        });
        let (token, after) = rest.split_at(length);
        if skipped.is_none() && !first.is_whitespace() {
            tokens.push((token, line));
        }
        line += token.matches('\n').count();
        rest = after;
    }
    tokens
}

/// The length of the comment or literal with which a text begins.
fn skipped(text: &str) -> Option<usize> {
    let until = |from: usize, end: &str| {
        Some(text.get(from..)?.find(end).map_or(text.len(), |at| from + at + end.len()))
    };
    let raw = text.strip_prefix("br").or_else(|| text.strip_prefix('r'));
    if let Some(raw) = raw.filter(|raw| raw.trim_start_matches('#').starts_with('"')) {
        let hashes = &raw[..raw.find('"')?];
        return until(text.len() - raw.len() + hashes.len() + 1, &format!("\"{hashes}"));
    }
    let mut chars = text.char_indices();
    match (chars.next()?.1, chars.clone().next()?.1) {
        ('/', '/') => until(2, "\n"),
        ('/', '*') => until(2, "*/"),
        ('\'', '\\') => until(3, "'"),
        // Otherwise it is a lifetime.
        ('\'', _) => chars.nth(1).filter(|(_, end)| *end == '\'').map(|(at, _)| at + 1),
        ('"', _) => loop {
            match chars.next()? {
                (at, '"') => return Some(at + 1),
                (_, '\\') => drop(chars.next()),
                _ => {}
            }
        },
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn paths(text: &str) -> Vec<String> {
        let told = |named: Named<'_>| format!("{} {}", named.line, named.path.join("::"));
        named(text, &["a", "b"]).into_iter().map(told).collect()
    }

    #[test]
    fn paths_are_read_from_the_root() {
        let text = "use crate::{c::{self, D as E},\n f};\nmod g { use super::super::h::*; }\n\
                    pub(crate) fn i<'a>() { super::j::<'a>() }";
        assert_eq!(paths(text), ["1 c", "1 c::D", "2 f", "3 a::h::*", "4 a::j::<"]);
    }

    #[test]
    fn comments_texts_and_tests_name_nothing() {
        let text = r##"// crate::c
            const D: (&str, &str, char, char) = ("\" crate::e", r#"" crate::f"#, '"', '\'');
            mod tests { fn g() { '}'; } use crate::h; } /* crate::i */ use crate::j;"##;
        assert_eq!(paths(text), ["3 j"]);
    }

    #[test]
    fn a_text_may_end_anywhere() {
        let text =
            "use crate::{a::{b as c, ä}}; '\\'' 'ä' br#\"\"# \"\\ä\" /* */ mod d { super::e }";
        for (end, _) in text.char_indices() {
            assert!(named(&text[..end], &[]).iter().all(|named| named.line == 1));
        }
        assert_eq!(paths(text), ["1 a::b", "1 a::ä", "1 a::b::e"]);
    }
}
