//! Sessions under leased names, and sessions that their application commits.

mod ending;
mod outages;
mod paths;
mod refusals;

use handfast_client::wire::{Session, SessionLease};
use serde_json::{Value as Json, json};

use super::application::{Application, MYSQL, OTHER_POSTGRES, POSTGRES, Server, Site};
use crate::{requests::Answer, services::ends, steps::step};

const DECIDING: [(&str, &str); 2] =
    [("resources.d0.may_decide", "true"), ("resources.d1.may_decide", "true")];
/// A deadline that no test reaches.
const NEVER_MS: u64 = 600_000;

/// A transaction under a leased name.
struct Block<'a> {
    lease: &'a SessionLease,
    number: u16,
    gid: String,
    /// The places of its databases at the site.
    joined: Vec<usize>,
}

async fn deciding(servers: [Server; 2]) -> Option<Site> {
    Site::new(&servers, &DECIDING).await
}

/// On a machine that stalls, a database may be too late for a lease.
async fn lease(site: &Site, deadline_ms: u64) -> SessionLease {
    let resources = &["d0", "d1"][..site.databases.len()];
    let body = json!({ "resources": resources, "deadline_ms": deadline_ms });
    let mut taken = Json::Null;
    for _ in 0..50 {
        taken = site.world.post("/v1/session-leases", &body).await.body;
        if taken["sessions"].as_object().is_some_and(|all| all.len() == resources.len()) {
            return serde_json::from_value(taken).unwrap();
        }
    }
    panic!("no lease: {taken}");
}

impl<'a> Block<'a> {
    fn new(lease: &'a SessionLease, count: u16) -> Self {
        let number = lease.first_number + count;
        Self { lease, number, gid: format!("{}{number}", lease.gid_prefix), joined: Vec::new() }
    }

    fn fill(&self, template: &impl serde::Serialize, index: usize) -> Json {
        let letter =
            |at: Option<&usize>| at.map_or("", |at| &self.lease.sessions[&format!("d{at}")].letter);
        let text = serde_json::to_string(template).unwrap();
        let text = text.replace("{{number}}", &self.number.to_string());
        let text = text.replace("{{deadline}}", &self.lease.deadline_ms.to_string());
        let text = text.replace("{{first}}", letter(self.joined.first()));
        let text = text.replace("{{second}}", letter(self.joined.get(1)));
        serde_json::from_str(&text.replace("{{index}}", &index.to_string())).unwrap()
    }

    fn session(&self, index: usize) -> Session {
        let template = &self.lease.sessions[&format!("d{}", self.joined[index])];
        serde_json::from_value(self.fill(&template.session, index)).unwrap()
    }

    async fn begin(&mut self, site: &Site, at: usize) -> Application {
        self.joined.push(at);
        Application::begin(&site.databases[at], self.session(self.joined.len() - 1)).await.unwrap()
    }

    /// Adds 1 to the first row of a database.
    async fn work(&mut self, site: &Site, at: usize) -> Application {
        let mut application = self.begin(site, at).await;
        application.add(1).await.unwrap();
        application
    }

    /// Works at both databases, and prepares at the second.
    async fn until_decision(&mut self, site: &Site) -> [Application; 2] {
        let (first, mut second) = (self.work(site, 0).await, self.work(site, 1).await);
        second.prepare_and_keep().await;
        [first, second]
    }

    async fn decide(&self, first: &mut Application) -> Result<(), String> {
        let template = &self.lease.sessions[&format!("d{}", self.joined[0])];
        assert!(!template.decide.is_empty());
        first.send(&serde_json::from_value::<Vec<_>>(self.fill(&template.decide, 0)).unwrap()).await
    }

    fn leased(&self) -> Json {
        let session = |(index, at)| {
            let (name, resource) = (format!("s{index}"), format!("d{at}"));
            json!({ "name": name, "resource": resource, "kind": "session" })
        };
        let sessions: Vec<_> = self.joined.iter().enumerate().map(session).collect();
        let SessionLease { secret, deadline_ms, .. } = self.lease;
        json!({ "secret": secret, "deadline": deadline_ms, "sessions": sessions })
    }

    async fn tell(&self, site: &Site, verb: &str, body: Json) -> Answer {
        site.world.post(&format!("/v1/transactions/{}:{verb}", self.gid), body).await
    }

    async fn commit_own(&self, site: &Site) -> Answer {
        let body = json!({ "leased": self.leased(), "own_commits": ["s0", "s1"] });
        self.tell(site, "commit", body).await
    }

    /// Who has committed it, as its timeline says.
    async fn decider(&self, site: &Site) -> String {
        let shown = site.world.get(&format!("/v1/transactions/{}", self.gid)).await.body;
        let mut lines = shown["timeline"].as_array().unwrap().iter();
        let decided = lines.find(|line| line["what"] == "decided to commit").unwrap();
        decided["detail"].as_str().unwrap().split(';').next().unwrap().into()
    }

    async fn ask_outcome(&self, site: &Site) -> Answer {
        let mut leased = self.leased();
        leased["is_decide_sent"] = true.into();
        self.tell(site, "commit", json!({ "leased": leased, "ack": "applied" })).await
    }
}

/// The request that reads the first row of both databases at one moment.
fn snapshot(site: &Site) -> Json {
    let read = |at: usize| {
        let text = format!("SELECT n FROM {} WHERE id = 1", site.databases[at].table);
        json!({ "name": format!("r{at}"), "resource": format!("d{at}"),
            "sql": [[text, [], { "returns": true }]] })
    };
    json!({ "isolation": "snapshot", "timeout_ms": 60_000, "branches": [read(0), read(1)] })
}

/// Waits for the node to find a transaction by itself: a request about its gid would make it look.
async fn listed(site: &Site, gid: &str, state: &str) {
    let is_listed = async || {
        let page = site.world.get(&format!("/v1/transactions?prefix={gid}")).await.body;
        page["transactions"][0]["state"] == state
    };
    let wait = async {
        while !is_listed().await {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    };
    let waited = tokio::time::timeout(std::time::Duration::from_secs(60), wait).await;
    waited.unwrap_or_else(|_| panic!("{gid} is not listed as {state}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_node_decides_with_one_request_and_commits_what_the_application_leaves() {
    let Some(site) = Site::new(&[POSTGRES, MYSQL], &[]).await else { return };
    let lease = lease(&site, NEVER_MS).await;
    assert!(lease.sessions.values().all(|template| template.decide.is_empty()));
    for (count, commits_itself) in [(0, true), (1, false)] {
        let mut block = Block::new(&lease, count);
        let mut both = block.until_decision(&site).await;
        both[0].prepare_and_keep().await;
        let shown = site.world.get(&format!("/v1/transactions/{}", block.gid)).await;
        assert_eq!((shown.status.as_u16(), &shown.body["outcome"]), (200, &json!("unknown")));
        let answer = block.commit_own(&site).await;
        assert_eq!(answer.status, 200, "{}", answer.body);
        assert_eq!(answer.body["branches"][1]["id"], block.session(1).id);
        if commits_itself {
            // On a machine that stalls, the node has done it.
            let _ = both[1].commit().await;
        }
        ends(&site.world, &block.gid, "committed").await;
        assert_eq!(block.commit_own(&site).await.status, 200);
        assert_eq!(block.decider(&site).await, "by the node, under a lease");
    }
    assert_eq!(site.rows().await, [2, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_transaction_on_mariadb_keeps_its_connection_as_it_was() {
    let Some(site) = Site::new(&[MYSQL], &[]).await else { return };
    site.open("t").await;
    let mut application = site.work("t", 0).await;
    application.prepare_and_keep().await;
    let answer =
        site.world.post("/v1/transactions/t:commit", json!({ "own_commits": ["s0"] })).await;
    assert_eq!(answer.status, 200, "{}", answer.body);
    // On a machine that stalls, the node has done it, and ended the connection.
    if application.commit().await.is_ok() {
        let check = "IF @@wait_timeout <> @@GLOBAL.wait_timeout OR RELEASE_ALL_LOCKS() > 0 \
                     THEN SIGNAL SQLSTATE '45000'; END IF";
        application.send(&[check.into()]).await.unwrap();
    }
    ends(&site.world, "t", "committed").await;
    assert_eq!(site.rows().await, [1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_begin_on_a_connection_of_any_character_set() {
    let Some(site) = Site::new(&[MYSQL], &[]).await else { return };
    let lease = lease(&site, NEVER_MS).await;
    for (count, names) in (0..).zip(["latin1", "gbk", "binary", "utf8 COLLATE utf8_unicode_ci"]) {
        let in_character_set = |mut session: Session| {
            session.begin.insert(0, format!("SET NAMES {names}"));
            Application::begin(&site.databases[0], session)
        };
        let leased = Block { joined: vec![0], ..Block::new(&lease, count) }.session(0);
        in_character_set(leased.clone()).await.unwrap().send(&leased.rollback).await.unwrap();
        let gid = format!("t{count}:try2");
        site.open(&gid).await;
        let mut application = in_character_set(site.session(&gid, "s0", 0).await).await.unwrap();
        application.add(1).await.unwrap();
        application.prepare().await;
        assert_eq!(site.tell(&gid, "commit").await.status, 200);
        ends(&site.world, &gid, "committed").await;
    }
    assert_eq!(site.rows().await, [4]);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_branch_of_a_mariadb_connection_shortens_timeouts_and_checks_the_database() {
    let Some(site) = Site::new(&[MYSQL], &[]).await else { return };
    let lease = lease(&site, NEVER_MS).await;
    let session = |count| Block { joined: vec![0], ..Block::new(&lease, count) }.session(0);
    let mut application = Application::begin(&site.databases[0], session(0)).await.unwrap();
    application.send(&session(0).rollback).await.unwrap();
    let quick = |count| -> Vec<String> {
        let block = Block { joined: vec![0], ..Block::new(&lease, count) };
        serde_json::from_value(block.fill(&lease.sessions["d0"].quick_begin, 0)).unwrap()
    };
    let each = |text: &str, between: &str| {
        let names = "idle_write_transaction_timeout max_statement_time innodb_lock_wait_timeout \
                     lock_wait_timeout";
        Vec::from_iter(names.split(' ').map(|name| format!("@@{name} {text}"))).join(between)
    };
    let check = |text: &str| {
        [format!("IF NOT ({}) THEN SIGNAL SQLSTATE '45000'; END IF", each(text, " AND "))]
    };
    for (count, own, within) in [(1, "= 9000", "BETWEEN 101 AND 600"), (2, "= 100", "= 100")] {
        application.send(&[format!("SET {}", each(own, ", "))]).await.unwrap();
        let Session { begin, rollback, .. } = session(count);
        for begin in [begin, quick(count)] {
            for texts in [&begin[..], &check(within), &rollback, &check(own)] {
                application.send(texts).await.unwrap_or_else(|why| panic!("{why}: {texts:?}"));
            }
        }
    }
    let untouched = check("= 100 AND NOT @@in_transaction AND RELEASE_ALL_LOCKS() = 0");
    let _other = Application::begin(&site.databases[0], session(4)).await.unwrap();
    for (before, count, cause) in [
        ("SET timestamp = @@timestamp + 9000", 3, "deadline of the transaction has passed"),
        ("SET timestamp = DEFAULT", 4, "another connection has this branch"),
        ("USE mysql", 3, "send the full begin"),
    ] {
        application.send(&[before.into()]).await.unwrap();
        let refusal = application.send(&quick(count)).await.unwrap_err();
        assert!(refusal.contains(cause), "{refusal}");
        application.send(&untouched).await.unwrap();
    }
    let refusal = application.send(&session(3).begin).await.unwrap_err();
    // The statement itself has these words too.
    let refusal = refusal.strip_prefix(&session(3).begin[0]).unwrap();
    assert!(refusal.contains("another server or database"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_opened_block_takes_other_branches_and_its_database_decides_nothing() {
    let service = crate::service::Service::start(crate::steps::well).await;
    let flags = [DECIDING[0], DECIDING[1], ("resources.svc.url", &*service.url)];
    let Some(site) = Site::new(&[MYSQL, POSTGRES], &flags).await else { return };
    let lease = lease(&site, NEVER_MS).await;
    let mut block = Block::new(&lease, 0);
    let mut both = [block.work(&site, 1).await, block.work(&site, 0).await];
    let owner = "0123456789abcdef";
    for _ in 0..2 {
        let opened = block.tell(&site, "open", json!({ "owner": owner, "leased": block.leased() }));
        let opened = opened.await;
        assert_eq!(opened.status, 202, "{}", opened.body);
        assert!(opened.body["join"].is_string());
        assert_eq!(opened.body["branches"][0]["id"], block.session(0).id);
    }
    assert_eq!(site.add(&block.gid, step("book")).await.status, 200);
    for application in &mut both {
        application.prepare_and_keep().await;
    }
    let body = json!({ "owner": owner, "own_commits": ["s0", "s1"] });
    let answer = block.tell(&site, "commit", body).await;
    assert_eq!(answer.status, 200, "{}", answer.body);
    drop(both);
    ends(&site.world, &block.gid, "committed").await;
    assert_eq!(site.rows().await, [1, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_node_finds_what_databases_have_decided_also_after_a_restart() {
    for servers in [[POSTGRES, MYSQL], [MYSQL, POSTGRES]] {
        let Some(mut site) = deciding(servers).await else { return };
        let lease = lease(&site, NEVER_MS).await;
        let (mut alone, mut left) = (Block::new(&lease, 7), Block::new(&lease, 3));
        let mut only = alone.work(&site, 0).await;
        alone.decide(&mut only).await.unwrap();
        let shown = site.world.get(&format!("/v1/transactions/{}", alone.gid)).await.body;
        assert_eq!(
            (&shown["state"], &shown["branches"][0]["session"]),
            (&json!("committed"), &json!(true))
        );
        let [mut first, _paused] = left.until_decision(&site).await;
        // Its search for orphans must leave the prepared branch alone.
        site.world = site.world.restart().await;
        left.decide(&mut first).await.unwrap();
        listed(&site, &left.gid, "committed").await;
        assert_eq!(site.rows().await, [2, 1]);
        assert_eq!(left.decider(&site).await, "by the commit of `d0`");
        assert_eq!(left.ask_outcome(&site).await.status, 200);
        let again = json!({ "gid": left.gid, "open": true, "owner": "another" });
        assert_eq!(site.world.post("/v1/transactions", again).await.code(), "other_content");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_has_a_transaction_that_a_database_has_decided_in_both() {
    for servers in [[POSTGRES, MYSQL], [MYSQL, OTHER_POSTGRES]] {
        let Some(site) = deciding(servers).await else { return };
        let lease = lease(&site, NEVER_MS).await;
        let is_done = std::sync::atomic::AtomicBool::new(false);
        let write = async {
            for count in 0..12 {
                let mut block = Block::new(&lease, count);
                let [mut first, mut second] = block.until_decision(&site).await;
                block.decide(&mut first).await.unwrap();
                if count % 6 != 5 {
                    let _ = second.commit().await;
                }
                ends(&site.world, &block.gid, "committed").await;
            }
            is_done.store(true, std::sync::atomic::Ordering::Relaxed);
        };
        let body = snapshot(&site);
        let read = async {
            while !is_done.load(std::sync::atomic::Ordering::Relaxed) {
                let seen = site.world.post("/v1/transactions", &body).await.body;
                assert_eq!(seen["outcome"], "committed", "{seen}");
                assert_eq!(seen["results"]["r0"], seen["results"]["r1"]);
            }
        };
        tokio::join!(write, read);
    }
}
