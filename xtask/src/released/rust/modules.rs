//! The modules of the workspace's libraries, and the definitions that paths in them refer to.

use std::{collections::BTreeMap, fs, path::Path};

use super::tokens::{self, Item, Token, split, word_at};
use crate::Result;

/// The most imports through which a name is followed. Glob imports can form cycles.
const IMPORTS_MAX: usize = 8;

/// One name of a `use` declaration.
pub struct Import {
    pub is_pub: bool,
    pub path: Vec<String>,
    /// The name that it gives, or `*`.
    pub name: String,
}

#[derive(Default)]
pub struct Module {
    pub items: Vec<Item>,
    pub imports: Vec<Import>,
}

/// What a path refers to.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Definition {
    Module(String),
    Item { module: String, index: usize },
}

/// All modules, by paths such as `handfast_wire::fence`.
#[derive(Default)]
pub struct Modules {
    pub by_path: BTreeMap<String, Module>,
    macros: BTreeMap<String, Item>,
}

impl Modules {
    /// Reads a library. The crates whose macros it uses must be read before it.
    pub fn read_crate(&mut self, name: &str, sources: &Path) -> Result<()> {
        self.read_module(name, &tokens::read(&fs::read_to_string(sources.join("lib.rs"))?), sources)
    }

    /// Reads a module whose submodules are in `directory`.
    pub fn read_module(&mut self, path: &str, tokens: &[Token], directory: &Path) -> Result<()> {
        for item in tokens::items(tokens) {
            let module = self.by_path.entry(path.into()).or_default();
            match item.keyword() {
                "use" => {
                    let is_pub = item.is_pub && !item.has("doc(hidden)");
                    read_imports(&item.tokens[1..], Vec::new(), is_pub, &mut module.imports);
                    continue;
                }
                "macro_rules" => drop(self.macros.insert(item.name().into(), item.clone())),
                "mod" => {
                    let directory = directory.join(item.name());
                    let inner = match item.body() {
                        Some(body) => body.into(),
                        None => read_file(&directory)?,
                    };
                    self.read_module(&format!("{path}::{}", item.name()), &inner, &directory)?;
                }
                _ => {
                    if let Some(expansion) = self.expand(&item) {
                        self.read_module(path, &expansion, directory)?;
                    }
                }
            }
            self.by_path.entry(path.into()).or_default().items.push(item);
        }
        Ok(())
    }

    /// Expands a call by the first rule of its macro, which takes either arguments between commas,
    /// or a list of public fields.
    fn expand(&self, call: &Item) -> Option<Vec<Token>> {
        let [.., name, Token::Word(mark), Token::Group(_, input)] = &call.tokens[..] else {
            return None;
        };
        let rule = self.macros.get(name.word()).filter(|_| mark == "!")?.body()?;
        let [Token::Group(_, pattern), _, Token::Group(_, template), ..] = rule else {
            return None;
        };
        let names = split(pattern, ",").into_iter().map(|parameter| word_at(parameter, 0));
        Some(substitute(template, &names.zip(split(input, ",")).collect(), input))
    }

    pub fn item(&self, definition: &Definition) -> Option<&Item> {
        let Definition::Item { module, index } = definition else { return None };
        self.by_path.get(module)?.items.get(*index)
    }

    /// The definitions of a path in a module: a function may have the name of a module. There are
    /// none for the names of third parties.
    pub fn resolve(&self, module: &str, path: &[String]) -> Vec<Definition> {
        self.resolve_within(module, path, IMPORTS_MAX)
    }

    fn resolve_within(&self, module: &str, path: &[String], imports: usize) -> Vec<Definition> {
        let mut found = vec![Definition::Module(module.into())];
        for (index, name) in path.iter().enumerate() {
            let Some(current) = found.iter().find_map(Definition::as_module) else {
                return Vec::new();
            };
            let named = match name.as_str() {
                "self" => Some(current),
                "super" => current.rsplit_once("::").map(|(parent, _)| parent),
                "crate" => Some(crate_name(current)),
                name => (index == 0 && self.by_path.contains_key(name)).then_some(name),
            };
            found = match named {
                Some(module) => vec![Definition::Module(module.into())],
                None => self.look_up(current, name, imports, false),
            };
        }
        found
    }

    fn look_up(&self, path: &str, name: &str, imports: usize, only_pub: bool) -> Vec<Definition> {
        let (Some(module), Some(imports)) = (self.by_path.get(path), imports.checked_sub(1)) else {
            return Vec::new();
        };
        let mut found: Vec<_> = (0..module.items.len())
            .filter(|index| module.items[*index].defines() == Some(name))
            .filter(|index| module.items[*index].is_pub || !only_pub)
            .map(|index| self.definition(path, index))
            .collect();
        let visible = module.imports.iter().filter(|import| import.is_pub || !only_pub);
        for import in visible.clone().filter(|import| import.name == name) {
            found.extend(self.resolve_within(path, &import.path, imports));
        }
        for import in visible.filter(|import| import.name == "*") {
            if found.is_empty() {
                // The path of a glob is not itself looked for in the other globs.
                let sources = self.resolve_within(path, &import.path, imports.min(1));
                for source in sources.iter().filter_map(Definition::as_module) {
                    let is_ancestor = path.starts_with(&format!("{source}::"));
                    found.extend(self.look_up(source, name, imports, !is_ancestor));
                }
            }
        }
        found
    }

    fn definition(&self, module: &str, index: usize) -> Definition {
        let item = &self.by_path[module].items[index];
        match item.keyword() {
            "mod" => Definition::Module(format!("{module}::{}", item.name())),
            _ => Definition::Item { module: module.into(), index },
        }
    }

    /// The names that a module offers to other crates, with their definitions.
    pub fn exports(&self, path: &str) -> Vec<(String, Vec<Definition>)> {
        let Some(module) = self.by_path.get(path) else { return Vec::new() };
        let mut exports = Vec::new();
        for (index, item) in module.items.iter().enumerate() {
            let name = item.defines().filter(|_| item.is_pub && !item.has("doc(hidden)"));
            exports.extend(name.map(|name| (name.into(), vec![self.definition(path, index)])));
        }
        for import in module.imports.iter().filter(|import| import.is_pub) {
            let found = self.resolve(path, &import.path);
            match found.iter().find_map(Definition::as_module) {
                Some(source) if import.name == "*" => exports.extend(self.exports(source)),
                _ => exports.push((import.name.clone(), found)),
            }
        }
        exports
    }
}

/// The first part of a module's path.
pub fn crate_name(module: &str) -> &str {
    module.split_once("::").map_or(module, |(name, _)| name)
}

impl Definition {
    pub fn crate_name(&self) -> &str {
        let (Self::Module(module) | Self::Item { module, .. }) = self;
        crate_name(module)
    }

    pub fn as_module(&self) -> Option<&str> {
        if let Self::Module(path) = self { Some(path) } else { None }
    }
}

impl Item {
    /// The name that it adds to its module.
    fn defines(&self) -> Option<&str> {
        let keywords = ["mod", "struct", "enum", "trait", "fn", "type", "const", "static"];
        keywords.contains(&self.keyword()).then(|| self.name())
    }
}

fn read_file(module: &Path) -> Result<Vec<Token>> {
    let source = fs::read_to_string(module.with_extension("rs"))
        .or_else(|_| fs::read_to_string(module.join("mod.rs")))
        .map_err(|error| format!("the module {}: {error}", module.display()))?;
    Ok(tokens::read(&source))
}

fn read_imports(tokens: &[Token], mut path: Vec<String>, is_pub: bool, into: &mut Vec<Import>) {
    for (index, token) in tokens.iter().enumerate() {
        match (token.inside('{'), token.word()) {
            (Some(list), _) => {
                for part in split(list, ",") {
                    read_imports(part, path.clone(), is_pub, into);
                }
                return;
            }
            (_, "*") => return into.push(Import { is_pub, path, name: "*".into() }),
            (_, "as") => {
                return into.push(Import { is_pub, path, name: word_at(tokens, index + 1).into() });
            }
            (_, "::") => {}
            (_, "self") if !path.is_empty() => {}
            (_, word) => path.push(word.into()),
        }
    }
    into.extend(path.last().cloned().map(|name| Import { is_pub, path, name }));
}

/// Fills in a macro's template. A repetition of public fields becomes the whole `input`.
fn substitute(
    template: &[Token],
    arguments: &BTreeMap<&str, &[Token]>,
    input: &[Token],
) -> Vec<Token> {
    let (mut expansion, mut rest) = (Vec::new(), template);
    while let [token, after @ ..] = rest {
        rest = after;
        match (token, after) {
            (Token::Word(mark), [Token::Group(_, repeated), _, after @ ..]) if mark == "$" => {
                if repeated.iter().any(|token| token.word() == "pub") {
                    expansion.extend_from_slice(input);
                }
                rest = after;
            }
            (Token::Group(bracket, inner), _) => {
                expansion.push(Token::Group(*bracket, substitute(inner, arguments, input)));
            }
            (Token::Word(word), _) => match arguments.get(word.as_str()) {
                Some(argument) => expansion.extend_from_slice(argument),
                None => expansion.push(token.clone()),
            },
        }
    }
    expansion
}
