//! A look at the first words of a caller's statement.
//!
//! This does not parse SQL. It refuses commands that would end the branch, and finds statements
//! that certainly leave nothing behind in the session.

use handfast_core::{vote::Cause::Request, vote::Refusal, work::Statement};

use crate::{
    refusal::{self, refusal},
    sql::{
        excerpt,
        token::{Token, mysql_tokens},
    },
};

/// Commands after which a session is as it was before, once the transaction is over.
const TIDY: [&str; 7] = ["SELECT", "INSERT", "UPDATE", "DELETE", "REPLACE", "WITH", "VALUES"];

/// Refuses commands that may not be part of a branch.
pub(super) fn check(statement: &Statement) -> Result<(), Refusal> {
    let not_allowed = |what: &str| {
        let message = format!("{what} may not be part of a branch: {}", excerpt(&statement.text));
        Err(refusal(refusal::SQL_NOT_ALLOWED, Request, message))
    };
    match first_word(&statement.text).as_deref() {
        None => not_allowed("a statement that starts with an executable comment"),
        // They would start, end or prepare the branch itself, hide another command, or leave its
        // database. What would commit by itself (DDL) the server refuses within XA.
        Some(
            word @ ("BEGIN" | "BINLOG" | "COMMIT" | "DEALLOCATE" | "EXECUTE" | "KILL" | "PREPARE"
            | "RELEASE" | "ROLLBACK" | "SAVEPOINT" | "START" | "USE" | "XA"),
        ) => not_allowed(word),
        Some(_) => Ok(()),
    }
}

/// Whether the session can be used again after it: no settings, variables, temporary tables.
pub(super) fn is_tidy(statement: &Statement) -> bool {
    // A variable may be set in the middle of any statement.
    !statement.text.contains('@')
        && first_word(&statement.text).is_some_and(|word| TIDY.contains(&word.as_str()))
}

/// Whether it is a `SELECT`.
pub(super) fn is_select(statement: &Statement) -> bool {
    first_word(&statement.text).is_some_and(|word| word == "SELECT")
}

/// Whether it looks like one that only reads, and locks nothing. It may still call a function that
/// does.
pub(super) fn only_reads(statement: &Statement) -> bool {
    let locks = has_pair(&statement.text, |one, two| one.is("FOR") && two.is("UPDATE"))
        || locks_shared(statement)
        || takes_named_lock(statement);
    is_select(statement) && !locks
}

/// Whether it locks what it reads in share mode.
pub(super) fn locks_shared(statement: &Statement) -> bool {
    has_pair(&statement.text, |one, two| {
        (one.is("FOR") && two.is("SHARE")) || (one.is("LOCK") && two.is("IN"))
    })
}

fn has_pair(text: &str, is: impl Fn(Token<'_>, Token<'_>) -> bool) -> bool {
    let next = mysql_tokens(text, true).skip(1);
    mysql_tokens(text, true).zip(next).any(|((_, one), (_, two))| is(one, two))
}

/// Whether it takes a lock that belongs to its session, not to its transaction.
pub(super) fn takes_named_lock(statement: &Statement) -> bool {
    mysql_tokens(&statement.text, true).any(|(_, token)| token.is("GET_LOCK"))
}

/// Whether it makes a table that goes with the session, or may: a procedure does so without a word
/// of it here.
pub(super) fn makes_temporary_table(statement: &Statement) -> bool {
    mysql_tokens(&statement.text, true).any(|(_, token)| token.is_any(&["CALL", "TEMPORARY"]))
}

/// The correction for parameters that are written as for PostgreSQL. Only used when the server has
/// refused the statement: a column may have such a name.
pub(super) fn foreign_parameters(text: &str) -> Option<String> {
    let is_numbered = |word: &str| {
        let digits = word.strip_prefix('$').unwrap_or_default();
        !digits.is_empty() && digits.bytes().all(|digit| digit.is_ascii_digit())
    };
    mysql_tokens(text, true).find_map(|(_, token)| match token {
        Token::Word(word) if is_numbered(word) => {
            Some(format!("MariaDB and MySQL: write ? instead of {word}"))
        }
        _ => None,
    })
}

/// The first word in capitals, behind comments and brackets; empty if there is none. `None` if a
/// comment that the server executes comes first.
pub(super) fn first_word(text: &str) -> Option<String> {
    let mut tokens = mysql_tokens(text, true).map(|(_, token)| token);
    match tokens.find(|token| !matches!(token, Token::Sign('(' | ';'))) {
        Some(Token::Executable) => None,
        Some(Token::Word(word)) => Some(word.to_ascii_uppercase()),
        _ => Some(String::new()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn statement(text: &str) -> Statement {
        Statement { text: text.into(), ..Statement::default() }
    }

    #[test]
    fn the_first_word_is_found_behind_comments() {
        let table = [
            ("COMMIT", Some("COMMIT")),
            (" \n\t; commit and chain", Some("COMMIT")),
            ("-- a\n#b\n rollback", Some("ROLLBACK")),
            ("/* a */ (select 1)", Some("SELECT")),
            ("/*! commit */", None),
            ("/*M!100000 xa end */", None),
            ("/* never closed commit", Some("")),
            ("xa\u{a0}end", Some("XA")),
            ("", Some("")),
        ];
        for (text, word) in table {
            assert_eq!(first_word(text).as_deref(), word, "{text}");
        }
    }

    #[test]
    fn commands_that_end_the_branch_are_refused() {
        for text in ["Commit", "/**/XA END 'x'", "start transaction", "execute immediate 'xa'"] {
            assert!(check(&statement(text)).is_err(), "{text}");
        }
        for text in ["select 1", "with a as (select 1) select * from a", "committed", "call p()"] {
            assert!(check(&statement(text)).is_ok(), "{text}");
        }
    }

    #[test]
    fn reads_that_lock_are_known() {
        for text in ["select 1", "(select 'for update' -- for update\n)", "SELECT `for` `update`"] {
            assert!(only_reads(&statement(text)), "{text}");
        }
        for text in [
            "select * from t for update",
            "select * from t FOR /* a */ share nowait",
            "select * from t lock in share mode",
            "select get_lock('a', 1)",
            "update t set a = 1",
            "with a as (select 1) select * from a",
        ] {
            assert!(!only_reads(&statement(text)), "{text}");
        }
    }

    #[test]
    fn only_plain_statements_are_tidy() {
        for text in ["select 1", "insert into t values (1)", "(select 2)"] {
            assert!(is_tidy(&statement(text)), "{text}");
        }
        for text in ["set x = 1", "select @a := 1", "call p()", "create temporary table t (a int)"]
        {
            assert!(!is_tidy(&statement(text)), "{text}");
        }
    }
}
