//! The store's long transactions, on a server that limits the time of all others.

use std::iter;

use handfast_postgres::StoreTarget;
use handfast_storage::{LogName, Storage, Target};

use super::{Bed, restores::fill};

/// Longer than the limits.
const SLEEP: &str = "pg_sleep(2.2)";

/// Sets the limits for the store's sessions. `transaction_timeout` exists from PostgreSQL 17 on.
fn limited() -> Bed {
    let bed = Bed::with_own_server();
    bed.sql(
        "DO $$ DECLARE setting text; BEGIN FOR setting IN SELECT name FROM pg_settings \
         WHERE name IN ('statement_timeout', 'transaction_timeout') LOOP \
         EXECUTE format('ALTER ROLE postgres SET %I = 2000', setting); END LOOP; END $$",
    );
    bed
}

#[test]
fn an_export_outlasts_the_limits() {
    let bed = limited();
    let owned = bed.node("owner").take_now().unwrap();
    let _log = owned.take_log(LogName::Transactions).unwrap();
    let mut export = owned.reader(LogName::Transactions).unwrap().export().unwrap();
    bed.try_sql(&format!("SELECT {SLEEP}")).unwrap_err();
    let snapshots = "SELECT count(*) FROM pg_stat_activity WHERE state = 'idle in transaction'";
    assert_eq!(bed.sql(snapshots), "1");
    assert_eq!(iter::from_fn(|| export.next().unwrap()).count(), 1);
}

#[test]
fn a_restore_and_a_spread_outlast_the_limits() {
    let bed = limited();
    drop(StoreTarget::begin(&bed.settings).unwrap());
    bed.sql(&format!(
        "CREATE FUNCTION {{s}}.slow() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN \
         PERFORM {SLEEP}; RETURN NULL; END $$; \
         CREATE TRIGGER slow AFTER DELETE ON {{s}}.record EXECUTE FUNCTION {{s}}.slow()"
    ));
    let mut target = StoreTarget::begin(&bed.settings).unwrap();
    fill(&mut target, "a.1.json");
    Box::new(target).finish("id").unwrap();
    bed.sql(&format!(
        "DROP TRIGGER slow ON {{s}}.record; CREATE SEQUENCE {{s}}.commands; \
         CREATE FUNCTION {{s}}.slow_command() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN \
         IF nextval('{{s}}.commands') = 1 THEN PERFORM {SLEEP}; END IF; END $$; \
         CREATE EVENT TRIGGER slow ON ddl_command_start EXECUTE FUNCTION {{s}}.slow_command()"
    ));
    bed.connect().unwrap().spread().unwrap();
}
