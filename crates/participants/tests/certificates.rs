//! Certificates as the manuals of databases tell their readers to make them.

use std::{
    fs,
    os::unix::fs::{MetadataExt as _, chown},
    path::Path,
};

/// Makes `NAME.crt` and `NAME.key` for a common name, signed by the certificate `issuer` or by
/// itself. They belong to the owner of the directory.
pub fn make(directory: &Path, name: &str, common_name: &str, issuer: Option<&str>, more: &str) {
    let openssl = |line: String| {
        let mut command = handfast_testkit::system_command("openssl");
        let done = command.current_dir(directory).args(line.split_whitespace()).output().unwrap();
        assert!(done.status.success(), "{line}: {}", String::from_utf8_lossy(&done.stderr));
    };
    let request = format!("req -new -nodes -subj /CN={common_name} -keyout {name}.key");
    match issuer {
        None => openssl(format!("{request} -x509 -days 2 -out {name}.crt {more}")),
        Some(issuer) => {
            openssl(format!("{request} -out {name}.csr"));
            openssl(format!(
                "x509 -req -in {name}.csr -days 2 -CA {issuer}.crt -CAkey {issuer}.key \
                 -CAcreateserial -out {name}.crt {more}"
            ));
        }
    }
    let owner = fs::metadata(directory).unwrap().uid();
    chown(directory.join(format!("{name}.key")), Some(owner), None).unwrap();
}
