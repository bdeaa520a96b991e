//! The statements that an application sends. They hold nothing that a driver could read as a
//! parameter.

mod mariadb;

use std::fmt::Display;

use crate::{
    SessionSql,
    leasing::{DEADLINE, SECOND, WITH},
    mysql::{
        connect::{IS_READ_ONLY, Server},
        marker::{Form, Marker, NO_GID},
        xa,
    },
    session::{ELSEWHERE, LATE, READ_ONLY, TAKEN, gate},
};

const ATTACHED: &str = "Handfast: close this connection; xa_detach_on_prepare is off";

/// Stands before the number of a connection.
const BY: &str = "_by_";

/// What the statements of one branch, or of all branches of a lease, are made of.
pub(super) struct Script<'a> {
    pub(super) id: &'a str,
    /// `None` if it cannot stand in a mark.
    pub(super) gid: Option<&'a str>,
    pub(super) marker: &'a Marker,
    pub(super) server: Server,
    /// What [`place`] answers the node.
    pub(super) place: &'a str,
    /// An expression: by the server's clock, since 1970.
    pub(super) deadline_ms: String,
}

impl Script<'_> {
    pub(super) fn sql(&self) -> SessionSql {
        let (id, restore) = (self.id, self.restore());
        let begin = self.begin(self.insert());
        let (mut prepare, mut reset, mut commit) = (self.prepare(), Vec::new(), Vec::new());
        if self.server.detaches {
            prepare.push(format!("DO IF(@@xa_detach_on_prepare, RELEASE_LOCK('{id}'), 0)"));
            reset.push(format!("{}, {restore}", refuse_attached()));
        } else if self.server.mariadb {
            commit = mariadb::compound(&self.commit().join("; "));
        } else {
            commit = self.commit();
        }
        let rollback = self.rollback();
        SessionSql { database: "mysql", begin, prepare, rollback, close: true, reset, commit }
    }

    /// The statements of a leased branch, and those that decide if there is a row to `lock`.
    pub(super) fn leased_sql(&self, lock: Option<&str>) -> (SessionSql, Vec<String>) {
        if self.server.mariadb {
            return mariadb::leased_sql(self, lock);
        }
        let begin = self.begin(self.leased_insert());
        let (prepare, commit, rollback) = (self.prepare(), self.commit(), self.rollback());
        let decide = lock.map(|lock| self.decide(lock));
        let reset = [vec![refuse_attached()], self.leave()].concat();
        let reset = if self.server.detaches { reset } else { Vec::new() };
        let sql =
            SessionSql { database: "mysql", begin, prepare, rollback, close: true, reset, commit };
        (sql, decide.unwrap_or_default())
    }

    /// See [`crate::leasing::Templates::quick_begin`].
    pub(super) fn quick_begin(&self) -> Vec<String> {
        if self.server.mariadb { mariadb::quick_begin(self) } else { Vec::new() }
    }

    fn begin(&self, insert: String) -> Vec<String> {
        let left_s = self.left_s();
        let (id, place, expected) = (self.id, place(self.server), self.place);
        let check = refuse(&format!(
            "WHEN {place} <> '{expected}' THEN '{ELSEWHERE}' WHEN {left_s} <= 0 THEN '{LATE}' \
             WHEN {IS_READ_ONLY} THEN '{READ_ONLY}' \
             WHEN COALESCE(GET_LOCK('{id}', 0), 0) = 0 THEN '{TAKEN}'"
        ));
        let save = self.each_timeout(|name, _| format!("@handfast_{name} = @@SESSION.{name}"));
        let shorten = self.each_timeout(|name, per_s| {
            let left = format!("GREATEST(1, CEIL({left_s} * {per_s}))");
            let now = format!("@@SESSION.{name}");
            format!("{now} = CAST(IF({now} > 0, CEIL(LEAST({now}, {left})), {left}) AS UNSIGNED)")
        });
        // A `SET` changes nothing unless all of its values are taken.
        let set = format!("{check}, {save}, {shorten}");
        vec![set, format!("XA START {}", xa::xid(id)), insert]
    }

    fn prepare(&self) -> Vec<String> {
        let xid = xa::xid(self.id);
        vec![self.check_before_end(), format!("XA END {xid}"), format!("XA PREPARE {xid}")]
    }

    fn commit(&self) -> Vec<String> {
        [vec![format!("XA COMMIT {}", xa::xid(self.id))], self.leave()].concat()
    }

    fn rollback(&self) -> Vec<String> {
        let xid = xa::xid(self.id);
        [vec![format!("XA END {xid}"), format!("XA ROLLBACK {xid}")], self.leave()].concat()
    }

    /// The commit comes last, so that no error follows it.
    fn decide(&self, lock: &str) -> Vec<String> {
        let xid = xa::xid(self.id);
        let commit = vec![format!("XA END {xid}"), format!("XA COMMIT {xid} ONE PHASE")];
        [vec![self.share_lock(lock), self.check_before_end()], self.leave(), commit].concat()
    }

    /// The insert of a row that is there takes a shared lock on it, and needs no other right. The
    /// same statement names the second branch's resource. The application may have changed its
    /// current database.
    fn share_lock(&self, lock: &str) -> String {
        let (id, table) = (self.id, &self.marker.name);
        format!(
            "INSERT IGNORE INTO {table} (branch) VALUES ('{lock}'), \
             (IF('{SECOND}' = '', '{lock}', '{id}{WITH}{SECOND}'))"
        )
    }

    /// Leaves the connection as it was found.
    fn leave(&self) -> Vec<String> {
        vec![format!("DO RELEASE_LOCK('{}')", self.id), format!("SET {}", self.restore())]
    }

    fn restore(&self) -> String {
        self.each_timeout(|name, _| format!("@@SESSION.{name} = @handfast_{name}"))
    }

    /// The server itself would let an administrator commit although it is read-only.
    fn check_before_end(&self) -> String {
        let left_s = self.left_s();
        refuse(&format!("WHEN {left_s} <= 0 THEN '{LATE}' WHEN {IS_READ_ONLY} THEN '{READ_ONLY}'"))
    }

    /// The table is in the connection's database, which is checked before.
    fn insert(&self) -> String {
        let has_gid = self.gid.is_some() && self.marker.form() == Form::Gid;
        let with_gid = |value: &str| if has_gid { format!(", {value}") } else { String::new() };
        let (id, table, own) = (self.id, &self.marker.table, with_gid(&self.gid_expression()));
        let mut rows = format!("('{}'{}), ('{id}'{own})", gate(id), with_gid("NULL"));
        if !self.server.detaches {
            rows += &format!(", (CONCAT('{}', CONNECTION_ID()){})", by(id), with_gid("NULL"));
        }
        format!("INSERT INTO `{table}` (branch{}) VALUES {rows}", with_gid("gid"))
    }

    /// Each row costs three indexes, so the gate tells the deadline and the connection.
    fn leased_insert(&self) -> String {
        let (id, table, gid) = (self.id, &self.marker.table, self.gid_expression());
        format!(
            "INSERT INTO `{table}` (branch, gid) VALUES \
             ('{}', CONCAT('{NO_GID}{DEADLINE}{BY}', CONNECTION_ID())), ('{id}', {gid})",
            gate(id)
        )
    }

    fn gid_expression(&self) -> String {
        match self.gid.unwrap_or_default() {
            gid if gid.contains(':') => {
                format!("CONCAT('{}')", gid.replace(':', "', CHAR(58), '"))
            }
            gid => format!("'{gid}'"),
        }
    }

    /// An assignment for each setting that ends the work by the deadline, made from
    /// its name and how many of its units are a second.
    fn each_timeout(&self, assign: impl Fn(&str, u32) -> String) -> String {
        let all = [("wait_timeout", 1), ("lock_wait_timeout", 1), ("innodb_lock_wait_timeout", 1)];
        let own: &[_] = match self.server.mariadb {
            true => &[("idle_write_transaction_timeout", 1), ("max_statement_time", 1)],
            false => &[("max_execution_time", 1000)],
        };
        let each: Vec<_> =
            all.iter().chain(own).map(|(name, per_s)| assign(name, *per_s)).collect();
        each.join(", ")
    }

    fn left_s(&self) -> String {
        format!("({} / 1000 - @@timestamp)", self.deadline_ms)
    }
}

/// Tells a server, and a database in it, from others. Every user may ask.
pub(super) fn place(server: Server) -> String {
    let name = if server.mariadb { "server_id" } else { "server_uuid" };
    format!("HEX(CONCAT_WS('/', @@GLOBAL.{name}, @@hostname, @@port, DATABASE()))")
}

/// The name of the row that tells the application's connection, up to its number.
pub(super) fn by(branch: impl Display) -> String {
    format!("{branch}{BY}")
}

/// The deadline and the connection, from the column `gid` of a leased branch's gate.
pub(super) fn read_gate(gid: &str) -> Option<(u64, u64)> {
    let (deadline_ms, connection) = gid.strip_prefix(NO_GID)?.split_once(BY)?;
    deadline_ms.parse().ok().zip(connection.parse().ok())
}

/// The application's connection may have another setting than the node's.
fn refuse_attached() -> String {
    refuse(&format!("WHEN NOT @@xa_detach_on_prepare THEN '{ATTACHED}'"))
}

/// A statement that fails with the text of the first case that holds. MySQL can raise no error
/// outside of stored programs, but it quotes a value that a setting does not take.
fn refuse(cases: &str) -> String {
    format!("SET SESSION sql_mode = CASE {cases} ELSE @@SESSION.sql_mode END")
}
