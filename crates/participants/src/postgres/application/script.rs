//! The statements that an application sends.
//!
//! They hold nothing that a driver could read as a parameter, and all that they set ends with the
//! transaction, so the connection may come from any pool.
//!
//! They call the [procedures](super::procedures) where the database has them. Elsewhere they are
//! `DO` blocks, which the server compiles every time, planning each expression that it reaches. So
//! those evaluate one expression in the usual case, and no query but the insert.

use std::time::{Duration, Instant};

use super::{
    MAY_SET, NAME_END,
    checks::{Checks, DATABASE, INSTANCE, NO_COMMIT, TIMEOUTS, quoted},
    procedures::Procedures,
};
use crate::{
    Branch, SessionSql,
    postgres::{errors::Fault, marker::rows, session::Session},
    refusal,
    session::gate,
};

const OFF: &str = "prepared transactions are off; set max_prepared_transactions and restart the \
                   server";

/// What the statements need to know about the server.
#[derive(Clone)]
pub(in crate::postgres) struct ServerFacts {
    pub(super) read_at: Instant,
    /// The server's clock at that time, in ms since 1970.
    pub(super) clock_ms: u128,
    /// When the server was started, without the colons that drivers take for parameters.
    pub(super) started: String,
    /// What [`DATABASE`] answers the node.
    pub(super) database: String,
    /// What [`INSTANCE`] answers the node.
    pub(super) instance: String,
    /// The oid of the node's user.
    pub(super) node: String,
    /// The value of [`MAY_SET`].
    may_set: String,
    pub(super) has_transaction_timeout: bool,
    /// Whether the database has the procedures.
    pub(super) has_procedures: bool,
    /// Whether every user may read what `ALTER DATABASE` and `ALTER ROLE` have set.
    pub(super) has_public_settings: bool,
}

impl ServerFacts {
    pub(super) async fn read(session: &Session, procedures: &Procedures) -> Result<Self, Fault> {
        let look = format!(
            "SELECT CAST(date_part('epoch', clock_timestamp()) * 1000 AS bigint), \
             to_char(pg_postmaster_start_time() AT TIME ZONE 'UTC', \
             'YYYYMMDD\"T\"HH24MISS.US\"Z\"'), {DATABASE}, \
             CAST(CAST(quote_ident(session_user) AS regrole) AS oid), {MAY_SET}, \
             current_setting('transaction_timeout', true) IS NOT NULL, \
             current_setting('max_prepared_transactions'), {}, {}, {INSTANCE}, \
             has_table_privilege('public', 'pg_catalog.pg_db_role_setting', 'select')",
            procedures.exist(),
            procedures.may_be_made()
        );
        let answers = session.client().simple_query(&look).await?;
        let told = |at| rows(&answers).next().and_then(|row| row.get(at)).unwrap_or_default();
        if told(6) == "0" {
            let cause = handfast_core::vote::Cause::Request;
            return Err(Fault::ours(refusal::PREPARED_SLOTS, cause, OFF));
        }
        let [started, database, node, may_set] = [1, 2, 3, 4].map(|at| told(at).to_owned());
        let (read_at, clock_ms) = (Instant::now(), told(0).parse().unwrap_or_default());
        let has_transaction_timeout = told(5) == "t";
        let has_procedures = told(7) == "t" || (told(8) == "t" && procedures.make(session).await?);
        Ok(Self {
            read_at,
            clock_ms,
            started,
            database,
            instance: told(9).to_owned(),
            node,
            may_set,
            has_transaction_timeout,
            has_procedures,
            has_public_settings: told(10) == "t",
        })
    }
}

/// What the statements of one branch are made of.
pub(super) struct Script<'a> {
    pub(super) branch: &'a Branch,
    /// The marker table.
    pub(super) table: &'a str,
    /// The role under which it is prepared, if not the application's own.
    pub(super) role: Option<&'a str>,
    pub(super) procedures: &'a Procedures,
    pub(super) server: &'a ServerFacts,
    /// The time until the deadline.
    pub(super) within: Duration,
}

impl Script<'_> {
    pub(super) fn sql(&self) -> SessionSql {
        let Self { branch: Branch { id, gid }, procedures, server, .. } = self;
        let ms = server.clock_ms + (server.read_at.elapsed() + self.within).as_millis();
        let deadline_s = format!("{}.{:03}", ms / 1000, ms % 1000);
        let gid = gid_expression(gid);
        let ServerFacts { started, database, node, .. } = server;
        let (begin, end) = if server.has_procedures {
            let place = [started, node, database];
            (procedures.begin(id, &gid, &deadline_s, place), procedures.end(id, &deadline_s))
        } else {
            let checks = Checks {
                id: format!("'{id}'"),
                application_name: format!("'{id}{NAME_END}'"),
                deadline: format!("to_timestamp({deadline_s})"),
                started: format!("'{started}'"),
                database: format!("'{database}'"),
                node: format!("oid '{node}'"),
                may_set: format!("'{}'", server.may_set),
                role: self.role,
            };
            (run(&self.begin(&checks, &gid)), run(&checks.end()))
        };
        SessionSql {
            database: "postgres",
            begin: vec!["BEGIN".into(), begin],
            prepare: vec![end, format!("PREPARE TRANSACTION '{id}'")],
            rollback: vec!["ROLLBACK".into()],
            ..SessionSql::default()
        }
    }

    fn begin(&self, checks: &Checks, gid: &str) -> String {
        let Self { branch: Branch { id, .. }, table, .. } = self;
        format!(
            "BEGIN IF {} THEN ELSE EXECUTE {}; END IF; SET LOCAL application_name = {}; \
             INSERT INTO {table} (branch, gid) VALUES ('{}', ''), ('{id}', {gid}); EXECUTE {}; END",
            self.is_usual(checks),
            quoted(&run(&checks.begin(""))),
            checks.application_name,
            gate(id),
            quoted(&format!("DECLARE \"{id}\" {NO_COMMIT}"))
        )
    }

    /// An expression for whether the branch can begin, and the application has no timeouts of its
    /// own. If so, it has done all that [`Checks::begin`] does.
    fn is_usual(&self, checks: &Checks) -> String {
        let Checks { started, database, node, deadline, .. } = checks;
        let timeouts = &TIMEOUTS[..2 + usize::from(self.server.has_transaction_timeout)];
        let current = Vec::from_iter(timeouts.iter().map(|it| format!("current_setting('{it}')")));
        let mut all = vec![
            format!("pg_postmaster_start_time() = {started} AND {DATABASE} = {database}"),
            format!("clock_timestamp() < {deadline}"),
            checks.may_finish(node),
            format!("concat({}) = '{}'", current.join(", "), "0".repeat(timeouts.len())),
        ];
        all.extend(self.role.map(|_| checks.may_finish("session_user")));
        all.extend(checks.lock_keys().map(|key| format!("pg_try_advisory_xact_lock({key})")));
        // Each setting passes its value on to the next. 0 would mean none.
        let rest = format!("date_part('epoch', {deadline} - clock_timestamp())");
        let rest = format!("concat(greatest({rest}, float8 '0.001'), 's')");
        let set = |value, name| format!("set_config('{name}', {value}, true)");
        all.push(timeouts.iter().fold(rest, set) + " IS NOT NULL");
        all.join(" AND ")
    }
}

/// A gid without the colons that drivers take for parameters.
pub(super) fn gid_expression(gid: &str) -> String {
    format!("'{}'", gid.replace(['\'', '\\'], "").replace(':', "' || chr(58) || '"))
}

/// The statement that runs a block of PL/pgSQL.
fn run(block: &str) -> String {
    format!("DO {}", quoted(block))
}
