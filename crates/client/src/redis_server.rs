//! A connection to a Redis server, for locks and idempotency keys.

use std::time::Duration;

use redis::{
    AsyncConnectionConfig, Client, Cmd, FromRedisValue, RedisError, aio::MultiplexedConnection,
};
use tokio::{sync::Mutex, time::timeout};

use crate::Error;

/// A server. All requests share one connection.
pub(crate) struct RedisServer {
    client: Client,
    connection: Mutex<Option<MultiplexedConnection>>,
}

impl RedisServer {
    /// It connects with the first request.
    pub fn new(address: &str) -> Result<Self, Error> {
        let client = Client::open(address);
        let client = client.map_err(|e| Error::Setup(format!("an address of Redis: {e}")))?;
        Ok(Self { client, connection: Mutex::new(None) })
    }

    /// Runs a script on one key. It must be possible to repeat it, because it is sent again if the
    /// connection was broken, or leads to a replica.
    pub async fn run<T: FromRedisValue>(
        &self,
        script: &str,
        key: &str,
        arguments: &[String],
        within: Duration,
    ) -> Result<T, String> {
        let mut command = redis::cmd("EVAL");
        command.arg(script).arg(1).arg(key).arg(arguments);
        let why = match timeout(within, self.query(&command)).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(e)) => e.to_string(),
            Err(_) => {
                self.disconnect();
                format!("no answer within {} ms", within.as_millis())
            }
        };
        Err(format!("{}: {why}", self.address()))
    }

    async fn query<T: FromRedisValue>(&self, command: &Cmd) -> Result<T, RedisError> {
        let answer = command.query_async(&mut self.connected().await?).await;
        match answer {
            Err(e) if e.is_unrecoverable_error() || is_of_replica(&e) => {
                self.disconnect();
                command.query_async(&mut self.connected().await?).await
            }
            answer => answer,
        }
    }

    async fn connected(&self) -> Result<MultiplexedConnection, RedisError> {
        let mut connection = self.connection.lock().await;
        if let Some(connection) = &*connection {
            return Ok(connection.clone());
        }
        // The time for the whole request is limited.
        let settings =
            AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
        let new = self.client.get_multiplexed_async_connection_with_config(&settings).await?;
        Ok(connection.insert(new).clone())
    }

    /// Forgets the connection, so that the next request makes another.
    fn disconnect(&self) {
        // If it is locked, another request is connecting already.
        if let Ok(mut connection) = self.connection.try_lock() {
            *connection = None;
        }
    }

    /// The address, without user and password.
    pub fn address(&self) -> String {
        self.client.get_connection_info().addr().to_string()
    }
}

/// Whether a replica refused the request. After a switch-over, open connections stay with the old
/// primary, and only a new one follows the address to the new primary.
fn is_of_replica(error: &RedisError) -> bool {
    // Before Redis 7, the error of a command in a script is only a part of the script's error.
    let is_it = |code: &str| {
        error.code() == Some(code)
            || error.detail().is_some_and(|detail| detail.contains(&format!("-{code} ")))
    };
    ["READONLY", "MASTERDOWN"].into_iter().any(is_it)
}
