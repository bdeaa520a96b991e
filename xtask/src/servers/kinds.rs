//! The kinds of servers, each with all that is particular to it.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use rustix::process::Signal;

use super::{KAFKA, NATS, RABBITMQ, collector::COLLECTOR, free_port, user::User};
use crate::{
    Result,
    conda::Conda,
    install::{Needs, find_in_path},
    process::output,
};

/// The kinds of which each worker of the tests has its own servers.
pub const DATABASES: [&Kind; 2] = [&POSTGRES, &MARIADB];

/// The other kinds that tests use, but the [`OPTIONAL`].
pub const SHARED: [&Kind; 4] = [&REDIS, &ZOOKEEPER, &ETCD, &HANDFAST];

/// The message brokers.
pub const BROKERS: [&Kind; 3] = [&KAFKA, &RABBITMQ, &NATS];

/// Kinds that are slow to start. A test that needs one has its name, in lower case, in its path.
pub const OPTIONAL: [&Kind; 4] = [&KAFKA, &RABBITMQ, &NATS, &COLLECTOR];

/// The kinds that take the places of [`POSTGRES`] and [`MARIADB`] in the second round of the tests.
pub const NEWEST: [&Kind; 2] = [&NEWEST_POSTGRES, &MYSQL];

/// Set in the second round of the tests.
pub const NEWEST_VARIABLE: &str = "HANDFAST_TEST_NEWEST";

/// A kind of server.
pub struct Kind {
    /// The product.
    pub name: &'static str,
    /// The variable from which tests read the addresses, separated by commas.
    pub variable: &'static str,
    /// How many servers the tests need.
    pub count: usize,
    /// What must be installed.
    pub needs: Needs,
    /// Where its programs come from, if not from the system.
    pub conda: Option<Conda>,
    /// How to run one.
    pub recipe: fn(&Site) -> Result<Recipe>,
}

impl Kind {
    /// The kind that has this one's place in the running round of the tests.
    pub fn in_this_round(&'static self) -> &'static Self {
        let is_second = std::env::var_os(NEWEST_VARIABLE).is_some();
        let newest = NEWEST.into_iter().find(|kind| is_second && kind.variable == self.variable);
        newest.unwrap_or(self)
    }
}

/// Where one server runs.
pub struct Site<'a> {
    /// Its own directory.
    pub directory: &'a Path,
    /// A free port for its clients.
    pub port: u16,
    /// The directory of its programs, if they are not the system's.
    pub(super) programs: Option<&'a Path>,
    pub(super) user: &'a User,
}

/// How to run one server.
pub struct Recipe {
    /// Makes the data, if something must do that before the first start.
    pub initialize: Option<Command>,
    /// Starts it, also again with the same data.
    pub serve: Command,
    /// The signal that stops it at once.
    pub stop: Signal,
    /// Asks for its version. Fails until it is ready.
    pub ask: Ask,
    /// Its address.
    pub url: String,
}

/// A question that is repeated until there is an answer.
pub type Ask = Box<dyn FnMut() -> Result<String> + Send + Sync>;

/// PostgreSQL.
pub const POSTGRES: Kind = Kind {
    name: "PostgreSQL",
    variable: "HANDFAST_TEST_POSTGRES",
    count: 2,
    needs: Needs { programs: &["initdb", "postgres", "psql"], packages: &["postgresql"] },
    conda: None,
    recipe: |site| {
        let Site { directory, port, .. } = site;
        let mut initialize = site.command("initdb")?;
        initialize.args(["-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync"]);
        initialize.args(["-D", "data"]);
        let mut serve = site.command("postgres")?;
        serve.args(["-D", "data", "-p", &port.to_string(), "-k"]).arg(directory);
        for setting in [
            "listen_addresses=127.0.0.1",
            "fsync=on",
            "max_connections=300",
            "max_prepared_transactions=2500",
            // These tables have room for every connection and prepared transaction. Each start
            // clears them, and each read of `pg_locks` scans them.
            "max_locks_per_transaction=16",
            "max_pred_locks_per_transaction=16",
            // The default, which would follow the line above.
            "max_pred_locks_per_relation=31",
            // For Debezium.
            "wal_level=logical",
            // Else each of the tests' many connections loads it again.
            "shared_preload_libraries=plpgsql",
        ] {
            serve.args(["-c", setting]);
        }
        let url = format!("postgres://postgres@127.0.0.1:{port}/postgres");
        let mut ask = Command::new(site.program("psql")?);
        ask.args(["-XAtq", "-c", "SHOW server_version"]).arg(&url);
        // SIGQUIT stops it at once, without a last checkpoint. The data are not needed any more.
        let stop = Signal::QUIT;
        Ok(Recipe { initialize: Some(initialize), serve, stop, ask: first_word(*port, ask), url })
    },
};

/// The newest PostgreSQL.
pub const NEWEST_POSTGRES: Kind =
    Kind { conda: Some(Conda { name: "postgresql", packages: &["postgresql"] }), ..POSTGRES };

/// MariaDB.
pub const MARIADB: Kind = Kind {
    name: "MariaDB",
    variable: "HANDFAST_TEST_MYSQL",
    count: 1,
    needs: Needs {
        programs: &["mariadb-install-db", "mariadbd", "mariadb"],
        packages: &["mariadb-server"],
    },
    conda: None,
    recipe: |site| {
        let Site { directory, port, .. } = site;
        let data = format!("--datadir={}", directory.join("data").display());
        let mut initialize = site.command("mariadb-install-db")?;
        initialize.args(["--no-defaults", &data, "--skip-test-db", "--skip-name-resolve"]);
        initialize.arg("--auth-root-authentication-method=normal").args(MARIADB_SIZES);
        let mut serve = site.command("mariadbd")?;
        serve.args(["--no-defaults", &data, "--bind-address=127.0.0.1", "--skip-name-resolve"]);
        serve.args([
            format!("--port={port}"),
            format!("--socket={}", directory.join("socket").display()),
            format!("--pid-file={}", directory.join("pid").display()),
        ]);
        serve.arg("--max-connections=300").args(MARIADB_SIZES);
        serve.arg("--innodb-flush-log-at-trx-commit=1");
        let mut ask = Command::new(site.program("mariadb")?);
        ask.args(["--no-defaults", "--host=127.0.0.1", &format!("--port={port}"), "--user=root"]);
        ask.args(["-Ne", "CREATE DATABASE IF NOT EXISTS test; SELECT VERSION()"]);
        let url = format!("mysql://root@127.0.0.1:{port}/test");
        let stop = Signal::KILL;
        Ok(Recipe { initialize: Some(initialize), serve, stop, ask: first_word(*port, ask), url })
    },
};

/// Each start of MariaDB clears these buffers, and the first one writes the whole redo log.
const MARIADB_SIZES: [&str; 4] = [
    "--innodb-buffer-pool-size=64M",
    "--innodb-log-file-size=32M",
    "--key-buffer-size=1M",
    "--aria-pagecache-buffer-size=8M",
];

/// The newest MySQL.
pub const MYSQL: Kind = Kind {
    name: "MySQL",
    variable: MARIADB.variable,
    count: 1,
    needs: Needs { programs: &[], packages: &[] },
    conda: Some(Conda { name: "mysql", packages: &["mysql-server", "mysql-client"] }),
    recipe: |site| {
        let Site { directory, port, .. } = site;
        let option =
            |name: &str, file: &str| format!("--{name}={}", directory.join(file).display());
        // Without the lookup of names, `root@localhost` can log in only through the socket.
        let first = "CREATE USER root@'127.0.0.1';\n\
                     GRANT ALL ON *.* TO root@'127.0.0.1' WITH GRANT OPTION;\n\
                     CREATE DATABASE test;\n";
        fs::write(directory.join("first.sql"), first)?;
        let mysqld = || {
            let mut mysqld = site.command("mysqld")?;
            mysqld.args(["--no-defaults", &option("datadir", "data"), "--skip-name-resolve"]);
            mysqld.args(["--innodb-buffer-pool-size=64M", "--innodb-redo-log-capacity=32M"]);
            Result::Ok(mysqld)
        };
        let (mut initialize, mut serve) = (mysqld()?, mysqld()?);
        initialize.args(["--initialize-insecure", &option("init-file", "first.sql")]);
        initialize.args(["--innodb-flush-method=nosync", "--innodb-doublewrite=OFF"]);
        serve.args(["--bind-address=127.0.0.1", &format!("--port={port}"), "--mysqlx=OFF"]);
        serve.args([option("socket", "socket"), option("pid-file", "pid")]);
        serve.arg("--max-connections=300");
        let mut ask = Command::new(site.program("mysql")?);
        ask.args(["--no-defaults", "--host=127.0.0.1", &format!("--port={port}"), "--user=root"]);
        ask.args(["-Ne", "SELECT VERSION()"]);
        let url = format!("mysql://root@127.0.0.1:{port}/test");
        let stop = Signal::KILL;
        Ok(Recipe { initialize: Some(initialize), serve, stop, ask: first_word(*port, ask), url })
    },
};

/// Redis: three, so that a majority of them can be counted.
pub const REDIS: Kind = Kind {
    name: "Redis",
    variable: "HANDFAST_TEST_REDIS",
    count: 3,
    needs: Needs { programs: &["redis-server"], packages: &["redis-server"] },
    conda: None,
    recipe: |site| {
        let port = site.port;
        let mut serve = site.command("redis-server")?;
        serve.args(["--bind", "127.0.0.1", "--port", &port.to_string()]);
        serve.args(["--appendonly", "yes", "--appendfsync", "always", "--save", ""]);
        let ask = said(port, "INFO server\r\nQUIT\r\n", "redis_version:");
        let url = format!("redis://127.0.0.1:{port}");
        Ok(Recipe { initialize: None, serve, stop: Signal::KILL, ask, url })
    },
};

/// ZooKeeper. Its ticks are short, because no session can be shorter than two of them.
pub const ZOOKEEPER: Kind = Kind {
    name: "ZooKeeper",
    variable: "HANDFAST_TEST_ZOOKEEPER",
    count: 1,
    needs: Needs {
        programs: &["java", ZOOKEEPER_JAR],
        // Not `zookeeper`, whose Java has windows and so needs much more.
        packages: &["default-jre-headless", "libzookeeper-java"],
    },
    conda: None,
    recipe: |site| {
        let Site { directory, port, .. } = site;
        let settings = format!(
            "dataDir={}\nclientPort={port}\nclientPortAddress=127.0.0.1\ntickTime=100\n\
             maxClientCnxns=0\nadmin.enableServer=false\n4lw.commands.whitelist=srvr\n",
            directory.join("data").display()
        );
        fs::write(directory.join("zoo.cfg"), settings)?;
        let mut serve = site.command("java")?;
        serve.args(["-Xmx128m", "-XX:TieredStopAtLevel=1", "-cp"]);
        serve.arg(format!("{ZOOKEEPER_JAR}:/usr/share/java/slf4j-simple.jar"));
        serve.args(["org.apache.zookeeper.server.quorum.QuorumPeerMain", "zoo.cfg"]);
        let ask = said(*port, "srvr", "Zookeeper version: ");
        let url = format!("127.0.0.1:{port}");
        Ok(Recipe { initialize: None, serve, stop: Signal::KILL, ask, url })
    },
};

/// It names the other files that it needs.
const ZOOKEEPER_JAR: &str = "/usr/share/java/zookeeper.jar";

/// etcd. Its elections are short, because no lease can be shorter than one and a half of them,
/// rounded up to seconds. Quicker heartbeats would only keep it busy.
pub const ETCD: Kind = Kind {
    name: "etcd",
    variable: "HANDFAST_TEST_ETCD",
    count: 1,
    needs: Needs { programs: &["etcd"], packages: &["etcd-server"] },
    conda: None,
    recipe: |site| {
        let url = format!("http://127.0.0.1:{}", site.port);
        let peer = format!("http://127.0.0.1:{}", free_port()?);
        let mut serve = site.command("etcd")?;
        serve.args(["--name=one", "--data-dir=data"]);
        serve.args(["--heartbeat-interval=100", "--election-timeout=500"]);
        serve.args(["--listen-client-urls", &url, "--advertise-client-urls", &url]);
        serve.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
        serve.args(["--initial-cluster", &format!("one={peer}")]);
        let ask = said(site.port, "GET /version HTTP/1.0\r\n\r\n", "\"etcdserver\":\"");
        Ok(Recipe { initialize: None, serve, stop: Signal::KILL, ask, url })
    },
};

/// Handfast itself, as the tests' build has made it.
pub const HANDFAST: Kind = Kind {
    name: "Handfast",
    variable: "HANDFAST_TEST_NODE",
    count: 1,
    needs: Needs { programs: &[], packages: &[] },
    conda: None,
    recipe: |site| {
        let program = std::env::current_exe()?.with_file_name("handfast");
        if !program.is_file() {
            return Err(format!("there is no {}: run `cargo build`", program.display()).into());
        }
        let address = format!("127.0.0.1:{}", site.port);
        // Other users may have no access to the directory of the build.
        let mut serve = site.user.own_command(&program);
        serve.current_dir(site.directory).args(["serve", "--data-dir", "data"]);
        serve.args(["--listen", &address]);
        // It is for the tests. A node would refuse it as a setting that it does not know.
        serve.env_remove("HANDFAST_BLESS");
        let ask = said(site.port, "GET /openapi.json HTTP/1.0\r\n\r\n", "\"version\": \"");
        let url = format!("http://{address}");
        Ok(Recipe { initialize: None, serve, stop: Signal::KILL, ask, url })
    },
};

impl Site<'_> {
    /// A command that runs as the servers' user, in the server's directory.
    pub(super) fn command(&self, name: &str) -> Result<Command> {
        let mut command = self.user.command(&self.program(name)?);
        command.current_dir(self.directory).env("HOME", self.directory).env("LC_ALL", "C");
        // A MariaDB that starts removes the temporary files of others.
        command.env("TMPDIR", self.directory);
        Ok(command)
    }

    /// Further lines of its settings, from the file `extra` among [`super::Options::files`].
    pub(super) fn extra(&self) -> String {
        fs::read_to_string(self.directory.join("extra")).unwrap_or_default()
    }

    pub(super) fn program(&self, name: &str) -> Result<PathBuf> {
        let found =
            self.programs.map(|programs| programs.join(name)).or_else(|| find_in_path(name));
        found.ok_or_else(|| format!("there is no program `{name}`").into())
    }
}

/// The first word that a client prints. It is started only when the port is open.
fn first_word(port: u16, mut client: Command) -> Ask {
    Box::new(move || {
        TcpStream::connect(("127.0.0.1", port))?;
        Ok(output(&mut client)?.split_whitespace().next().unwrap_or_default().into())
    })
}

/// What a server says after `before`, when it is sent `question`.
pub(super) fn said(port: u16, question: &'static str, before: &'static str) -> Ask {
    Box::new(move || {
        let mut socket = TcpStream::connect(("127.0.0.1", port))?;
        socket.set_read_timeout(Some(Duration::from_secs(5)))?;
        socket.write_all(question.as_bytes())?;
        let mut answer = String::new();
        socket.read_to_string(&mut answer)?;
        let (_, version) = answer.split_once(before).ok_or_else(|| format!("says `{answer}`"))?;
        let end = version.find(|c: char| !c.is_ascii_digit() && c != '.');
        Ok(version[..end.unwrap_or(version.len())].into())
    })
}
