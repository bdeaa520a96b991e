//! Checks whether a server can take part, and whether something would harm it.

mod access;

use handfast_core::id::{BranchId, Cluster};
use tokio_postgres::Client;

use self::access::TableKind;
use super::{
    application,
    connect::refuse_shared_sessions,
    errors::{FULL, Fault},
    marker::Marks,
    pool::Pool,
    role::{READ_ONLY, Role},
    step,
    waits::SESSIONS,
};
use crate::{
    Finding,
    Level::{Error, Ok as Fine, Warning},
};

/// The first version with `pg_current_xact_id` and `pg_xact_status(xid8)`.
const VERSION_MIN: i32 = 130_000;

/// From this age on, prepared transactions of others are worth a word, in seconds.
const FOREIGN_AGE_S: i64 = 300;

const PREPARED_OFF: &str = "prepared_transactions_off";

/// Connects and looks.
pub(super) async fn check(pool: &Pool, connections_max: usize) -> Vec<Finding> {
    let connection = match pool.connector.connect().await {
        Ok(connection) => connection,
        Err(fault) => return vec![unreachable(fault)],
    };
    let client = &connection.client;
    if let Err(fault) = refuse_shared_sessions(&pool.connector, client).await {
        let cure =
            "set pool_mode = session for this database and user, or give the server's address";
        return vec![Finding::new(Error, "session_shared", fault.message(), cure)];
    }
    // Who may not look for the table of steps does not use it.
    let steps = step::find(client, &pool.shared.marks).await.ok().flatten();
    let has_steps = matches!(steps, Some(Ok(_)));
    let mut findings = Vec::new();
    for looked in [
        server(client, connections_max, has_steps).await,
        rights(client).await,
        marks(client, &pool.shared.marks).await,
        foreign(client, &pool.shared.marks.cluster).await,
        waits(client).await,
    ] {
        findings.extend(looked.unwrap_or_else(|fault| vec![failed(fault)]));
    }
    match &steps {
        Some(Ok(table)) => findings.extend(access::check(client, table, TableKind::Steps).await),
        Some(unusable) => findings.push(crate::step::finding(unusable)),
        None => {}
    }
    if findings.iter().all(|one| one.level != Error && one.code != PREPARED_OFF) {
        let looked = application::check(client, &pool.shared, &mut findings).await;
        findings.extend(looked.err().map(failed));
    }
    findings
}

fn failed(fault: Fault) -> Finding {
    Finding::new(Error, "check_failed", fault.message(), "look at the server's log")
}

fn unreachable(fault: Fault) -> Finding {
    let (code, cure) = match &fault {
        // The driver has tried each of several hosts.
        Fault::Broken(why) if why.contains("does not allow writes") => (
            "unreachable",
            "name the primary in the address: a standby takes no writes, nor does a database with \
             default_transaction_read_only = on",
        ),
        Fault::Broken(_) => ("unreachable", crate::tls::UNREACHABLE_CURE),
        full if full.state() == FULL => (
            "connections_exhausted",
            "raise max_connections, the role's CONNECTION LIMIT or the pooler's size",
        ),
        _ => ("login_refused", "correct user, password, database or pg_hba.conf"),
    };
    Finding::new(Error, code, fault.message(), cure)
}

async fn server(
    client: &Client,
    connections_max: usize,
    has_steps: bool,
) -> Result<Vec<Finding>, Fault> {
    const LOOK: &str = "SELECT current_setting('server_version'), \
        current_setting('server_version_num')::int, pg_is_in_recovery(), \
        current_setting('max_prepared_transactions')::int, \
        current_setting('fsync')::bool, current_setting('full_page_writes')::bool, \
        to_regclass('handfast_outbox') IS NOT NULL";
    let row = client.query_one(LOOK, &[]).await?;
    let (version, number): (String, i32) = (row.try_get(0)?, row.try_get(1)?);
    let (standby, slots): (bool, i32) = (row.try_get(2)?, row.try_get(3)?);
    let (fsync, full_page_writes): (bool, bool) = (row.try_get(4)?, row.try_get(5)?);
    let mut found = vec![Finding::new(Fine, "reachable", format!("PostgreSQL {version}"), "")];
    let mut add = |level, code, message: &str, cure: &str| {
        found.push(Finding::new(level, code, message, cure));
    };
    if number < VERSION_MIN {
        let message = "before version 13, it cannot report the outcome of a transaction";
        add(Error, "version_too_old", message, "upgrade to PostgreSQL 13 or later");
    }
    if standby {
        let message = "it is a standby, which takes no writes";
        add(Error, "standby", message, "give the address of the primary");
    }
    // A standby whose value is lower than that of its primary stops replaying.
    let set = format!(
        "where there are standbys, first set it on each of them and restart them; then \
         ALTER SYSTEM SET max_prepared_transactions = {}; then restart the server",
        connections_max.max(100)
    );
    if slots == 0 {
        let has_outbox: bool = row.try_get(6)?;
        let message = "prepared transactions are off (max_prepared_transactions = 0): SQL steps \
                       and deliveries need none, but no branch can prepare";
        // With steps or an outbox, this may be all that the database is meant for.
        add(if has_steps || has_outbox { Warning } else { Error }, PREPARED_OFF, message, &set);
    } else if usize::try_from(slots).is_ok_and(|slots| slots < connections_max) {
        let message = format!(
            "max_prepared_transactions = {slots} is lower than connections_max = {connections_max}"
        );
        add(Warning, "prepared_transactions_few", &message, &set);
    }
    if !fsync {
        let message = "fsync is off: prepared or committed work may be lost in a power cut";
        add(Warning, "fsync_off", message, "ALTER SYSTEM SET fsync = on; SELECT pg_reload_conf()");
    }
    if !full_page_writes {
        let message = "full_page_writes is off: a power cut may tear pages";
        let cure = "ALTER SYSTEM SET full_page_writes = on; SELECT pg_reload_conf()";
        add(Warning, "full_page_writes_off", message, cure);
    }
    Ok(found)
}

async fn rights(client: &Client) -> Result<Vec<Finding>, Fault> {
    const LOOK: &str = "SELECT current_user::text, \
        has_function_privilege('pg_control_system()', 'execute'), \
        has_table_privilege('pg_catalog.pg_prepared_xacts', 'select') \
        AND has_table_privilege('pg_catalog.pg_stat_activity', 'select') \
        AND has_function_privilege('pg_terminate_backend(int, bigint)', 'execute')";
    let row = match client.query_one(LOOK, &[]).await.map_err(Fault::from) {
        // The function has one parameter less before version 14.
        Err(fault) if fault.state() == "42883" => {
            client.query_one(&LOOK.replace("(int, bigint)", "(int)"), &[]).await?
        }
        row => row?,
    };
    let user: String = row.try_get(0)?;
    let (identity, views): (bool, bool) = (row.try_get(1)?, row.try_get(2)?);
    let mut found = Vec::new();
    // Aurora has the function, and it fails.
    let hidden = "SELECT pg_walfile_name(pg_current_wal_lsn()) WHERE NOT pg_is_in_recovery()";
    if let Err(error) = client.batch_execute(hidden).await {
        let message = format!(
            "the server does not tell its timeline ({}), so a branch that is not prepared and left \
             no mark is stuck, however it ended",
            Fault::from(error).message()
        );
        found.push(Finding::new(Warning, "timeline_hidden", message, ""));
    }
    if !identity {
        let message = format!(
            "user {user} may not tell one server from another (pg_control_system), so a branch \
             that is not prepared and left no mark is stuck, however it ended"
        );
        let cure = format!("GRANT EXECUTE ON FUNCTION pg_control_system() TO \"{user}\"");
        found.push(Finding::new(Warning, "identity_hidden", message, cure));
    }
    if !views {
        let message = format!("user {user} may not see or end running sessions");
        let cure = format!(
            "GRANT SELECT ON pg_prepared_xacts, pg_stat_activity TO \"{user}\"; \
             GRANT EXECUTE ON FUNCTION pg_terminate_backend TO \"{user}\""
        );
        found.push(Finding::new(Error, "permission", message, cure));
    }
    Ok(found)
}

async fn marks(client: &Client, marks: &Marks) -> Result<Vec<Finding>, Fault> {
    const LOOK: &str = "SELECT current_user::text, pg_is_in_recovery()";
    let row = client.query_one(LOOK, &[]).await?;
    let (user, standby): (String, bool) = (row.try_get(0)?, row.try_get(1)?);
    if standby {
        return Ok(Vec::new());
    }
    if Role::prepare(client).await?.1.is_read_only {
        let cure = format!(
            "give the address of the primary; if this is it, set {READ_ONLY} = off where it was \
             set: by ALTER SYSTEM, ALTER DATABASE or ALTER ROLE"
        );
        return Ok(vec![Finding::new(Error, "read_only", Fault::read_only().message(), cure)]);
    }
    let table = marks.resolve(client, true).await?;
    let mut found = Vec::from_iter(confirmation(client, &user, table.is_ok()).await?);
    if let Ok(table) = &table {
        found.extend(access::check(client, table, TableKind::Marker).await);
    }
    let Err(why) = table else { return Ok(found) };
    let message = format!(
        "branches leave no mark, since {why}; after a crash, a restore or a fail-over of the \
         server, a branch whose last answer was lost is not proved to be committed or rolled back"
    );
    found.push(Finding::new(Warning, "marks_off", message, marks.cure(&user)));
    Ok(found)
}

/// Whether a commit whose answer was lost can be confirmed: see `Session::confirm`.
async fn confirmation(
    client: &Client,
    user: &str,
    has_marks: bool,
) -> Result<Option<Finding>, Fault> {
    const LOOK: &str = "SELECT oid::regprocedure::text, has_function_privilege(oid, 'execute') \
        FROM pg_proc WHERE proname = 'pg_logical_emit_message' \
        AND proargtypes[2] = 'text'::regtype AND pronamespace = 'pg_catalog'::regnamespace";
    let grant = match client.query_opt(LOOK, &[]).await? {
        Some(row) if row.try_get(1)? => return Ok(None),
        Some(row) => {
            let (function, user): (&str, _) = (row.try_get(0)?, user.replace('"', "\"\""));
            format!("GRANT EXECUTE ON FUNCTION {function} TO \"{user}\"")
        }
        None => "let this user write marks".into(),
    };
    let lacks = format!("user {user} may not call pg_logical_emit_message");
    Ok(Some(if has_marks {
        let message = format!("{lacks}; a write to the marker table confirms commits instead");
        Finding::new(Fine, "confirmed_by_marks", message, "")
    } else {
        let message = format!(
            "{lacks}, nor write marks, so a committed branch whose last answer was lost is stuck"
        );
        Finding::new(Error, "permission", message, grant)
    }))
}

async fn waits(client: &Client) -> Result<Vec<Finding>, Fault> {
    match client.simple_query(SESSIONS).await.map_err(Fault::from) {
        Err(fault) if fault.state() == "42501" => {
            let message = "our user may not see who waits for whose locks, so a deadlock that runs \
                           through several databases ends only when a lock wait times out";
            let cure = "GRANT SELECT ON pg_locks TO our user; \
                        GRANT EXECUTE ON FUNCTION pg_blocking_pids TO our user";
            Ok(vec![Finding::new(Warning, "waits_hidden", message, cure)])
        }
        asked => asked.map(|_| Vec::new()),
    }
}

async fn foreign(client: &Client, cluster: &Cluster) -> Result<Vec<Finding>, Fault> {
    const LOOK: &str = "SELECT count(*), \
        coalesce(max(extract(epoch FROM clock_timestamp() - prepared)), 0)::bigint \
        FROM pg_prepared_xacts WHERE database = current_database() AND NOT starts_with(gid, $1) \
        AND prepared < clock_timestamp() - make_interval(secs => $2)";
    let own = format!("{}{cluster}_", BranchId::PREFIX);
    let row = client.query_one(LOOK, &[&own, &(FOREIGN_AGE_S as f64)]).await?;
    let (count, age_s): (i64, i64) = (row.try_get(0)?, row.try_get(1)?);
    if count == 0 {
        return Ok(Vec::new());
    }
    let message = format!(
        "{count} prepared transactions of others hold locks and hold VACUUM back, the oldest for \
         {age_s} s"
    );
    let cure = "SELECT * FROM pg_prepared_xacts, and ask whose they are";
    Ok(vec![Finding::new(Warning, "foreign_prepared", message, cure)])
}
