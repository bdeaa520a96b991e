//! Certificates that only a `ca_file` makes acceptable, such as the one that MySQL generates.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path};

use handfast_core::work::{Param, Statement};
use handfast_participants::TlsMode::{Off, Verify, VerifyCa};

use super::{bed::Mysql, marks::servers};
use crate::{
    certificates::make,
    conformance::{AMPLE, Bed, ask, branch, commit_work, work},
};

fn make_all(directory: &Path) {
    fs::write(directory.join("leaf"), "basicConstraints = critical, CA:FALSE").unwrap();
    fs::write(directory.join("names"), "subjectAltName = IP:127.0.0.1").unwrap();
    for (name, common_name, issuer, more) in [
        ("root", "root", None, ""),
        ("forged", "root", None, ""),
        ("generated", "Generated", Some("root"), "-extfile leaf"),
        ("named", "db", Some("root"), "-extfile names"),
        ("plain", "127.0.0.1", Some("root"), ""),
        ("own", "127.0.0.1", None, ""),
    ] {
        make(directory, name, common_name, issuer, more);
    }
    // MySQL verifies its own certificate.
    let issuers = ["root.crt", "own.crt"].map(|file| fs::read(directory.join(file)).unwrap());
    fs::write(directory.join("issuers.crt"), issuers.concat()).unwrap();
}

#[tokio::test]
async fn certificates_are_verified_as_for_postgres() {
    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path();
    make_all(directory);
    let show = |name: &str| {
        for end in ["crt", "key"] {
            let shown = directory.join(format!("shown.{end}"));
            fs::copy(directory.join(format!("{name}.{end}")), &shown).unwrap();
            fs::set_permissions(shown, fs::Permissions::from_mode(0o644)).unwrap();
        }
    };
    show("own");
    fs::set_permissions(directory, fs::Permissions::from_mode(0o755)).unwrap();
    let option = |name, file| format!("--ssl-{name}={}", directory.join(file).display());
    let (certificate, key) = (option("cert", "shown.crt"), option("key", "shown.key"));
    let server = servers(1, &[&certificate, &key, &option("ca", "issuers.crt")]);
    let bed = Mysql::new(server[0].url.clone()).await;
    bed.sql(&format!("ALTER USER '{}'@'%' IDENTIFIED BY 'hush' REQUIRE SSL", bed.db)).await;
    let reload = if bed.is_mariadb().await { "FLUSH SSL" } else { "ALTER INSTANCE RELOAD TLS" };
    let open = |file: &str, tls, secret: &str| {
        bed.open(|settings| {
            settings.secret = Some(secret.into());
            (settings.tls, settings.ca_file) = (tls, Some(directory.join(format!("{file}.crt"))));
        })
    };
    // The server's certificate, the file, and whether each mode accepts it.
    for (shown, file, by_name, by_authority) in [
        ("generated", "root", false, true),
        ("generated", "generated", false, true),
        ("generated", "forged", false, false),
        ("named", "root", true, true),
        ("plain", "root", true, true),
        ("plain", "forged", false, false),
        ("own", "root", false, false),
        ("own", "own", true, true),
    ] {
        show(shown);
        bed.sql(reload).await;
        for (tls, accepted) in [(Verify, by_name), (VerifyCa, by_authority)] {
            let db = open(file, tls, "hush");
            let refusal = commit_work(&*db, &bed, work([bed.add(1, 1)])).await.err();
            assert_eq!(refusal.is_none(), accepted, "{shown}, {file}, {tls:?}: {refusal:?}");
            assert!(refusal.is_none_or(|why| why.message.contains("certificate")));
        }
    }
    assert_eq!(open("own", Verify, "wrong").check().await[0].code, "login_refused");
    let long = Param::Text("x".repeat(500_000));
    let echo =
        Statement { returns: true, ..bed.statement("SELECT ?", std::slice::from_ref(&long)) };
    let echoed = open("own", Verify, "hush").prepare(ask(&branch(&bed)), work([echo]), AMPLE).await;
    assert!(echoed.rows[0].rows == [[long]]);
}

#[tokio::test]
async fn a_user_logs_in_with_a_certificate_or_with_ed25519() {
    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path();
    make_all(directory);
    fs::set_permissions(directory, fs::Permissions::from_mode(0o755)).unwrap();
    fs::set_permissions(directory.join("named.key"), fs::Permissions::from_mode(0o644)).unwrap();
    let option = |name, file| format!("--ssl-{name}={}", directory.join(file).display());
    let (certificate, key) = (option("cert", "named.crt"), option("key", "named.key"));
    let server = servers(1, &[&certificate, &key, &option("ca", "root.crt")]);
    let bed = Mysql::new(server[0].url.clone()).await;
    let logs_in = async |tls, shown: Option<&str>, secret: &str| {
        let db = bed.open(|settings| {
            (settings.secret, settings.tls) = (Some(secret.into()), tls);
            settings.ca_file = (tls == Verify).then(|| directory.join("root.crt"));
            let file = |end| shown.map(|name| directory.join(format!("{name}.{end}")));
            (settings.service.certificate_file, settings.service.key_file) =
                (file("crt"), file("key"));
        });
        commit_work(&*db, &bed, work([bed.add(1, 1)])).await.is_ok()
    };
    let user = format!("ALTER USER '{}'@'%' IDENTIFIED", bed.db);
    bed.sql(&format!("{user} BY 'hush' REQUIRE X509")).await;
    assert!(logs_in(Verify, Some("generated"), "hush").await);
    assert!(!logs_in(Verify, None, "hush").await);
    if bed.is_mariadb().await {
        bed.sql("INSTALL SONAME 'auth_ed25519'").await;
        bed.sql(&format!("{user} VIA ed25519 USING PASSWORD('hush') REQUIRE NONE")).await;
        // Without the feature the driver panics, and the login is refused.
        let is_built_in = cfg!(feature = "mariadb-logins");
        assert_eq!(logs_in(Off, None, "hush").await, is_built_in);
        assert_eq!(logs_in(Verify, Some("generated"), "hush").await, is_built_in);
        assert!(!logs_in(Off, None, "wrong").await);
    }
}
