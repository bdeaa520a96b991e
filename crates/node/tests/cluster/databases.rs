//! A database of its own on the servers for tests, with a user who has the least rights.

use handfast_core::id::Cluster;
use mysql_async::prelude::Queryable as _;
use tokio::sync::Mutex;

/// Each has the table `t`, with the rows 1 to 3.
pub struct Databases {
    name: String,
    /// The addresses for a node.
    pub urls: [(&'static str, String); 2],
    postgres: tokio_postgres::Client,
    mysql: Mutex<mysql_async::Conn>,
}

/// The first address in a variable; `None` if the test must be left out.
pub fn address(variable: &str) -> Option<String> {
    Some(handfast_testkit::server_url(variable)?.replacen("mariadb://", "mysql://", 1))
}

impl Databases {
    pub async fn new(cluster: &Cluster) -> Option<Self> {
        let (pg, my) = (address("HANDFAST_TEST_POSTGRES")?, address("HANDFAST_TEST_MYSQL")?);
        let name = format!("owners_{cluster}");
        let table = "CREATE TABLE t (id int PRIMARY KEY, v int); \
                     INSERT INTO t VALUES (1, 0), (2, 0), (3, 0)";
        let (postgres, driver) = tokio_postgres::connect(&pg, tokio_postgres::NoTls).await.unwrap();
        tokio::spawn(driver);
        let make = format!(
            "CREATE USER {name}; CREATE SCHEMA {name}; SET search_path = {name}; {table}; \
             CREATE TABLE handfast_marker (branch text PRIMARY KEY, gid text NOT NULL, \
             at timestamptz NOT NULL DEFAULT now()); GRANT USAGE ON SCHEMA {name} TO {name}; \
             GRANT SELECT, UPDATE ON t TO {name}; \
             GRANT SELECT, INSERT, DELETE ON handfast_marker TO {name}"
        );
        postgres.batch_execute(&make).await.unwrap();
        let mut mysql = mysql_async::Conn::from_url(&my).await.unwrap();
        let make = format!(
            "CREATE DATABASE {name}; USE {name}; {table}; CREATE USER {name}; \
             GRANT SELECT, INSERT, UPDATE, DELETE, CREATE ON {name}.* TO {name}"
        );
        mysql.query_drop(make).await.unwrap();
        let version: String = mysql.query_first("SELECT VERSION()").await.unwrap().unwrap();
        if !version.contains("MariaDB") {
            mysql.query_drop(format!("GRANT XA_RECOVER_ADMIN ON *.* TO {name}")).await.unwrap();
        }
        let (pg, my) = (pg.split_once('@')?.1, my.split_once('@')?.1.split('/').next()?);
        let urls = [
            ("resources.pg.url", format!("postgres://{name}@{pg}")),
            ("resources.my.url", format!("mysql://{name}@{my}/{name}")),
        ];
        Some(Self { name, urls, postgres, mysql: Mutex::new(mysql) })
    }

    /// Gives `t` and its column `v` other names in both databases.
    pub async fn rename(&self, table: &str, column: &str) {
        let rename =
            format!("ALTER TABLE t RENAME COLUMN v TO {column}; ALTER TABLE t RENAME TO {table}");
        self.postgres.batch_execute(&rename).await.unwrap();
        self.mysql.lock().await.query_drop(rename).await.unwrap();
    }

    /// The committed values of a row in both databases.
    pub async fn values(&self, id: u8) -> [i32; 2] {
        let read = format!("SELECT v FROM t WHERE id = {id}");
        let mysql = self.mysql.lock().await.query_first(&read).await.unwrap().unwrap();
        [self.postgres.query_one(&read, &[]).await.unwrap().get(0), mysql]
    }

    /// Whether a row is locked in each database.
    pub async fn locked(&self, id: u8) -> [bool; 2] {
        let lock = format!("SELECT v FROM t WHERE id = {id} FOR UPDATE SKIP LOCKED");
        let mysql: Option<i32> = self.mysql.lock().await.query_first(&lock).await.unwrap();
        [self.postgres.query_opt(&lock, &[]).await.unwrap().is_none(), mysql.is_none()]
    }

    pub async fn remove(self) {
        let name = &self.name;
        let remove = format!("DROP SCHEMA {name} CASCADE; DROP USER {name}");
        self.postgres.batch_execute(&remove).await.unwrap();
        let remove = format!("DROP DATABASE {name}; DROP USER {name}");
        self.mysql.lock().await.query_drop(remove).await.unwrap();
    }
}
