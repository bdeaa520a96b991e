//! What an application's connection checks and sets when a branch begins and ends, in PL/pgSQL.

use crate::session::{ELSEWHERE, LATE, TAKEN};

/// Tells a database from the others of its server. Every user may ask.
pub(super) const DATABASE: &str = "hashtextextended(current_database(), 0)";

/// Tells a database from all others, and changes with each start of its server.
pub(super) const INSTANCE: &str = "hashtextextended(current_database(), \
    CAST(date_part('epoch', pg_postmaster_start_time()) * 1000000 AS bigint))";

/// The settings that end the work by the deadline. The last exists from version 17 on, and is the
/// only one that counts from now: the others count for each statement and each pause.
pub(super) const TIMEOUTS: [&str; 3] =
    ["statement_timeout", "idle_in_transaction_session_timeout", "transaction_timeout"];

/// The cursor that keeps the application from committing by itself: a commit must compute the rows
/// of a cursor that outlives it, and this one's fail. Its name is the id of the branch.
pub(super) const NO_COMMIT: &str = "CURSOR WITH HOLD FOR SELECT CAST(concat('Handfast: only the \
                                    node commits a session branch; send BEGIN first, and no \
                                    COMMIT') AS int)";

/// The facts of one branch, each as an expression: a constant, or a procedure's parameter.
pub(super) struct Checks<'a> {
    pub(super) id: String,
    pub(super) application_name: String,
    pub(super) deadline: String,
    /// When the node's server was started.
    pub(super) started: String,
    /// What [`DATABASE`] answers the node.
    pub(super) database: String,
    /// The oid of the node's user.
    pub(super) node: String,
    /// What `pg_has_role` calls the right to `SET ROLE`.
    pub(super) may_set: String,
    /// The name of the role under which it is prepared, if not the application's own.
    pub(super) role: Option<&'a str>,
}

impl Checks<'_> {
    /// A block that fails with the reason why the branch must not begin, or else takes its locks,
    /// sets its timeouts, and runs the statements `then`.
    pub(super) fn begin(&self, then: &str) -> String {
        let (refusal, [_, mark_lock]) = (self.refusal(), self.lock_keys());
        format!(
            "DECLARE rest interval = {} - clock_timestamp(); why text = {refusal}; BEGIN \
             IF why IS NOT NULL THEN RAISE USING MESSAGE = why; END IF; \
             why = concat({}, pg_advisory_xact_lock({mark_lock})); {then}END",
            self.deadline,
            timeouts()
        )
    }

    /// This fails in a failed block, where `PREPARE TRANSACTION` would roll back without an error.
    /// Deferred triggers must run before the role changes.
    pub(super) fn end(&self) -> String {
        let Self { id, application_name, deadline, .. } = self;
        let role = self.role.map(|role| format!("SET LOCAL ROLE \"{role}\"; ")).unwrap_or_default();
        format!(
            "DECLARE guard refcursor = {id}; BEGIN IF clock_timestamp() >= {deadline} \
             OR current_setting('application_name') <> {application_name} THEN \
             IF NOT EXISTS (SELECT FROM pg_cursors WHERE name = {id}) THEN \
             RAISE 'Handfast: the transaction of this branch has ended, or never began'; END IF; \
             IF clock_timestamp() >= {deadline} THEN RAISE '{LATE}'; END IF; END IF; \
             SET CONSTRAINTS ALL IMMEDIATE; CLOSE guard; {role}END"
        )
    }

    pub(super) fn lock_keys(&self) -> [String; 2] {
        ["0", "txid_current() & 4294967295"].map(|seed| lock_key(&self.id, seed))
    }

    /// An expression for whether this user may take the role under which the branch is prepared.
    pub(super) fn may_finish(&self, user: &str) -> String {
        format!("pg_has_role({user}, {}, {})", self.owner(), self.may_set)
    }

    fn owner(&self) -> String {
        self.role.map_or("current_user".into(), |role| format!("'{role}'"))
    }

    /// An expression for why the branch must not begin. If it is null, the branch's lock is taken.
    fn refusal(&self) -> String {
        let Self { started, database, node, .. } = self;
        let (owner, [branch_lock, _]) = (self.owner(), self.lock_keys());
        format!(
            "CASE WHEN pg_postmaster_start_time() <> {started} OR {DATABASE} <> {database} \
             THEN '{ELSEWHERE}, or the server was restarted' \
             WHEN rest < '1ms' THEN '{LATE}' \
             WHEN NOT {} THEN concat('Handfast: the node could not finish this branch; GRANT ', \
             quote_ident({owner}), ' TO ', CAST({node} AS regrole)) \
             WHEN NOT {} THEN concat('Handfast: this user could not prepare the branch; GRANT ', \
             quote_ident({owner}), ' TO ', quote_ident(session_user)) \
             WHEN NOT pg_try_advisory_xact_lock({branch_lock}) THEN '{TAKEN}' END",
            self.may_finish(node),
            self.may_finish("session_user")
        )
    }
}

/// Expressions that end the work when `rest` has passed. Shorter timeouts of the application stay.
pub(super) fn timeouts() -> String {
    let current = |name| format!("CAST(current_setting('{name}', true) AS interval)");
    let set = |name, to| format!("set_config('{name}', concat({to}, 's'), true)");
    let shorten = |name| {
        set(name, format!("date_part('epoch', least(nullif({}, '0'), rest))", current(name)))
    };
    let [statement, idle, whole] = TIMEOUTS;
    // A timer that runs already starts again only if it is switched off first.
    let (off, on) = (set(whole, "0".into()), set(whole, "date_part('epoch', rest)".into()));
    format!(
        "{}, {}, CASE WHEN {} NOT BETWEEN '1ms' AND rest THEN concat({off}, {on}) END",
        shorten(statement),
        shorten(idle),
        current(whole)
    )
}

/// The key of an advisory lock that `begin` takes in one statement with the mark. The lock with the
/// `seed` 0 keeps other connections out of the branch. That with the id of the transaction shows
/// the node which transaction holds the mark, without a search of all locks.
pub(super) fn lock_key(branch: &str, seed: &str) -> String {
    format!("hashtextextended({branch}, {seed})")
}

/// The text as a string constant.
pub(super) fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
