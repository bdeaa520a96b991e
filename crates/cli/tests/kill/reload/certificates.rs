//! Certificates are exchanged as Kubernetes does it: by turning a link to their directory.

use std::{fs, os::unix::fs::symlink, path::Path};

use handfast_client::Handfast;

use super::echo;
use crate::kill::{Result, process::Process, said, until};

fn make(directory: &Path, name: &str) {
    let made = rcgen::generate_simple_self_signed(vec!["127.0.0.1".into()]).unwrap();
    let folder = directory.join(name);
    fs::create_dir(&folder).unwrap();
    fs::write(folder.join("cert"), made.cert.pem()).unwrap();
    fs::write(folder.join("key"), made.signing_key.serialize_pem()).unwrap();
}

fn turn_to(directory: &Path, name: &str) {
    symlink(name, directory.join("next")).unwrap();
    fs::rename(directory.join("next"), directory.join("current")).unwrap();
}

/// Succeeds if a new connection is shown the certificate `name`.
async fn shows(server: &Process, directory: &Path, name: &str) -> Result<()> {
    let builder = Handfast::builder(&server.url.replace("http:", "https:"));
    let hf = builder.ca_file(directory.join(name).join("cert")).build().map_err(said)?;
    hf.ready().await.map_err(said)
}

#[tokio::test]
async fn node_shard_and_proxy_take_a_new_certificate_but_none_with_a_wrong_key() {
    let directory = tempfile::tempdir().unwrap();
    let at = directory.path();
    ["first", "second", "wrong"].into_iter().for_each(|name| make(at, name));
    fs::copy(at.join("first/key"), at.join("wrong/key")).unwrap();
    turn_to(at, "first");
    let [cert, key] = ["cert", "key"].map(|file| said(at.join("current").join(file).display()));
    let set = [format!("tls.cert_file={cert}"), format!("tls.key_file={key}")];
    let (files, upstream) = (["--tls-cert-file", &cert, "--tls-key-file", &key], echo().await);
    let proxy = ["proxy", "--caller", "nobody", "--upstream", &upstream, "--admin", "127.0.0.1:0"];
    let mut servers = [
        Process::new(at, "node", &["serve", "--set", &set[0], "--set", &set[1]]),
        Process::new(at, "shard", &[&["shard"], &files[..]].concat()),
        Process::new(at, "proxy", &[&proxy[..], &files].concat()),
    ];
    servers.iter_mut().for_each(|server| server.launch(&[]).unwrap());
    for name in ["first", "second"] {
        turn_to(at, name);
        for server in &servers {
            let shown = until(|| shows(server, at, name)).await;
            shown.unwrap_or_else(|why| panic!("{why}\n{}", server.said()));
        }
    }
    turn_to(at, "wrong");
    for server in &servers {
        let is_told = async || server.said().contains("both together").then_some(());
        until(async || is_told().await.ok_or(server.said())).await.unwrap();
        shows(server, at, "second").await.unwrap();
    }
}
