//! The SQL for MariaDB and MySQL. It has the rights of docs/reference/mariadb.md.

use handfast_server::logging::steers;

use super::{
    address::{Database, Kind},
    files::Secret,
    hash,
    plan::Place,
};

pub fn resource(
    place: &Place,
    database: &Database,
    password: &Secret,
    host: &str,
) -> Result<String, String> {
    let (name, kind, here) = (&place.name, database.kind.name(), id(&database.name)?);
    let user = format!("{}@{}", id(&database.user)?, id(host)?);
    let (other, login, rights, connection_admin) = match database.kind {
        Kind::Mysql => (
            "MariaDB, give `init` an address with mariadb://",
            format!("WITH caching_sha2_password AS '{}'", hash::caching_sha2(&password.text)),
            format!(
                "GRANT SELECT ON performance_schema.data_lock_waits TO {user};
-- To find the branches that a crash has left.
GRANT XA_RECOVER_ADMIN ON *.* TO {user};\n"
            ),
            "CONNECTION_ADMIN",
        ),
        _ => (
            "MySQL, give `init` an address with mysql://",
            format!("BY PASSWORD '{}'", hash::native(&password.text)),
            String::new(),
            "CONNECTION ADMIN",
        ),
    };
    let grants = grants(place, database, &user)?;
    Ok(format!(
        "-- `{name}`, {kind}. It can be repeated. For {other}.
SET NAMES utf8mb4;
-- The hash is that of the password in {name}.password. A user that exists keeps its password.
CREATE USER IF NOT EXISTS {user} IDENTIFIED {login};
-- To see which branch waits for which lock.
GRANT PROCESS ON *.* TO {user};
{rights}
-- Marks prove what became of a branch or a step. Never empty these tables.
CREATE TABLE IF NOT EXISTS {here}.handfast_marker (
    branch VARCHAR(64) CHARACTER SET ascii COLLATE ascii_bin NOT NULL PRIMARY KEY,
    at TIMESTAMP NOT NULL DEFAULT CURRENT_TIMESTAMP,
    gid VARCHAR(64) CHARACTER SET ascii COLLATE ascii_bin NULL,
    KEY (at), KEY (gid)
) ENGINE = InnoDB;
CREATE TABLE IF NOT EXISTS {here}.handfast_marker_steps (
    branch VARCHAR(64), op VARCHAR(24), gid VARCHAR(64) NOT NULL, value MEDIUMBLOB,
    at DATETIME NOT NULL DEFAULT CURRENT_TIMESTAMP, ended_s BIGINT NOT NULL DEFAULT 0,
    PRIMARY KEY (branch, op), KEY (ended_s, branch)
) ENGINE = InnoDB CHARACTER SET ascii COLLATE ascii_bin;
GRANT SELECT, INSERT, DELETE ON {here}.handfast_marker TO {user};
GRANT SELECT, INSERT, UPDATE, DELETE ON {here}.handfast_marker_steps TO {user};

-- Your tables. Leave out the rights that your statements do not need.
{grants}
-- For sessions, in which your application's own connection takes part. Its user must not be an
-- administrator, or after a switch-over it could still commit at the read-only server.
-- GRANT INSERT ON {here}.handfast_marker TO your_user;
-- GRANT {connection_admin} ON *.* TO {user};

-- The server's option file needs these, or a crash may lose what was committed:
--   innodb_flush_log_at_trx_commit = 1
--   sync_binlog = 1, and a binlog_format other than STATEMENT, if it has a binary log
"
    ))
}

fn grants(place: &Place, database: &Database, user: &str) -> Result<String, String> {
    let grant = |table: &str| {
        let (schema, table) = table.split_once('.').unwrap_or((&database.name, table));
        let (schema, table) = (id(schema)?, id(table)?);
        Ok(format!("GRANT SELECT, INSERT, UPDATE, DELETE ON {schema}.{table} TO {user};\n"))
    };
    match place.tables.as_slice() {
        [] => grant("your_table").map(|line| format!("-- {line}")),
        tables => tables.iter().map(|table| grant(table)).collect(),
    }
}

/// A name in quotes that mean the same in every `sql_mode`. They have no escapes, and some clients
/// take a backslash for a command of their own.
fn id(name: &str) -> Result<String, String> {
    if name.contains(|c| c == '\\' || steers(c)) {
        return Err(format!("the name {name:?} has a backslash or a control character"));
    }
    Ok(format!("`{}`", name.replace('`', "``")))
}
