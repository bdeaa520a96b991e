//! Lists the public names of the Rust crates from their source.
//!
//! The compiler's own listing would need another build of the node, which `embedded` contains. So
//! this does not see what only the compiler knows, such as whether a type is `Send`.

mod modules;
mod tokens;

use std::{collections::BTreeMap, fs, path::Path};

use super::listing::Listing;
use crate::Result;
use modules::{Definition, Modules, crate_name};
use tokens::{Item, Token, items, split, split_generics, text, word_at};

/// The directories of the crates that users' programs import. The others use macros of the first.
const PUBLIC_CRATES: [&str; 3] = ["wire", "client", "embedded"];

/// The names that the public crates below `root` define or re-export.
pub fn list(root: &Path) -> Result<Listing> {
    let crates = root.join("crates");
    let mut names = PUBLIC_CRATES.map(String::from).to_vec();
    for entry in fs::read_dir(&crates)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if !names.contains(&name) && crates.join(&name).join("src/lib.rs").exists() {
            names.push(name);
        }
    }
    let mut modules = Modules::default();
    for name in names {
        let library = format!("handfast_{}", name.replace('-', "_"));
        modules.read_crate(&library, &crates.join(name).join("src"))?;
    }
    let mut lister = Lister::new(&modules);
    for name in PUBLIC_CRATES {
        lister.list_crate(name, &format!("handfast_{name}"));
        let manifest = fs::read_to_string(crates.join(name).join("Cargo.toml"))?;
        let lines = manifest.lines().skip_while(|line| *line != "[features]").skip(1);
        let features = lines.take_while(|line| !line.starts_with('['));
        for (feature, _) in features.filter_map(|line| line.split_once(" = [")) {
            lister.listing.add(name, "", [format!("feature {feature}")]);
        }
    }
    Ok(lister.listing)
}

struct Lister<'a> {
    modules: &'a Modules,
    /// The `impl` blocks of each type and trait.
    implementations: BTreeMap<Definition, Vec<&'a Item>>,
    listing: Listing,
}

/// The parts of `impl<GENERICS> TRAIT for TARGET where BOUNDS`.
struct ImplHead<'a> {
    implemented: Option<&'a [Token]>,
    target: &'a [Token],
    /// The whole, if it has generic types, whose bounds then apply to its methods.
    generic: Option<String>,
}

impl<'a> ImplHead<'a> {
    fn of(item: &'a Item) -> Self {
        let (generics, rest) = split_generics(&item.head()[item.keyword_index() + 1..]);
        let parts = split(split(rest, "where").first().copied().unwrap_or_default(), "for");
        let is_lifetime = |it: &Token| it.word().starts_with(['\'', '<', '>', ',']);
        Self {
            implemented: parts.first().copied().filter(|_| parts.len() > 1),
            target: parts.last().copied().unwrap_or_default(),
            generic: (!generics.iter().all(is_lifetime)).then(|| text(item.head())),
        }
    }
}

/// The path at the start of a type, such as `a::B` of `&a::B<C>`.
fn type_path(tokens: &[Token]) -> Vec<String> {
    let words = tokens.iter().map(Token::word).take_while(|word| *word != "<");
    let is_name = |word: &&str| !["::", "&", "mut", "dyn"].contains(word) && !word.contains('\'');
    words.filter(is_name).map(Into::into).collect()
}

impl<'a> Lister<'a> {
    fn new(modules: &'a Modules) -> Self {
        let mut implementations: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (path, module) in &modules.by_path {
            for item in module.items.iter().filter(|item| item.keyword() == "impl") {
                let head = ImplHead::of(item);
                let resolve = |tokens| modules.resolve(path, &type_path(tokens));
                let traits = head.implemented.map(resolve).unwrap_or_default();
                if traits.iter().filter_map(|it| modules.item(it)).any(|it| !it.is_pub) {
                    continue;
                }
                // For a type of another crate, the block belongs to its trait.
                let mut owners = resolve(head.target);
                owners.retain(|owner| owner.crate_name() == crate_name(path));
                if owners.is_empty() {
                    owners = traits;
                }
                for owner in owners {
                    implementations.entry(owner).or_default().push(item);
                }
            }
        }
        Self { modules, implementations, listing: Listing::default() }
    }

    fn list_crate(&mut self, name: &str, path: &str) {
        self.list_module(name, path);
        let modules = self.modules.by_path.iter();
        for (_, module) in modules.filter(|(it, _)| crate_name(it) == path) {
            for item in module.items.iter().filter(|item| item.has("macro_export")) {
                if !item.has("doc(hidden)") {
                    self.listing.add(&format!("{name}::{}!", item.name()), "", []);
                }
            }
        }
    }

    fn list_module(&mut self, name: &str, path: &str) {
        for (export, definitions) in self.modules.exports(path) {
            let name = format!("{name}::{export}");
            self.listing.add(&name, "", []);
            for definition in definitions {
                match definition.as_module() {
                    // A whole crate is listed under its own name.
                    Some(path) if !path.contains("::") => {
                        self.listing.add(&name, "", [format!("crate {path}")]);
                    }
                    Some(path) => self.list_module(&name, path),
                    None => self.list_item(&name, &definition),
                }
            }
        }
    }

    fn list_item(&mut self, name: &str, definition: &Definition) {
        let modules = self.modules;
        let Some(item) = modules.item(definition).filter(|item| item.is_pub) else { return };
        let after_name = &item.head()[item.keyword_index() + 2..];
        match item.keyword() {
            "struct" => self.list_fields(name, "", item, after_name, false),
            "enum" => self.list_variants(name, item, after_name),
            "trait" => self.list_trait(name, item, after_name),
            _ => self.listing.add(name, "", [signature(item)]),
        }
        // A renamed type keeps its members under its alias.
        if let ("type", "=", Definition::Item { module, .. }) =
            (item.keyword(), word_at(after_name, 0), definition)
        {
            for target in modules.resolve(module, &type_path(&after_name[1..])) {
                self.list_item(name, &target);
            }
        }
        for derived in item.attributes.iter().filter_map(|it| it.split_once("derive(")) {
            let traits = derived.1.split(')').next().unwrap_or_default().split(", ");
            self.listing.add(name, "", traits.map(String::from));
        }
        for block in self.implementations.get(definition).cloned().unwrap_or_default() {
            self.list_implementation(name, block, item.keyword() == "trait");
        }
    }

    /// Lists a struct, or with a `member` a variant.
    fn list_fields(&mut self, name: &str, member: &str, item: &Item, head: &[Token], all: bool) {
        let tuple = split_generics(head).1.first().and_then(|token| token.inside('('));
        let generics = if tuple.is_some() { split_generics(head).0 } else { head };
        let shape = if tuple.is_some() { "()" } else { item.body().map_or("", |_| "{}") };
        let (mut required, mut is_exhaustive) = (Vec::new(), !item.has("non_exhaustive"));
        let fields = split(item.body().or(tuple).unwrap_or_default(), ",");
        for (index, field) in fields.into_iter().map(Item::new).enumerate() {
            let (field_name, field_type) = match (tuple, &field.tokens[..]) {
                (None, [name, _, rest @ ..]) => (name.word().into(), text(rest)),
                (_, tokens) => (index.to_string(), text(tokens)),
            };
            is_exhaustive &= field.is_pub || all;
            if (field.is_pub || all) && !field.has("doc(hidden)") {
                self.listing.add(name, &format!("{member}.{field_name}"), [field_type]);
            }
            required.push(field_name);
        }
        let generics = (!all).then(|| format!("struct{}", text(generics)));
        self.listing.add(name, member, generics);
        if is_exhaustive {
            self.listing.add(name, member, [format!("literal{shape}"), requires(&required)]);
        }
    }

    fn list_variants(&mut self, name: &str, item: &Item, head: &[Token]) {
        self.listing.add(name, "", [format!("enum{}", text(head))]);
        let mut required = Vec::new();
        for variant in split(item.body().unwrap_or_default(), ",").into_iter().map(Item::new) {
            let variant_name = word_at(&variant.tokens, 0);
            let head = variant.head().get(1..).unwrap_or_default();
            self.list_fields(name, &format!("::{variant_name}"), &variant, head, true);
            required.push(variant_name.into());
        }
        if !item.has("non_exhaustive") {
            self.listing.add(name, "", [requires(&required)]);
        }
    }

    fn list_trait(&mut self, name: &str, item: &Item, head: &[Token]) {
        let mut required = Vec::new();
        for member in items(item.body().unwrap_or_default()) {
            if member.body().is_none() && split(&member.tokens, "=").len() == 1 {
                required.push(member.name().into());
            }
            if !member.has("doc(hidden)") {
                self.listing.add(name, &format!("::{}", member.name()), [signature(&member)]);
            }
        }
        self.listing.add(name, "", [format!("trait{}", text(head)), requires(&required)]);
    }

    fn list_implementation(&mut self, name: &str, block: &Item, is_of_trait: bool) {
        let ImplHead { implemented, target, generic } = ImplHead::of(block);
        if let Some(implemented) = implemented {
            // Written as for `derive`, which may replace it.
            let short =
                if is_of_trait { format!("for {}", text(target)) } else { text(implemented) };
            self.listing.add(name, "", [generic.unwrap_or(short)]);
            return;
        }
        for member in items(block.body().unwrap_or_default()) {
            if member.is_pub && !member.has("doc(hidden)") && !block.has("doc(hidden)") {
                let facts = [signature(&member)].into_iter().chain(generic.clone());
                self.listing.add(name, &format!("::{}", member.name()), facts);
            }
        }
    }
}

fn requires(names: &[String]) -> String {
    format!("requires {}", names.join(" ")).trim_end().into()
}

/// A function, constant or alias, without its name, its value and the names of its parameters.
fn signature(item: &Item) -> String {
    let (keywords, rest) = item.head().split_at(item.keyword_index() + 1);
    let rest = rest.get(1..).unwrap_or_default();
    let (generics, after) = split_generics(rest);
    match (item.keyword(), after) {
        ("fn", [Token::Group(_, parameters), result @ ..]) => {
            let types = split(parameters, ",").into_iter().map(|parameter| {
                let colon = parameter.iter().position(|token| token.word() == ":");
                let start = colon.map_or(usize::from(word_at(parameter, 0) == "mut"), |at| at + 1);
                text(&parameter[start..])
            });
            let types = types.collect::<Vec<_>>().join(", ");
            format!("{}{}({types}){}", text(keywords), text(generics), text(result))
        }
        ("type", _) => format!("type{}", text(rest)),
        (keyword, _) => {
            format!("{keyword}{}", text(split(rest, "=").first().copied().unwrap_or_default()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RELEASED: &str = r##"
        mod inner {
            pub struct Open { pub a: u8 }
            #[non_exhaustive] pub struct Growing { pub a: u8 }
            pub enum Kind { A, B { c: u8 } }
            pub trait Store { fn get(&self); }
            impl Open { pub fn new(a: u8) -> Self { let _ = ('}', r#"}"#, "\"}"); Self { a } } }
        }
        pub use inner::*;
        macro_rules! methods { ($of:ty) => { impl $of { pub fn undo(self) {} } }; }
        methods!(Growing);
    "##;

    fn listing(source: &str) -> Listing {
        let mut modules = Modules::default();
        modules.read_module("a", &tokens::read(source), Path::new("")).unwrap();
        let mut lister = Lister::new(&modules);
        lister.list_crate("a", "a");
        lister.listing
    }

    fn broken_by(old: &str, new: &str) -> Vec<String> {
        assert!(RELEASED.contains(old), "{old}");
        let today = listing(&RELEASED.replace(old, new));
        listing(RELEASED).differences(&today).into_keys().collect()
    }

    #[test]
    fn a_change_that_breaks_a_program_is_named() {
        for (old, new, name) in [
            ("Open { pub a: u8 }", "Open { pub a: u8, pub b: u8 }", "a::Open"),
            ("Open { pub a: u8 }", "Open { pub a: u8, b: u8 }", "a::Open"),
            ("Growing { pub a: u8 }", "Growing { pub a: u16 }", "a::Growing.a"),
            ("Kind { A,", "Kind { A, C,", "a::Kind"),
            ("{ c: u8 }", "{ c: u8, d: u8 }", "a::Kind::B"),
            ("pub enum", "#[non_exhaustive] pub enum", "a::Kind"),
            ("pub enum", "pub(crate) enum", "a::Kind"),
            ("fn get(&self);", "fn get(&self); fn put(&self);", "a::Store"),
            ("new(a: u8)", "new(a: u8, b: u8)", "a::Open::new"),
            ("methods!(Growing);", "", "a::Growing::undo"),
        ] {
            assert_eq!(broken_by(old, new), [name], "{new}");
        }
    }

    #[test]
    fn additions_and_moves_pass() {
        for (old, new) in [
            ("Growing { pub a: u8 }", "Growing { pub a: u8, pub b: u8 }"),
            ("fn get(&self);", "fn get(&self) {} fn put(&self) {}"),
            ("new(a: u8)", "new(mut renamed: core::primitive::u8,)"),
            ("inner", "moved"),
            ("pub enum Kind", "pub type Kind = Renamed; pub enum Renamed"),
        ] {
            assert_eq!(broken_by(old, new), [""; 0], "{new}");
        }
    }
}
