//! Takes an address apart. No message quotes it, since it may have a password.

use percent_encoding::percent_decode_str;
use serde::Serialize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    Postgres,
    Mariadb,
    Mysql,
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Self::Postgres => "PostgreSQL",
            Self::Mariadb => "MariaDB",
            Self::Mysql => "MySQL",
        }
    }
}

pub struct Address {
    /// Without its password.
    pub url: String,
    pub password: Option<String>,
    pub database: Option<Database>,
}

pub struct Database {
    pub kind: Kind,
    pub hosts: String,
    pub user: String,
    pub name: String,
    /// PostgreSQL: where names without a schema are.
    pub schema: String,
}

impl Address {
    /// `url` has passed the checks of a configuration.
    pub fn parse(url: &str) -> Result<Self, String> {
        let (scheme, rest) = url.split_once("://").ok_or("not an address")?;
        let (authority, tail) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        let (login, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
        // The secret of HTTP is a bearer token, and not a password.
        let (url, user, password) = match login.split_once(':').filter(|_| !scheme.contains("http"))
        {
            Some((user, password)) => (format!("{scheme}://{user}@{hosts}{tail}"), user, password),
            None => (url.to_owned(), login, ""),
        };
        let password = Some(decoded(password)?).filter(|password| !password.is_empty());
        if password.as_ref().is_some_and(|password| password.contains(['\r', '\n', '\0'])) {
            return Err("the password has a line break or a NUL".into());
        }
        let kind = match scheme {
            "postgres" | "postgresql" => Kind::Postgres,
            "mariadb" => Kind::Mariadb,
            "mysql" => Kind::Mysql,
            _ => return Ok(Self { url, password, database: None }),
        };
        let (path, query) = tail.split_once('?').unwrap_or((tail, ""));
        let (user, name) = (decoded(user)?, decoded(path.strip_prefix('/').unwrap_or_default())?);
        if user.is_empty() || name.is_empty() || user.contains('\0') || name.contains('\0') {
            return Err(format!("name the user and the database: {scheme}://USER@HOST/DATABASE"));
        }
        let database = Database { kind, hosts: hosts.into(), user, name, schema: schema(query)? };
        Ok(Self { url, password, database: Some(database) })
    }
}

/// Refuses parameters that would make the node use other names than the SQL has.
fn schema(query: &str) -> Result<String, String> {
    let mut schema = "public".to_owned();
    for (key, value) in query.split('&').filter_map(|part| part.split_once('=')) {
        match decoded(key)?.as_str() {
            "schema" => schema = decoded(value)?,
            key @ ("user" | "password" | "dbname") => {
                return Err(format!("write `{key}` in its place: USER:PASSWORD@HOST/DATABASE"));
            }
            "options" if decoded(value)?.contains("search_path") => {
                return Err("name the schema with `?schema=NAME`, and not in `options`".into());
            }
            _ => {}
        }
    }
    Ok(schema)
}

fn decoded(text: &str) -> Result<String, String> {
    let decoded = percent_decode_str(text).decode_utf8();
    decoded.map(Into::into).map_err(|_| "a part of the address is not UTF-8".into())
}
