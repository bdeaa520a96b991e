//! Checks whether a server can take part, and whether something would harm it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tokio::time::timeout;

use super::{
    application,
    connect::{Server, WARNINGS_KEPT, Warnings},
    engines::Engines,
    errors,
    marker::{Form, Marker},
    sessions::{Session, Sessions, Stopped},
    step, waits, xa,
};
use crate::{
    Finding,
    Level::{Error, Ok as Fine, Warning},
    refusal::LOGIN_REFUSED,
};

/// The first MariaDB whose prepared branches outlive their session.
const MARIADB_MIN: (u16, u16, u16) = (10, 5, 2);
/// The first MySQL whose binary log and engine agree after a crash in the middle of XA.
const MYSQL_MIN: (u16, u16, u16) = (8, 0, 30);
/// Most time to look.
const CHECK_TIMEOUT: Duration = Duration::from_secs(15);
/// Most tables that a finding names.
const NAMED_MAX: usize = 5;
/// The server's settings that matter.
const SETTINGS: &str = "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('log_bin', 'read_only', \
    'super_read_only', 'innodb_read_only', 'innodb_flush_log_at_trx_commit', 'sync_binlog', \
    'wsrep_on', 'default_storage_engine', 'xa_detach_on_prepare', 'binlog_do_db', \
    'binlog_ignore_db', 'binlog_format', 'performance_schema') \
    OR Variable_name LIKE 'replicate\\_%'";

/// Connects and looks.
pub(super) async fn check(
    sessions: &Arc<Sessions>,
    marker: &Marker,
    engines: &Engines,
) -> Vec<Finding> {
    let failed = |message: String| {
        vec![Finding::new(Error, "check_failed", message, "look at the server's log")]
    };
    let look = async {
        let mut session = match sessions.fresh().await {
            Ok(session) => session,
            Err(why) if why.code == LOGIN_REFUSED => {
                let cure = "correct user, password or database";
                return vec![Finding::new(Error, "login_refused", why.message, cure)];
            }
            Err(why) => {
                let cure = crate::tls::UNREACHABLE_CURE;
                return vec![Finding::new(Error, "unreachable", why.message, cure)];
            }
        };
        match findings(&mut session, marker, engines, sessions.connections_max).await {
            Ok(found) => {
                session.give_back();
                found
            }
            Err(stopped) => failed(errors::in_words(&stopped.error)),
        }
    };
    let late = |_| failed(format!("no answer within {CHECK_TIMEOUT:?}"));
    timeout(CHECK_TIMEOUT, look).await.unwrap_or_else(late)
}

async fn findings(
    session: &mut Session,
    marker: &Marker,
    engines: &Engines,
    connections_max: usize,
) -> Result<Vec<Finding>, Stopped> {
    let sets = session.batch("SELECT VERSION(), CURRENT_USER()").await?;
    let version: String = xa::cell(&sets, 0).unwrap_or_default();
    let user: String = xa::cell(&sets, 1).unwrap_or_default();
    let rows = session.batch(SETTINGS).await?.into_iter().flatten();
    let settings: BTreeMap<String, String> = rows.filter_map(|row| waits::pair(&row)).collect();
    let name = if session.server.mariadb { "MariaDB" } else { "MySQL" };
    let mut found = vec![Finding::new(Fine, "reachable", format!("{name} {version}"), "")];
    found.extend(judge(session.server, &settings));
    let given = session.server.connections;
    if given < connections_max {
        let message = format!(
            "the server gives this user {given} connections, and `connections_max` is \
             {connections_max}: branches wait for each other"
        );
        let cure = "raise max_connections or the user's MAX_USER_CONNECTIONS, or lower \
                    `connections_max`";
        found.push(Finding::new(Warning, "connections", message, cure));
    }
    if let Err(stopped) = xa::prepared(session).await {
        server_said(&stopped)?;
        let message = format!("user {user} may not list prepared branches (XA RECOVER)");
        let cure = format!("GRANT XA_RECOVER_ADMIN ON *.* TO {}", quoted(&user));
        found.push(Finding::new(Error, "permission", message, cure));
    }
    if let Err(stopped) = session.batch(&waits::listing(session)).await {
        server_said(&stopped)?;
        let message = format!(
            "user {user} may not see who waits for whose locks, so a deadlock that runs through \
             several databases ends only when a lock wait times out"
        );
        let cure = seeing_waits(session.server.mariadb, &user);
        found.push(Finding::new(Warning, "waits_hidden", message, cure));
    }
    // An administrator's session could write even to a read-only server.
    if session.takes_writes().await? {
        found.extend(rights(session, marker, &user).await?);
    }
    found.extend(step::find(session, marker).await?.as_ref().map(crate::step::finding));
    engines.read(session).await?;
    found.extend(lasting(engines, marker));
    if found.iter().all(|one| one.level != Error) {
        application::check(session, &mut found).await?;
    }
    Ok(found)
}

/// The rights to read the lists of [`waits`]. MySQL keeps one of them in another schema.
fn seeing_waits(mariadb: bool, user: &str) -> String {
    let user = quoted(user);
    let process = format!("GRANT PROCESS ON *.* TO {user}");
    match mariadb {
        true => process,
        false => format!("{process}; GRANT SELECT ON performance_schema.* TO {user}"),
    }
}

/// Tries what every branch does, up to but not including the prepare.
async fn rights(
    session: &mut Session,
    marker: &Marker,
    user: &str,
) -> Result<Option<Finding>, Stopped> {
    let tried = match marker.ensure(session).await {
        Ok(()) => session.batch(&marker.trial(session)).await.map(drop),
        failed => failed,
    };
    let Err(stopped) = tried else { return Ok(nameless(marker)) };
    server_said(&stopped)?;
    // The trial may have left its branch open.
    session.is_tainted = true;
    let message = format!("a branch cannot leave its mark: {}", errors::in_words(&stopped.error));
    let table = &marker.name;
    let cure = format!("GRANT CREATE, SELECT, INSERT, DELETE ON {table} TO {}", quoted(user));
    Ok(Some(Finding::new(Error, "permission", message, cure)))
}

/// Tables that do not roll back.
fn lasting(engines: &Engines, marker: &Marker) -> Option<Finding> {
    let marker = &marker.name;
    if engines.has(marker) {
        let message =
            "marks would stay when a branch is rolled back: the marker table is not InnoDB";
        let cure = format!("ALTER TABLE {marker} ENGINE = InnoDB");
        return Some(Finding::new(Error, "marker_engine", message, cure));
    }
    let tables = engines.all();
    let first = tables.first()?;
    let names: Vec<_> = tables.iter().take(NAMED_MAX).map(|name| &**name).collect();
    let more = if tables.len() > NAMED_MAX { " and others" } else { "" };
    let message =
        format!("no branch may write to tables that do not roll back: {}{more}", names.join(", "));
    let table = first.split(" (").next().unwrap_or_default();
    let cure = format!("ALTER TABLE {table} ENGINE = InnoDB");
    Some(Finding::new(Warning, "table_engine", message, cure))
}

/// Whether marks cannot name their transactions.
fn nameless(marker: &Marker) -> Option<Finding> {
    let message = "marks do not name their transactions: the marker table has no column gid, \
                   and this user may not add it, or the table was in use; after a lost log, the \
                   marks cannot distinguish repeated requests from new ones";
    (marker.form() == Form::Plain)
        .then(|| Finding::new(Warning, "marks_without_gid", message, marker.addition()))
}

/// Findings from version and settings alone.
fn judge(server: Server, settings: &BTreeMap<String, String>) -> Vec<Finding> {
    let facts = Facts { server, settings };
    let mut found = Vec::new();
    let mut add = |level, code, message: &str, cure: String| {
        found.push(Finding::new(level, code, message, cure));
    };
    if server.mariadb && server.version < MARIADB_MIN {
        let message = "a prepared branch is rolled back with its session before MariaDB 10.5.2";
        add(Error, "version_too_old", message, "upgrade to MariaDB 10.5 or later".into());
    }
    if !server.mariadb && server.version < MYSQL_MIN {
        let message = "a crash may leave binary log and tables different before MySQL 8.0.30";
        add(Error, "version_too_old", message, "upgrade to MySQL 8.0.30 or later".into());
    }
    if facts.on("wsrep_on") {
        let message = "it is a Galera node, and Galera does not take XA";
        add(Error, "galera", message, "use a server without Galera".into());
    }
    for name in ["read_only", "super_read_only", "innodb_read_only"] {
        // Newer servers have more words for on.
        if settings.contains_key(name) && !facts.is(name, "OFF") && !facts.is(name, "0") {
            let message = format!("it takes no writes ({name} is on)");
            add(Error, "read_only", &message, facts.set(name, "OFF"));
        }
    }
    if !server.mariadb && server.version >= MYSQL_MIN && !server.detaches {
        let message = "xa_detach_on_prepare is off: each prepared branch keeps a connection";
        add(Warning, "attached", message, facts.set("xa_detach_on_prepare", "ON"));
    }
    if !facts.is("innodb_flush_log_at_trx_commit", "1") {
        let message = "prepared or committed work may be lost in a crash \
                       (innodb_flush_log_at_trx_commit is not 1)";
        add(Warning, "not_durable", message, facts.set("innodb_flush_log_at_trx_commit", "1"));
    }
    if !facts.is("default_storage_engine", "InnoDB") {
        let message = "new tables do not take part in transactions (default_storage_engine)";
        add(Warning, "default_engine", message, facts.set("default_storage_engine", "InnoDB"));
    }
    if !server.mariadb && facts.is("performance_schema", "OFF") {
        let message = "performance_schema is off, so the server does not show who waits for whose \
                       locks: a deadlock that runs through several databases ends only when a lock \
                       wait times out";
        let cure = "set performance_schema = ON in the server's option file, and restart it";
        add(Warning, "performance_schema_off", message, cure.into());
    }
    if let Warnings::Limited(kept) = server.warnings {
        let message = format!(
            "the server keeps only {kept} warnings of a statement (max_error_count): a statement \
             with so many is refused, because it may have changed a value"
        );
        let cure = facts.set("max_error_count", &WARNINGS_KEPT.to_string());
        add(Warning, "warnings_hidden", &message, cure);
    }
    found.extend(binary_log(facts));
    found
}

/// Findings about replicas.
fn binary_log(facts: Facts<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut add = |level, code, message: &str, cure: String| {
        found.push(Finding::new(level, code, message, cure));
    };
    if facts.on("log_bin") && !facts.is("sync_binlog", "1") {
        let message = "after a crash, the binary log may lack branches (sync_binlog is not 1)";
        add(Warning, "binlog_not_durable", message, facts.set("sync_binlog", "1"));
    }
    if facts.server.mariadb && facts.on("log_bin") {
        let message = "MariaDB does not repair prepared branches from its binary log after a \
                       crash: replicas may differ, do not fail over to them";
        add(Warning, "binlog", message, String::new());
    }
    if facts.on("log_bin") && facts.is("binlog_format", "STATEMENT") {
        let message = "the binary log holds statements, and those of a branch stop replicas; so no \
                       branch is begun (binlog_format is STATEMENT)";
        add(Error, "binlog_format", message, facts.set("binlog_format", "ROW"));
    }
    if has_replication_filter(facts.settings) {
        let message = "replication filters do not work together with XA";
        add(Warning, "replication_filters", message, "remove the filters".into());
    }
    found
}

/// A server, and how it is set.
#[derive(Clone, Copy)]
struct Facts<'a> {
    server: Server,
    settings: &'a BTreeMap<String, String>,
}

impl Facts<'_> {
    fn is(self, name: &str, value: &str) -> bool {
        self.settings.get(name).is_some_and(|set| set.eq_ignore_ascii_case(value))
    }

    fn on(self, name: &str) -> bool {
        self.is(name, "ON") || self.is(name, "1")
    }

    /// How to set it for good.
    fn set(self, name: &str, value: &str) -> String {
        match self.server.mariadb {
            true => {
                format!("SET GLOBAL {name} = {value}; and the same in the server's option file")
            }
            false => format!("SET PERSIST {name} = {value}"),
        }
    }
}

fn has_replication_filter(settings: &BTreeMap<String, String>) -> bool {
    settings.iter().any(|(name, value)| {
        let filters = name.starts_with("replicate_")
            && !name.starts_with("replicate_annotate")
            && !name.starts_with("replicate_events");
        let logs = matches!(name.as_str(), "binlog_do_db" | "binlog_ignore_db");
        (filters || logs) && !value.is_empty()
    })
}

/// Returns an error that is no answer of the server.
fn server_said(stopped: &Stopped) -> Result<(), Stopped> {
    if errors::number(&stopped.error) > 0 {
        return Ok(());
    }
    let error = mysql_async::DriverError::ConnectionClosed.into();
    Err(Stopped { done: 0, error })
}

/// `user@host` as it is written in a GRANT.
pub(super) fn quoted(user: &str) -> String {
    match user.rsplit_once('@') {
        Some((name, host)) => format!("'{name}'@'{host}'"),
        None => format!("'{user}'"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: [(&str, &str); 5] = [
        ("log_bin", "OFF"),
        ("read_only", "OFF"),
        ("innodb_flush_log_at_trx_commit", "1"),
        ("default_storage_engine", "InnoDB"),
        ("replicate_do_db", ""),
    ];

    fn codes(
        mariadb: bool,
        version: (u16, u16, u16),
        change: &[(&str, &str)],
    ) -> Vec<&'static str> {
        let settings = GOOD.iter().chain(change);
        let settings = settings.map(|(name, value)| ((*name).into(), (*value).into())).collect();
        let detaches = change.contains(&("xa_detach_on_prepare", "ON"));
        let server = Server { mariadb, version, detaches, ..Server::default() };
        let found = judge(server, &settings);
        found.into_iter().map(|finding| finding.code).collect()
    }

    #[test]
    fn a_good_server_has_no_findings() {
        assert_eq!(codes(true, (10, 11, 19), &[]), [""; 0]);
        let on = [("xa_detach_on_prepare", "ON"), ("log_bin", "ON"), ("sync_binlog", "1")];
        assert_eq!(codes(false, (8, 4, 0), &on), [""; 0]);
    }

    #[test]
    fn seeing_waits_takes_two_rights_in_mysql() {
        let process = "GRANT PROCESS ON *.* TO 'app'@'%'";
        assert_eq!(seeing_waits(true, "app@%"), process);
        let both = format!("{process}; GRANT SELECT ON performance_schema.* TO 'app'@'%'");
        assert_eq!(seeing_waits(false, "app@%"), both);
    }

    #[test]
    fn each_flaw_has_its_finding() {
        let maria = |change: &[(&str, &str)]| codes(true, (10, 11, 19), change);
        assert_eq!(codes(true, (10, 4, 30), &[]), ["version_too_old"]);
        assert_eq!(codes(false, (8, 0, 29), &[]), ["version_too_old"]);
        assert_eq!(codes(false, (8, 4, 0), &[]), ["attached"]);
        let hidden = [("xa_detach_on_prepare", "ON"), ("performance_schema", "OFF")];
        assert_eq!(codes(false, (8, 4, 0), &hidden), ["performance_schema_off"]);
        assert_eq!(maria(&hidden), [""; 0], "MariaDB shows its waits elsewhere");
        assert_eq!(maria(&[("wsrep_on", "ON")]), ["galera"]);
        assert_eq!(maria(&[("read_only", "NO_LOCK")]), ["read_only"]);
        assert_eq!(maria(&[("innodb_flush_log_at_trx_commit", "2")]), ["not_durable"]);
        let log = [("log_bin", "ON"), ("sync_binlog", "0")];
        assert_eq!(maria(&log), ["binlog_not_durable", "binlog"]);
        let log = [("log_bin", "ON"), ("sync_binlog", "1"), ("binlog_format", "STATEMENT")];
        assert_eq!(maria(&log), ["binlog", "binlog_format"]);
        assert_eq!(maria(&[("replicate_ignore_db", "a")]), ["replication_filters"]);
        assert_eq!(maria(&[("default_storage_engine", "Aria")]), ["default_engine"]);
    }
}
