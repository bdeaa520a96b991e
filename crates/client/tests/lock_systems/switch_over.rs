//! Servers that are not the primary any more, and logins that are refused.

use std::time::Duration;

use handfast_client::{
    Error,
    idempotency::{self, Begun, Store as _},
    lock::{
        Postgres, Redis,
        system::{LockSystem as _, NotGranted, NotHeld},
    },
    wire::BeginKey,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};
use tokio_postgres::{Config, NoTls};

use super::bed::lock;
use crate::barrier::beds::server;

const SOON: Duration = Duration::from_secs(20);

/// An address whose first connection gets this error for each command. Later ones reach `primary`.
async fn switched(primary: &str, error: &'static str) -> String {
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("redis://{}", socket.local_addr().unwrap());
    let primary = primary.trim_start_matches("redis://").trim_end_matches('/').to_owned();
    tokio::spawn(async move {
        let (mut old, _) = socket.accept().await.unwrap();
        tokio::spawn(async move {
            let mut read = vec![0; 1 << 16];
            while let Ok(length @ 1..) = old.read(&mut read).await {
                let text = String::from_utf8_lossy(&read[..length]);
                let greeted = "+OK\r\n".repeat(text.matches("\r\nCLIENT\r\n").count());
                let refused = format!("-{error}\r\n").repeat(text.matches("\r\nEVAL\r\n").count());
                old.write_all((greeted + &refused).as_bytes()).await.unwrap();
            }
        });
        while let Ok((mut near, _)) = socket.accept().await {
            let mut far = TcpStream::connect(&primary).await.unwrap();
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut near, &mut far).await });
        }
    });
    address
}

#[tokio::test]
async fn locks_and_keys_leave_a_redis_that_has_become_a_replica() {
    let Some(primary) = server("HANDFAST_TEST_REDIS", "redis", "switch-over") else { return };
    for error in [
        "READONLY You can't write against a read only replica. script: 5e1b, on @user_script:3.",
        "ERR Error running script (call to f_5e1b): @user_script:3: @user_script: 3: -READONLY You \
         can't write against a read only replica.",
        "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
    ] {
        let wanted = lock("replica");
        let locks = Redis::new([switched(&primary, error).await]).unwrap();
        locks.acquire(&wanted, SOON).await.unwrap();
        let keys = idempotency::Redis::new(&switched(&primary, error).await, "replica").unwrap();
        let begun = keys.begin(&wanted.lock, BeginKey::default()).await;
        assert!(matches!(begun, Ok(Begun::Running(_))));
    }
}

#[tokio::test]
async fn a_login_that_postgres_refuses_is_reported_with_its_cause() {
    let Some(url) = server("HANDFAST_TEST_POSTGRES", "postgres", "login") else { return };
    let mut config: Config = url.parse().unwrap();
    config.user("nobody_here");
    let result = Postgres::new(config, NoTls).acquire(&lock("login"), SOON).await;
    let Err(NotGranted::Failed(Error::SystemRefused { why, .. })) = result else {
        panic!("{result:?}")
    };
    assert!(why.contains("nobody_here"), "{why}");
}

/// The server is shared. So functions of the same names, earlier in the search path, play its role.
#[tokio::test]
async fn only_the_primary_of_postgres_grants_and_renews_locks() {
    let Some(url) = server("HANDFAST_TEST_POSTGRES", "postgres", "switch-over") else { return };
    let mut config: Config = url.parse().unwrap();
    let (admin, connection) = config.connect(NoTls).await.unwrap();
    tokio::spawn(connection);
    let schema = format!("switch_over_{}", std::process::id());
    let play = async |is_standby: bool, is_read_only: bool| {
        let sql = format!(
            "CREATE SCHEMA IF NOT EXISTS {schema};
             CREATE OR REPLACE FUNCTION {schema}.pg_is_in_recovery() RETURNS bool
                 RETURN {is_standby};
             CREATE OR REPLACE FUNCTION {schema}.current_setting(text) RETURNS text
                 RETURN '{is_read_only}'"
        );
        admin.batch_execute(&sql).await.unwrap();
    };
    config.options(format!("-c search_path={schema},pg_catalog"));
    let locks = Postgres::new(config, NoTls);
    let (before, after) = (lock("primary"), lock("read-only role"));
    play(false, false).await;
    let old = locks.acquire(&before, SOON).await.unwrap();
    locks.renew(&before, &old.lease).await.unwrap();
    play(false, true).await;
    let renewal = locks.renew(&before, &old.lease).await;
    assert!(matches!(renewal, Err(NotHeld::Ended(_))), "{renewal:?}");
    let new = locks.acquire(&after, SOON).await.unwrap();
    locks.renew(&after, &new.lease).await.unwrap();
    play(true, true).await;
    let refused = locks.acquire(&lock("standby"), SOON).await.unwrap_err();
    assert!(refused.to_string().contains("standby"), "{refused}");
    admin.batch_execute(&format!("DROP SCHEMA {schema} CASCADE")).await.unwrap();
}
