//! The store and the banks of `handfast demo cluster`: those that are given, and servers of the
//! demo's own for the others.

use super::{
    bank::is_postgres,
    servers::{Servers, find_programs},
};
use crate::{
    args::ClusterDemo,
    exit::{Exit, Failure},
    output::Output,
};

const STORE: &str = "store";
const BANKS: [&str; 2] = ["checking", "savings"];

pub struct Databases {
    /// The address of the store.
    pub store: String,
    /// The names and addresses of the banks.
    pub banks: Vec<(String, String)>,
    /// The addresses of the demo's own servers.
    pub own: Vec<String>,
    servers: Option<Servers>,
}

impl Databases {
    /// Starts what is not given. `banks` are both banks, or none.
    pub async fn start(
        args: &ClusterDemo,
        mut banks: Vec<(String, String)>,
        output: &Output,
    ) -> Result<Self, Failure> {
        let mut missing = if banks.is_empty() { BANKS.to_vec() } else { Vec::new() };
        match &args.store {
            None => missing.push(STORE),
            Some(url) if !is_postgres(url) => {
                let failure = Failure::new(Exit::Usage, "--store is not a PostgreSQL address");
                return Err(failure.cure("--store postgres://USER@HOST/DATABASE"));
            }
            Some(_) => {}
        }
        let mut store = args.store.clone().unwrap_or_default();
        if missing.is_empty() {
            return Ok(Self { store, banks, own: Vec::new(), servers: None });
        }
        let programs = find_programs(args.postgres_dir.as_deref());
        let programs = programs.ok_or_else(|| no_postgres(args))?;
        let names = missing.join(", ");
        output.talk(&format!("starting PostgreSQL from {} for: {names}", programs.display()));
        let failed = |why| Failure::new(Exit::No, why);
        let mut servers = Servers::new(programs).await.map_err(failed)?;
        let urls = match servers.start(&missing).await {
            Ok(urls) => urls,
            Err(why) => {
                servers.end(false).await;
                return Err(failed(why));
            }
        };
        for (name, url) in missing.into_iter().zip(urls.clone()) {
            match name {
                STORE => store = url,
                _ => banks.push((name.into(), url)),
            }
        }
        Ok(Self { store, banks, own: urls, servers: Some(servers) })
    }

    /// Stops the demo's own servers. Then removes their data, or returns where they are kept.
    pub async fn end(self, keep: bool) -> Option<String> {
        self.servers?.end(keep).await
    }
}

fn no_postgres(args: &ClusterDemo) -> Failure {
    let place = match &args.postgres_dir {
        Some(directory) => format!("in {}", directory.display()),
        None => "on the PATH or in the usual places".into(),
    };
    let what = format!("the demo needs PostgreSQL, but `initdb` and `postgres` are not {place}");
    Failure::new(Exit::No, what).cure(
        "install it (`apt-get install postgresql`, `brew install postgresql`), give its programs \
         with --postgres-dir, or give running servers with --store and twice --resource",
    )
}
