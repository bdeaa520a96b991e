//! The grammar of statements that may be keyed. Nothing else is read.
//!
//! ```text
//! statement = INSERT INTO table ["(" columns ")"] VALUES row {"," row} [returning]
//!           | UPDATE table SET column "=" sum {"," column "=" sum} where [returning]
//!           | DELETE FROM table where [returning]
//!           | SELECT ("*" | sums) FROM table where FOR UPDATE          (PostgreSQL)
//! where     = WHERE condition {AND condition}
//! condition = sum comparison sum | sum IS [NOT] NULL
//! sum       = term {operator term}
//! term      = column | literal | parameter ["::" type] | CAST "(" parameter AS type ")"
//!           | "-" term | "(" sum ")"
//! returning = RETURNING ("*" | sums)
//! ```

use std::collections::HashSet;

use super::{
    Dialect, Kind,
    words::{Word, words},
};

/// Most terms within each other.
const DEPTH_MAX: usize = 16;
const OPERATORS: [&str; 6] = ["+", "-", "*", "/", "%", "||"];
const COMPARISONS: [&str; 6] = ["<", "<=", ">", ">=", "<>", "!="];
/// Values that read no table.
const CONSTANTS: [&str; 6] =
    ["null", "true", "false", "default", "current_timestamp", "current_date"];
/// Words that are no column, even if the table has one of this name.
const NO_COLUMNS: [&str; 19] = [
    "current_catalog",
    "current_role",
    "current_schema",
    "current_time",
    "current_user",
    "binary",
    "interval",
    "localtime",
    "localtimestamp",
    "not",
    "rownum",
    "select",
    "session_user",
    "sysdate",
    "system_user",
    "user",
    "utc_date",
    "utc_time",
    "utc_timestamp",
];
/// Types to which a parameter may be cast, besides those that have a [`Kind`]. A cast to another
/// may run a user's function.
const TYPES: [&str; 12] = [
    "bool",
    "boolean",
    "date",
    "decimal",
    "float4",
    "float8",
    "interval",
    "json",
    "jsonb",
    "numeric",
    "timestamp",
    "timestamptz",
];

/// A table as a statement names it, with letters as the server takes them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct TableName {
    pub(crate) schema: Option<String>,
    pub(crate) name: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Verb {
    #[default]
    Insert,
    Update,
    Delete,
    /// `SELECT … FOR UPDATE`.
    Lock,
}

/// A value that is the same for all rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Value {
    Param(usize),
    /// A parameter with a cast.
    Cast(Kind),
    Number(String),
    Text,
}

/// What a statement does.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Shape {
    pub(super) verb: Verb,
    pub(super) table: TableName,
    /// All that it names as columns.
    pub(super) names: Vec<String>,
    /// Its conditions of the form `column = value`.
    pub(super) equal: Vec<(String, Value)>,
    /// Its assignments of the form `column = column ± value`.
    pub(super) added: Vec<(String, Value)>,
}

/// A sum, as far as its form matters.
enum Sum {
    Column(String),
    Value(Value),
    /// `column ± value`.
    Added(String, Value),
    Other,
}

pub(super) fn read(dialect: Dialect, text: &str) -> Option<Shape> {
    let words = words(dialect, text)?;
    let mut parser = Parser { dialect, rest: &words, shape: Shape::default() };
    parser.statement()?;
    parser.takes(";");
    parser.rest.is_empty().then_some(parser.shape)
}

struct Parser<'a> {
    dialect: Dialect,
    rest: &'a [Word<'a>],
    shape: Shape,
}

impl<'a> Parser<'a> {
    fn statement(&mut self) -> Option<()> {
        if self.takes("insert") {
            self.insert()?;
        } else if self.takes("update") {
            self.update()?;
        } else if self.takes("delete") {
            self.need("from")?;
            self.table(Verb::Delete)?;
            self.conditions()?;
        } else {
            return self.lock();
        }
        if self.takes("returning") { self.returned() } else { Some(()) }
    }

    fn insert(&mut self) -> Option<()> {
        self.need("into")?;
        self.table(Verb::Insert)?;
        if self.takes("(") {
            self.list(",", |parser| parser.column().map(drop))?;
            self.need(")")?;
        }
        self.need("values")?;
        self.list(",", |parser| {
            parser.need("(")?;
            parser.list(",", |parser| parser.sum(0).map(drop))?;
            parser.need(")")
        })
    }

    fn update(&mut self) -> Option<()> {
        self.table(Verb::Update)?;
        self.need("set")?;
        let mut assigned = HashSet::new();
        self.list(",", |parser| {
            // In MySQL a second assignment could take the first one back.
            let column = parser.column().filter(|column| !assigned.contains(column))?;
            parser.need("=")?;
            if let Sum::Added(to, value) = parser.sum(0)?
                && to == column
            {
                parser.shape.added.push((to, value));
            }
            assigned.insert(column);
            Some(())
        })?;
        self.conditions()
    }

    fn lock(&mut self) -> Option<()> {
        self.need("select").filter(|()| self.dialect == Dialect::Postgres)?;
        // The table comes first, since columns may be qualified with it.
        let from = self.rest.iter().position(|word| is(word, "from"))?;
        let (returned, behind) = self.rest.split_at(from);
        self.rest = &behind[1..];
        self.table(Verb::Lock)?;
        self.conditions()?;
        self.need("for")?;
        self.need("update")?;
        let end = std::mem::replace(&mut self.rest, returned);
        self.returned()?;
        std::mem::replace(&mut self.rest, end).is_empty().then_some(())
    }

    fn returned(&mut self) -> Option<()> {
        if self.takes("*") {
            return Some(());
        }
        self.list(",", |parser| {
            parser.sum(0)?;
            if parser.takes("as") { parser.name().map(drop) } else { Some(()) }
        })
    }

    fn conditions(&mut self) -> Option<()> {
        self.need("where")?;
        self.list("and", |parser| {
            let left = parser.sum(0)?;
            if parser.takes("is") {
                parser.takes("not");
                return parser.need("null");
            }
            if !parser.takes("=") {
                COMPARISONS.iter().find(|sign| parser.takes(sign))?;
                return parser.sum(0).map(drop);
            }
            if let (Sum::Column(name), Sum::Value(value)) | (Sum::Value(value), Sum::Column(name)) =
                (left, parser.sum(0)?)
            {
                parser.shape.equal.push((name, value));
            }
            Some(())
        })
    }

    fn sum(&mut self, depth: usize) -> Option<Sum> {
        let mut sum = self.term(depth)?;
        while let Some(operator) = OPERATORS.into_iter().find(|sign| self.takes(sign)) {
            sum = match (sum, operator, self.term(depth)?) {
                (Sum::Column(name), "+" | "-", Sum::Value(value)) => Sum::Added(name, value),
                _ => Sum::Other,
            };
        }
        Some(sum)
    }

    fn term(&mut self, depth: usize) -> Option<Sum> {
        if depth > DEPTH_MAX {
            return None;
        }
        if self.takes("-") {
            return self.term(depth + 1).map(|_| Sum::Other);
        }
        if self.takes("(") {
            self.sum(depth + 1)?;
            return self.need(")").map(|()| Sum::Other);
        }
        if CONSTANTS.iter().any(|constant| self.takes(constant)) {
            return Some(Sum::Other);
        }
        if self.takes("cast") {
            self.need("(")?;
            self.next().filter(|word| matches!(word, Word::Param(_)))?;
            self.need("as")?;
            let value = self.cast()?;
            return self.need(")").map(|()| Sum::Value(value));
        }
        let value = match *self.rest.first()? {
            Word::Param(at) => Value::Param(at),
            Word::Number(number) => Value::Number(number.into()),
            Word::Text => Value::Text,
            _ => return self.column().map(Sum::Column),
        };
        self.next();
        match value {
            Value::Param(_) if self.takes("::") => self.cast().map(Sum::Value),
            value => Some(Sum::Value(value)),
        }
    }

    fn cast(&mut self) -> Option<Value> {
        let Word::Bare(name) = self.next()? else { return None };
        let name = name.to_ascii_lowercase();
        let kind = Kind::of_postgres(&name);
        if kind == Kind::Other && !TYPES.contains(&name.as_str()) {
            return None;
        }
        if self.takes("(") {
            self.list(",", |parser| matches!(parser.next()?, Word::Number(_)).then_some(()))?;
            self.need(")")?;
        }
        Some(Value::Cast(if self.dialect == Dialect::Postgres { kind } else { Kind::Other }))
    }

    fn table(&mut self, verb: Verb) -> Option<()> {
        let first = self.name()?;
        self.shape.verb = verb;
        self.shape.table = match self.takes(".") {
            true => TableName { schema: Some(first), name: self.name()? },
            false => TableName { schema: None, name: first },
        };
        Some(())
    }

    fn column(&mut self) -> Option<String> {
        if let Word::Bare(word) = self.rest.first()? {
            let word = word.to_ascii_lowercase();
            if NO_COLUMNS.contains(&word.as_str()) {
                return None;
            }
        }
        let mut name = self.name()?;
        if name == self.shape.table.name && self.takes(".") {
            name = self.name()?;
        }
        if self.dialect == Dialect::Mysql {
            name.make_ascii_lowercase();
        }
        self.shape.names.push(name.clone());
        Some(name)
    }

    fn name(&mut self) -> Option<String> {
        match self.next()? {
            Word::Bare(name) if self.dialect == Dialect::Postgres => {
                Some(name.to_ascii_lowercase())
            }
            Word::Bare(name) | Word::Quoted(name) => Some(name.into()),
            _ => None,
        }
    }

    fn list(&mut self, between: &str, mut item: impl FnMut(&mut Self) -> Option<()>) -> Option<()> {
        item(self)?;
        while self.takes(between) {
            item(self)?;
        }
        Some(())
    }

    fn need(&mut self, wanted: &str) -> Option<()> {
        self.takes(wanted).then_some(())
    }

    /// Goes past this keyword or sign, if it comes next.
    fn takes(&mut self, wanted: &str) -> bool {
        self.rest.first().is_some_and(|word| is(word, wanted)) && self.next().is_some()
    }

    fn next(&mut self) -> Option<Word<'a>> {
        self.rest.split_off_first().copied()
    }
}

fn is(word: &Word<'_>, wanted: &str) -> bool {
    matches!(word, Word::Bare(text) | Word::Sign(text) if text.eq_ignore_ascii_case(wanted))
}
