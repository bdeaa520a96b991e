//! An application that moves money in two sessions of its own, with plain HTTP and the drivers.
//!
//! Its arguments: the node, PostgreSQL, MariaDB, the prefix of the tables, the gid, the account,
//! the deadline in ms, and its last word (`commit` or `abort`). It prints each stop, and at the end
//! the outcome that it was told. With the word `node`, `debit` or `credit`, it uses a lease, and
//! that one decides; the gid then stands only in the books.
#![allow(clippy::unwrap_used)]

mod leased_application;

use std::{
    error::Error,
    io::{Read as _, Write as _},
    net::TcpStream,
    time::Duration,
};

use handfast_runtime::stop_point;
use mysql_async::{Conn, prelude::Queryable as _};
use serde_json::{Value, json};
use tokio_postgres::{Client, NoTls};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// A resource, its address, and the work there.
type Bank<'a> = (&'a str, &'a String, [String; 2]);

const AMOUNT: i64 = 5;

enum Connection {
    Postgres(Client),
    Mysql(Conn),
}

#[tokio::main(flavor = "multi_thread", worker_threads = 1)]
async fn main() {
    let args: Vec<_> = std::env::args().skip(1).collect();
    let [node, postgres, mysql, tables, gid, account, deadline_ms, word] = &args[..] else {
        panic!("eight arguments");
    };
    let deadline_ms: u64 = deadline_ms.parse().unwrap();
    let work = |by: i64| {
        [
            format!("UPDATE {tables}_account SET balance = balance + {by} WHERE id = {account}"),
            format!("INSERT INTO {tables}_entry (gid, amount) VALUES ('{gid}', {by})"),
        ]
    };
    let banks = [("debit", postgres, work(-AMOUNT)), ("credit", mysql, work(AMOUNT))];
    if !["commit", "abort"].contains(&&**word) {
        return print_outcome(&leased_application::run(node, deadline_ms, word, banks).await);
    }
    let open = json!({ "gid": gid, "open": true, "deadline_ms": deadline_ms, "owner": "me" });
    post(node, "transactions", &open);
    if let Err(error) = prepare(node, gid, banks).await {
        println!("failed: {error:?}");
    }
    // Also after an error: the node must not take its word for it.
    stop("the last word");
    print_outcome(&post(node, &format!("transactions/{gid}:{word}"), &json!({})));
}

fn print_outcome(told: &Value) {
    // An abort is a problem, with the transaction inside.
    let outcome = told.get("transaction").unwrap_or(told)["outcome"].as_str();
    println!("{told}\ntold: {}", outcome.unwrap_or("nothing"));
}

async fn prepare(node: &str, gid: &str, banks: [Bank<'_>; 2]) -> Result<()> {
    let mut sessions = Vec::new();
    for (name, url, work) in banks {
        let mut connection = Connection::to(url).await?;
        stop(&format!("add {name}"));
        let branch = json!({ "name": name, "resource": name, "kind": "session" });
        let session = post(node, &format!("transactions/{gid}/branches"), &branch);
        connection.send(&format!("begin {name}"), &statements(&session, "begin")?).await?;
        connection.send(&format!("work {name}"), &work).await?;
        sessions.push((name, connection, session));
    }
    for (name, mut connection, session) in sessions {
        connection.send(&format!("prepare {name}"), &statements(&session, "prepare")?).await?;
        if let Connection::Mysql(connection) = connection {
            stop(&format!("close {name}"));
            connection.disconnect().await?;
        }
    }
    Ok(())
}

fn statements(session: &Value, part: &str) -> Result<Vec<String>> {
    serde_json::from_value(session[part].clone()).map_err(|_| session.to_string().into())
}

fn stop(before: &str) {
    println!("stop: {before}");
    stop_point::reach("stop");
}

impl Connection {
    async fn to(url: &str) -> Result<Self> {
        if url.starts_with("mysql") {
            return Ok(Self::Mysql(Conn::from_url(url).await?));
        }
        let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
        tokio::spawn(connection);
        Ok(Self::Postgres(client))
    }

    async fn send(&mut self, part: &str, statements: &[String]) -> Result<()> {
        for sql in statements {
            stop(part);
            match self {
                Self::Postgres(client) => client.batch_execute(sql).await?,
                Self::Mysql(connection) => connection.query_drop(sql).await?,
            }
        }
        Ok(())
    }
}

/// Repeats the request until the node takes it. The test ends an application that waits in vain.
fn post(node: &str, path: &str, body: &Value) -> Value {
    loop {
        match post_once(node.trim_start_matches("http://"), path, &body.to_string()) {
            Ok(answer) => return answer,
            Err(_) => std::thread::sleep(Duration::from_millis(20)),
        }
    }
}

fn post_once(host: &str, path: &str, body: &str) -> Result<Value> {
    let (mut stream, mut answer, length) = (TcpStream::connect(host)?, String::new(), body.len());
    let request = format!(
        "POST /v1/{path} HTTP/1.0\r\nHost: {host}\r\n\
         Content-Type: application/json\r\nContent-Length: {length}\r\n\r\n{body}"
    );
    stream.write_all(request.as_bytes())?;
    stream.read_to_string(&mut answer)?;
    let (head, body) = answer.split_once("\r\n\r\n").ok_or("no answer")?;
    match head.split(' ').nth(1) {
        Some("503") => Err(body.into()),
        _ => Ok(serde_json::from_str(body)?),
    }
}
