//! The certificates that `psql` accepts are accepted, and those that it refuses are refused.

use std::{fs, time::Duration};

use handfast_participants::{
    Settings,
    TlsMode::{Off, Verify, VerifyCa},
};

use super::{bed::Postgres, server::Server};
use crate::certificates::make;

#[tokio::test]
async fn certificates_are_verified_as_libpq_does() {
    let Some(mut server) = Server::new("tls", &[]).await else { return };
    let (bed, directory) = (Postgres::new(server.url()).await, server.directory().to_owned());
    fs::write(directory.join("names"), "subjectAltName = IP:127.0.0.2").unwrap();
    for (name, common_name, issuer, more) in [
        ("own", "127.0.0.1", None, ""),
        ("other", "127.0.0.1", None, ""),
        ("named", "db", None, "-addext subjectAltName=IP:127.0.0.1"),
        ("root", "root", None, ""),
        ("forged", "root", None, ""),
        ("signed", "127.0.0.1", Some("root"), ""),
        ("elsewhere", "db", Some("root"), ""),
        ("misnamed", "127.0.0.1", Some("root"), "-extfile names"),
        ("expired", "127.0.0.1", Some("root"), "-days 0"),
    ] {
        make(&directory, name, common_name, issuer, more);
    }
    // A certificate for 0 days is valid to the end of the second in which it was made.
    tokio::time::sleep(Duration::from_millis(1100)).await;
    // For each certificate of the server: the file, and whether each mode accepts it.
    type Files<'a> = &'a [(&'a str, bool, bool)];
    let cases: [(&str, &str, Files); 7] = [
        ("own", "TLSv1.3", &[("own", true, true), ("other", false, false)]),
        ("own", "TLSv1.2", &[("own", true, true), ("other", false, false)]),
        ("named", "TLSv1.3", &[("named", true, true)]),
        ("signed", "TLSv1.2", &[("root", true, true), ("forged", false, false)]),
        ("elsewhere", "TLSv1.3", &[("root", false, true), ("elsewhere", false, true)]),
        ("misnamed", "TLSv1.3", &[("root", false, true), ("forged", false, false)]),
        ("expired", "TLSv1.3", &[("root", false, false), ("expired", false, false)]),
    ];
    for (shown, version, files) in cases {
        let settings = format!(
            "ssl = on\nssl_cert_file = '../{shown}.crt'\nssl_key_file = '../{shown}.key'\n\
             ssl_max_protocol_version = '{version}'\n"
        );
        server.crash();
        fs::write(directory.join("data/postgresql.auto.conf"), settings).unwrap();
        server.start().await;
        for &(file, by_name, by_authority) in files {
            for (tls, accepted) in [(Verify, by_name), (VerifyCa, by_authority)] {
                let ca_file = Some(directory.join(format!("{file}.crt")));
                let db = bed.open(|settings| (settings.tls, settings.ca_file) = (tls, ca_file));
                let refusal = db.in_doubt().await.err().map(|why| why.0);
                assert_eq!(refusal.is_none(), accepted, "{shown}, {file}, {tls:?}: {refusal:?}");
                assert!(refusal.is_none_or(|why| why.contains("certificate")));
            }
        }
    }
    let public = handfast_participants::open(Settings { tls: VerifyCa, ..bed.settings() });
    assert!(public.err().unwrap().contains("needs a ca_file"));
}

#[tokio::test]
async fn the_node_shows_its_certificate() {
    let Some(mut server) = Server::new("shown", &[]).await else { return };
    let (bed, directory) = (Postgres::new(server.url()).await, server.directory().to_owned());
    fs::write(directory.join("names"), "subjectAltName = IP:127.0.0.1").unwrap();
    make(&directory, "root", "root", None, "");
    make(&directory, "both", "db", Some("root"), "-extfile names");
    let settings = "ssl = on\nssl_cert_file = '../both.crt'\nssl_key_file = '../both.key'\n\
                    ssl_ca_file = '../root.crt'\n";
    server.crash();
    fs::write(directory.join("data/postgresql.auto.conf"), settings).unwrap();
    // The server's own check for readiness connects without TLS.
    let rules = "hostnossl all all all trust\nhostssl all all all trust clientcert=verify-ca\n";
    fs::write(directory.join("data/pg_hba.conf"), rules).unwrap();
    server.start().await;
    let mut settings =
        Settings { tls: Verify, ca_file: Some(directory.join("root.crt")), ..bed.settings() };
    let open = |settings: &Settings| handfast_participants::open(settings.clone());
    assert!(open(&settings).unwrap().in_doubt().await.is_err());
    settings.service.certificate_file = Some(directory.join("both.crt"));
    settings.service.key_file = Some(directory.join("both.key"));
    assert!(open(&settings).unwrap().in_doubt().await.is_ok());

    let url = format!("{}?sslrootcert=ca.pem", settings.url);
    assert!(open(&Settings { url, ..settings.clone() }).err().unwrap().contains("in ca_file"));
    assert!(open(&Settings { tls: Off, ..settings }).err().unwrap().contains("needs TLS"));
}
