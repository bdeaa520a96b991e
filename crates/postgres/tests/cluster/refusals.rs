//! Stores that a node cannot use.

use std::fs;

use handfast_core::id::Cluster;
use handfast_log::LogError;
use handfast_postgres::{Store, StoreTarget, schema_sql};
use handfast_storage::{Storage as _, StoreName, Target as _};
use handfast_testkit::{Fault, Relay};

use super::{Bed, assert_refused, get, put, take_in_turn, turn, until};

#[test]
fn a_wrong_password_is_refused_and_not_shown() {
    let mut bed = Bed::with_own_server();
    bed.sql("CREATE ROLE node LOGIN SUPERUSER PASSWORD 'right'");
    let rules = "host all node 127.0.0.1/32 scram-sha-256\nhost all all 127.0.0.1/32 trust\n";
    fs::write(bed.server().directory().join("data/pg_hba.conf"), rules).unwrap();
    bed.sql("SELECT pg_reload_conf()");
    let connect = |password: &str| {
        let user = format!("node:{password}@");
        Store::connect(bed.settings(|it| it.url = it.url.replace("postgres@", &user)))
    };
    let error = until(|| connect("mistyped").err());
    assert!(!error.to_string().contains("mistyped"), "{error}");
    assert_refused(Err::<(), _>(error), &["password", "store.secret_file"]);
    connect("right").unwrap();
}

#[test]
fn a_store_of_another_cluster_is_refused() {
    let bed = Bed::new();
    let connect = |name| Store::connect(bed.settings(|it| it.cluster = Cluster::new(name).ok()));
    assert_eq!(connect("one").unwrap().cluster().as_str(), "one");
    assert_refused(connect("two"), &["`one`", "`two`"]);
    assert_eq!(bed.connect().unwrap().cluster().as_str(), "one");
}

#[test]
fn a_newer_format_is_refused_also_by_a_running_standby() {
    let bed = Bed::new();
    let standby = bed.node("a");
    let seen = turn(&standby);
    bed.sql("UPDATE {s}.meta SET format = 3");
    assert!(standby.take_over(&seen).unwrap().is_none());
    assert_refused(standby.watch(), &["format 3"]);
    assert_refused(bed.connect(), &["format 3", "newer program"]);
}

#[test]
fn a_store_that_was_made_anew_is_refused_by_a_running_standby() {
    let bed = Bed::new();
    let standby = bed.connect().unwrap();
    bed.sql("DROP SCHEMA {s} CASCADE");
    bed.connect().unwrap();
    assert_refused(standby.watch(), &["not the store that this node was started on"]);
}

#[test]
fn a_store_without_a_synchronous_standby_must_be_accepted() {
    let bed = Bed::new();
    let settings = bed.settings(|it| it.accept_unreplicated = false);
    assert_refused(StoreTarget::begin(&settings), &["synchronous_standby_names"]);
    assert_refused(Store::connect(settings), &["synchronous_standby_names", "store.durability"]);
}

/// A role on the shared server, named as the schema.
pub struct Role<'a>(&'a Bed, pub String);

impl<'a> Role<'a> {
    pub fn new(bed: &'a Bed) -> Self {
        bed.sql("CREATE ROLE {s} LOGIN");
        Self(bed, bed.settings.url.replace("postgres@", &format!("{}@", bed.settings.schema)))
    }
}

impl Drop for Role<'_> {
    fn drop(&mut self) {
        let _ = self.0.try_sql("DROP OWNED BY {s}; DROP ROLE {s}");
    }
}

#[test]
fn a_read_only_store_is_named_as_such() {
    let bed = Bed::new();
    let role = Role::new(&bed);
    bed.sql("ALTER ROLE {s} SET default_transaction_read_only = on");
    let error = Store::connect(bed.settings(|it| it.url = role.1.clone())).err().unwrap();
    assert!(matches!(error, LogError::Unavailable { .. }), "{error}");
    assert!(error.to_string().contains("read-only"), "{error}");
}

#[test]
fn the_documented_rights_are_enough() {
    let bed = Bed::new();
    let role = Role::new(&bed);
    let settings = bed.settings(|it| it.url = role.1.clone());
    assert_refused(Store::connect(settings.clone()), &["permission denied", "USAGE"]);
    bed.sql(&schema_sql(&settings.schema));
    bed.sql(
        "REVOKE ALL ON ALL FUNCTIONS IN SCHEMA {s} FROM PUBLIC; GRANT USAGE ON SCHEMA {s} TO {s}; \
         GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA {s} TO {s}; \
         GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA {s} TO {s}",
    );
    Box::new(StoreTarget::begin(&settings).unwrap()).finish("id").unwrap();

    let relay = Relay::to(&role.1);
    let (a, b) = (bed.node_at("a", &relay.url), bed.node_at("b", &role.1));
    let owned = a.take_now().unwrap();
    put(&owned, "kept").unwrap();
    owned.make_store(StoreName::Subjects).unwrap();
    relay.plan(".add_batch(", Fault::StallStatement);
    let next = take_in_turn(&b);
    assert!(relay.has_happened());
    assert_eq!(get(&next).unwrap(), "kept");
    assert_eq!(b.status().unwrap().health.synchronous_standbys, Some(0));
    next.close().unwrap();
}

#[test]
fn warnings_at_the_login_and_in_a_write_are_no_lost_answers() {
    let bed = Bed::new();
    let role = Role::new(&bed);
    bed.connect().unwrap();
    bed.sql(
        "GRANT USAGE ON SCHEMA {s} TO {s}; \
         GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA {s} TO {s}; \
         ALTER ROLE {s} SET default_text_search_config = 'removed'; \
         CREATE FUNCTION {s}.warn() RETURNS trigger LANGUAGE plpgsql \
             AS $$ BEGIN RAISE WARNING 'must be vacuumed'; RETURN NULL; END $$; \
         CREATE TRIGGER warn AFTER INSERT ON {s}.batch EXECUTE FUNCTION {s}.warn()",
    );
    let login =
        handfast_testkit::system_command("psql").args(["-Xc", "", &role.1]).output().unwrap();
    assert!(String::from_utf8_lossy(&login.stderr).contains("WARNING"), "{login:?}");
    let node = bed.node_at("a", &role.1);
    let written = super::meanwhile(move || super::put(&node.take_now().unwrap(), "written"));
    written().unwrap();
}
