//! How a fence reaches a resource: in a statement, or in the header `Handfast-Fence`, an item as
//! defined for structured fields (RFC 9651).

use http::HeaderMap;

use crate::{
    Fence,
    header::{BadCall, decoded, one, unquoted},
};

/// The highest fencing token: JSON, Lua and JavaScript hold no higher number exactly.
pub const TOKEN_MAX: u64 = (1 << 53) - 1;

/// The SQL dialect of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// PostgreSQL.
    Postgres,
    /// MySQL and MariaDB.
    Mysql,
    /// SQLite.
    Sqlite,
}

/// The statement that guards a transaction. Its parameters are the name of the lock and the token;
/// in MySQL the token is given twice.
///
/// It locks the row of the lock until the transaction ends, also if the token is the same again.
pub fn statement(dialect: Dialect) -> &'static str {
    // Each is one line, because `handfast lock guard` prints it in a comment.
    let line = match dialect {
        Dialect::Postgres => include_str!("fence/postgres.sql"),
        // The assignments run in this order. The name is always stored in the same encoding,
        // whatever the connection's is.
        Dialect::Mysql => include_str!("fence/mysql.sql"),
        Dialect::Sqlite => include_str!("fence/sqlite.sql"),
    };
    line.trim_ascii_end()
}

impl Fence {
    /// The name of the header.
    pub const HEADER: &str = "handfast-fence";

    /// The fence of a grant: the name of the lock, and the grant's fencing token.
    pub fn new(lock: &str, token: u64) -> Self {
        Self { lock: lock.into(), token }
    }

    /// The value of the header: `"orders/42";token="1766452345123456"`. The token is a string,
    /// because integers of structured fields have 15 digits at most.
    ///
    /// If a string cannot hold the name, it is a display string: `%"caf%c3%a9";token="8812"`.
    pub fn header(&self) -> String {
        let Self { lock, token } = self;
        // Handfast looks for `{{name}}` in the headers of calls, so no brace may be left in it.
        let is_plain = |byte: u8| matches!(byte, b' '..=b'~') && !b"\"\\{".contains(&byte);
        if lock.bytes().all(is_plain) {
            return format!("\"{lock}\";token=\"{token}\"");
        }
        // Display strings need lower-case digits, which `percent_encoding` does not write.
        let encoded = lock.bytes().map(|byte| match is_plain(byte) && byte != b'%' {
            true => char::from(byte).into(),
            false => format!("%{byte:02x}"),
        });
        format!("%\"{}\";token=\"{token}\"", encoded.collect::<String>())
    }

    /// Reads the fence of a request.
    ///
    /// # Errors
    /// The header is missing, repeated or wrong.
    pub fn from_headers(headers: &HeaderMap) -> Result<Self, BadCall> {
        let must = "the name of a lock and its fencing token: \"orders/42\";token=\"8812\"";
        let text = one(headers, Self::HEADER)?;
        Self::read(text.trim()).ok_or(BadCall::Invalid { name: Self::HEADER, must })
    }

    fn read(text: &str) -> Option<Self> {
        let (lock, parameters) = match text.strip_prefix('%') {
            Some(encoded) => {
                let (name, parameters) = encoded.strip_prefix('"')?.split_once('"')?;
                (decoded(name)?, parameters)
            }
            None => unquoted(text.strip_prefix('"')?)?,
        };
        let token = parameters.strip_prefix(';')?.trim_start().strip_prefix("token=\"")?;
        let (token, _) = unquoted(token)?;
        let is_number = token.bytes().all(|byte| byte.is_ascii_digit());
        let token = token.parse().ok().filter(|token| is_number && (1..=TOKEN_MAX).contains(token));
        Some(Self { lock, token: token? }).filter(|fence| !fence.lock.is_empty())
    }
}
