//! A durable pull consumer, with one request for messages under way.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use async_nats::{Message, Request, Subject, Subscriber};
use futures_util::{StreamExt as _, future::try_join_all};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::{
    task::JoinHandle,
    time::{Instant, sleep, sleep_until, timeout},
};

use super::{
    link::{Link, Silence, nothing_stored},
    malformed::Search,
    message,
    meter::ConsumerMeter,
    stream::{Stream, filters, limit, time},
};
use crate::{Consumer, Failure, FirstMessage, Incoming, Meter, Pending, Start};

/// After this time the messages of a consumer that has died go to another.
const ACK_WAIT: Duration = Duration::from_secs(5);
/// How long the server keeps a request for messages.
const EXPIRES: Duration = Duration::from_secs(1);
/// The most messages and bytes of a batch. The server drops a client that is 64 MiB behind.
const BATCH: (usize, usize) = (1000, 16 << 20);

pub(super) struct Puller {
    link: Arc<Link>,
    /// The subject of its requests, and the one that the messages come to.
    next: String,
    inbox: (String, Subscriber),
    /// The most messages and bytes that it may ask for.
    most: (usize, usize),
    /// The messages that the request under way may still bring.
    asked: usize,
    /// It asks for nothing before this time.
    not_before: Instant,
    /// Through what the consumer before this one has left. It ends before the first request.
    search: Search,
    /// Received, and not yet returned.
    ready: VecDeque<Incoming>,
    /// Where to acknowledge the returned messages, and then those that are ready.
    held: Arc<Mutex<VecDeque<Subject>>>,
    holding: JoinHandle<()>,
    meter: ConsumerMeter,
}

impl Puller {
    pub async fn start(
        link: Arc<Link>,
        from: &str,
        name: &str,
        begin: FirstMessage<'_>,
    ) -> Result<Self, Failure> {
        let (stream, name) = (Stream::of(&link, from).await?, message::as_name(name));
        let info = find_or_create(&link, &stream, from, &name, begin).await?;
        let config = &info["config"];
        if let Some(fault) = fault(config, &stream, from) {
            return Err(Failure::Refused(format!(
                "the consumer `{name}` of the stream `{}` {fault}: change it, or use another name",
                stream.name
            )));
        }
        let inbox = link.client.new_inbox();
        let messages = link.client.subscribe(inbox.clone()).await.map_err(unavailable)?;
        let (ack_wait, held) = (time(&config["ack_wait"]), Arc::default());
        // What a consumer before this one has left comes again only after `ack_wait`. Newer
        // messages would overtake it.
        let pause = limit(&info["num_ack_pending"]).map(|_| ack_wait + Duration::from_millis(500));
        let least = |ours: usize, name: &str| limit(&config[name]).unwrap_or(ours).min(ours);
        let bytes = least(BATCH.1.max(2 * link.client.max_payload()), "max_bytes");
        Ok(Self {
            next: format!("$JS.API.CONSUMER.MSG.NEXT.{}.{name}", stream.name),
            inbox: (inbox, messages),
            most: (least(least(BATCH.0, "max_batch"), "max_ack_pending"), bytes),
            asked: 0,
            not_before: Instant::now() + pause.unwrap_or_default(),
            search: Search::new(&stream.name, &name, from, &info),
            ready: VecDeque::new(),
            holding: tokio::spawn(hold(Arc::clone(&link), Arc::clone(&held), ack_wait)),
            meter: ConsumerMeter { link: Arc::clone(&link), stream: stream.name, consumer: name },
            held,
            link,
        })
    }

    /// The server waits for the first message, sends what it has, and then says that this is all.
    async fn ask(&mut self, limit: usize) -> Result<(), Failure> {
        sleep_until(self.not_before).await;
        let batch = limit.min(self.most.0);
        let request = json!({
            "batch": batch,
            "max_bytes": self.most.1,
            "no_wait": true,
            "expires": EXPIRES.as_secs() * 1_000_000_000,
        });
        let (next, inbox, body) = (self.next.clone(), self.inbox.0.clone(), request.to_string());
        let sent = self.link.client.publish_with_reply(next, inbox, body.into());
        timeout(self.link.timeout, sent).await.map_err(unavailable)?.map_err(unavailable)?;
        self.asked = batch;
        Ok(())
    }

    async fn receive(&mut self) -> Result<(), Failure> {
        let received = tokio::select! {
            biased;
            failure = self.link.failure(&self.next) => return Err(nothing_stored(failure)),
            received = timeout(EXPIRES + self.link.timeout, self.inbox.1.next()) => received,
        };
        let message = received.ok().flatten().ok_or_else(|| unavailable("no answer"))?;
        let Some(reply) = message.reply.clone() else { return self.end(&message) };
        self.asked -= 1;
        self.held.lock().push_back(reply);
        self.ready.push_back(message::incoming(message));
        Ok(())
    }

    /// Reads why a request has ended.
    fn end(&mut self, status: &Message) -> Result<(), Failure> {
        let code = status.status.map_or(0, |status| status.as_u16());
        let said = status.description.as_deref().unwrap_or("the consumer is gone");
        match code {
            // It follows a batch that is full, so it may come after the next request.
            409 if said == "Batch Completed" => return Ok(()),
            409 if said == "Message Size Exceeds MaxBytes" && !self.ready.is_empty() => {}
            404 | 408 => {}
            _ => return Err(unavailable(format!("{code} {said}"))),
        }
        self.asked = 0;
        if self.ready.is_empty() {
            // The server may say "no" at once, while others wait for the same messages.
            self.not_before = Instant::now() + Duration::from_millis(10);
        }
        Ok(())
    }
}

impl Consumer for Puller {
    fn next(&mut self, limit: usize) -> Pending<'_, Result<Vec<Incoming>, Failure>> {
        Box::pin(async move {
            let limit = limit.max(1);
            if let Some((acknowledge_at, message)) = self.search.next(&self.link).await? {
                self.held.lock().push_back(acknowledge_at);
                return Ok(vec![message]);
            }
            while self.ready.is_empty() || (self.asked > 0 && self.ready.len() < limit) {
                if self.asked == 0 {
                    self.ask(limit).await?;
                }
                self.receive().await?;
            }
            Ok(self.ready.drain(..limit.min(self.ready.len())).collect())
        })
    }

    fn acknowledge(&mut self) -> Pending<'_, Result<(), Failure>> {
        Box::pin(async move {
            let returned = self.held.lock().len() - self.ready.len();
            let subjects: Vec<_> = self.held.lock().iter().take(returned).cloned().collect();
            let until = Instant::now() + self.link.timeout;
            // A request, so that the server confirms it.
            let one = |to| self.link.request(to, Request::new().payload("+ACK".into()), until);
            let all: Vec<_> = subjects.iter().map(Subject::as_str).map(one).collect();
            try_join_all(all).await.map_err(|silence| match silence {
                Silence::Nobody => unavailable("the consumer is gone"),
                Silence::Failed(failure) => failure,
            })?;
            self.held.lock().drain(..returned);
            Ok(())
        })
    }

    fn meter(&self) -> Option<Box<dyn Meter>> {
        Some(Box::new(self.meter.clone()))
    }
}

impl Drop for Puller {
    fn drop(&mut self) {
        self.holding.abort();
    }
}

/// Tells the server that the messages are still worked on, so that it gives them to nobody else.
async fn hold(link: Arc<Link>, held: Arc<Mutex<VecDeque<Subject>>>, ack_wait: Duration) {
    loop {
        sleep((ack_wait / 5).max(Duration::from_millis(10))).await;
        let subjects = held.lock().clone();
        for subject in subjects {
            if link.client.publish(subject, "+WPI".into()).await.is_err() {
                return;
            }
        }
    }
}

async fn find_or_create(
    link: &Link,
    stream: &Stream,
    from: &str,
    name: &str,
    begin: FirstMessage<'_>,
) -> Result<Value, Failure> {
    let both = format!("{}.{name}", stream.name);
    if let Some(info) = link.ask(&format!("CONSUMER.INFO.{both}"), &Value::Null).await? {
        return Ok(info);
    }
    let (policy, first) = match begin {
        FirstMessage::At(Start::Oldest) => ("all", None),
        FirstMessage::At(Start::Newest) => ("new", None),
        FirstMessage::After(end) => match stream.first_after(end) {
            None => ("all", None),
            first => ("by_start_sequence", first),
        },
    };
    // Without `max_ack_pending`: the server refuses one above its limit, and its default suffices.
    let config = json!({
        "durable_name": name,
        "filter_subject": from,
        "deliver_policy": policy,
        "opt_start_seq": first,
        "ack_policy": "explicit",
        "ack_wait": ACK_WAIT.as_secs() * 1_000_000_000,
        "max_deliver": -1,
    });
    let request = json!({ "stream_name": stream.name, "config": config });
    let created = link.ask(&format!("CONSUMER.DURABLE.CREATE.{both}"), &request).await?;
    created.ok_or_else(|| unavailable("the stream is gone"))
}

/// Why a consumer with these settings would lose messages, or bring the wrong ones.
fn fault(config: &Value, stream: &Stream, from: &str) -> Option<String> {
    let reads = filters(config);
    let is_all = reads.is_empty() && stream.config["subjects"] == json!([from]);
    if !is_all && reads != [from] {
        return Some(format!("reads other subjects than `{from}`"));
    }
    let faults = [
        (limit(&config["max_deliver"]).is_some(), "drops a message after `max_deliver` tries"),
        (config["ack_policy"] != "explicit", "has another `ack_policy` than `explicit`"),
        (config["deliver_subject"].is_string(), "is no pull consumer"),
        (config["headers_only"] == true, "has `headers_only`"),
        (limit(&config["inactive_threshold"]).is_some(), "ends after `inactive_threshold`"),
    ];
    faults.into_iter().find(|(is_there, _)| *is_there).map(|(_, fault)| fault.into())
}

fn unavailable(why: impl std::fmt::Display) -> Failure {
    Failure::Unavailable(format!("JetStream gives no messages: {why}"))
}
