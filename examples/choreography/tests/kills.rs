//! Every process is killed while orders are under way.

use std::{env, process::Command};

use handfast_client::wire::{FlowRunFilter, FlowState};
use xtask::{
    process::{Interrupt, output},
    servers::{KAFKA, Kind, NATS, Options, RABBITMQ, Server, Servers},
};

use crate::shop::Shop;

/// The three fates of an order: its name, customer, books and events, and the orders of a round.
const FATES: [(&str, &str, &str, &str, usize); 3] = [
    ("good", "alice", "2", "InventoryReserved OrderCreated PaymentCompleted ShipmentCreated", 16),
    ("poor", "bob", "2", "OrderCancelled OrderCreated PaymentFailed", 4),
    (
        "large",
        "alice",
        "1001",
        "InventoryReservationFailed OrderCancelled OrderCreated PaymentCompleted PaymentRefunded",
        6,
    ),
];

/// Who is killed, and the event which shows that it is at work.
const VICTIMS: [(&str, &str); 7] = [
    ("order", "OrderCreated"),
    ("payment", "PaymentCompleted"),
    ("inventory", "InventoryReserved"),
    ("shipping", "ShipmentCreated"),
    ("node", "PaymentCompleted"),
    ("broker", "PaymentCompleted"),
    ("node order payment inventory shipping", "InventoryReserved"),
];

#[tokio::test]
async fn on_the_event_store() {
    the_books_are_right_after_kills(None).await;
}

#[tokio::test]
async fn on_kafka() {
    on(&KAFKA).await;
}

#[tokio::test]
async fn on_nats() {
    on(&NATS).await;
}

#[tokio::test]
async fn on_rabbitmq() {
    on(&RABBITMQ).await;
}

async fn on(kind: &'static Kind) {
    // The shared broker only shows that this machine can run one.
    let Some(_) = handfast_testkit::server_url(kind.variable) else { return };
    let mut servers = Servers::start(&Options::of([kind]), &Interrupt::default()).unwrap();
    the_books_are_right_after_kills(servers.0.pop()).await;
}

async fn the_books_are_right_after_kills(mut broker: Option<Server>) {
    let mut seed = env::var("SHOP_SEED").map_or(7, |seed| seed.parse().unwrap());
    println!("SHOP_SEED={seed}");
    let mut shop = Shop::up(broker.as_ref().map(|server| server.url.as_str())).await;
    if let Some(server) = broker.as_ref().filter(|server| server.url.starts_with("amqp")) {
        // RabbitMQ writes its list of queues late, and a kill before that loses them.
        let sync = ["ctl", "eval", "[dets:sync(Table) || Table <- dets:all()]."];
        output(Command::new("sh").current_dir(server.directory()).args(sync)).unwrap();
    }
    let mut victims = VICTIMS.to_vec();
    victims.retain(|(names, _)| *names != "broker" || broker.is_some());
    let rounds = victims.len();
    for round in 0..rounds {
        let (names, sign) = victims.swap_remove(below(&mut seed, victims.len()));
        let enough = shop.count(sign).await + 1 + below(&mut seed, 4);
        let customers = FATES.map(|(fate, customer, books, _, count)| {
            let ids = (0..count).map(move |number| format!("{fate}-{round}-{number}"));
            shop.customer(["order", customer, books].map(String::from).into_iter().chain(ids))
        });
        shop.until(sign, async |shop| shop.count(sign).await >= enough).await;
        println!("killing {names} after {enough} {sign}");
        match broker.as_mut().filter(|_| names == "broker") {
            Some(server) => server.crash().and_then(|()| server.restart()).unwrap(),
            None => shop.kill(names).await,
        }
        for customer in customers {
            shop.until("an answer to the customer", customer).await;
        }
    }
    check(&mut shop, rounds).await;
}

async fn check(shop: &mut Shop, rounds: usize) {
    let [good, poor, large] = FATES.map(|(.., count)| count * rounds);
    let figures = format!(
        "orders pending 0 orders shipped {good} orders cancelled {} refunds {large} revenue {} \
         books shipped {} books in stock {} the books are right",
        poor + large,
        good * 24,
        good * 2,
        1000 - good * 2,
    );
    shop.until("all shipments", async |shop| shop.count("ShipmentCreated").await >= good).await;
    shop.until(&figures, async |shop| shop.books() == figures).await;
    for (state, count) in [(FlowState::Completed, good), (FlowState::Compensated, poor + large)] {
        let filter = FlowRunFilter { state: Some(state), limit: Some(500), after: None };
        let have_ended = async |shop: &mut Shop| {
            shop.hf.flows().runs("order", &filter).await.unwrap().runs.len() == count
        };
        shop.until(&format!("{count} runs that are {}", state.name()), have_ended).await;
    }
    for (fate, _, _, events, count) in FATES {
        for at in 0..count * rounds {
            let id = format!("{fate}-{}-{}", at / count, at % count);
            let run = shop.hf.flows().get_run("order", &id).await.unwrap();
            let mut types: Vec<_> = run.events.iter().map(|event| event.kind.as_str()).collect();
            types.sort_unstable();
            assert_eq!(types.join(" "), events, "{run:?}");
            assert_eq!(run.state == FlowState::Completed, fate == "good", "{run:?}");
            assert!(run.events[1..].iter().all(|event| event.cause.is_some()), "{run:?}");
            // The refund and the cancellation have one cause, and know nothing of each other.
            let concurrent = run.events.iter().filter(|event| !event.concurrent.is_empty());
            assert_eq!(concurrent.count(), if fate == "large" { 2 } else { 0 }, "{run:?}");
        }
    }
    assert_eq!(shop.count("OrderCreated").await, good + poor + large);
    assert_eq!(shop.books(), figures);
}

fn below(seed: &mut u64, bound: usize) -> usize {
    *seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
    (*seed >> 33) as usize % bound
}
