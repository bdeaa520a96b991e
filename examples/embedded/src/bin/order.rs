//! A saga in one file, with the node inside the program. The arguments are a directory for the
//! node, the order's id and its amount.

use handfast_client::{
    Outcome,
    worker::{Context, Failure, Saga},
};
use handfast_embedded::{Node, Settings};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct Order {
    amount: u32,
}

async fn reserve(cx: Context<Order>) -> Result<String, Failure> {
    println!("reserved");
    Ok(format!("parcel for {}", cx.gid()))
}

async fn release(_: Context<Order>, _parcel: Option<String>) -> Result<(), Failure> {
    println!("released");
    Ok(())
}

async fn charge(cx: Context<Order>) -> Result<(), Failure> {
    if cx.input.amount > 100 {
        return Err(Failure::refusal("card declined"));
    }
    println!("charged");
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let [_, directory, gid, amount] = &std::env::args().collect::<Vec<_>>()[..] else {
        return Err("usage: order DIRECTORY ID AMOUNT".into());
    };
    let mut saga = Saga::new("order", 1);
    let parcel = saga.external("reserve", reserve).undo(release).output();
    saga.external("charge", charge);

    let node = Node::open(Settings::directory(directory)).await?;
    let hf = node.client();
    let worker = hf.worker().saga(&saga).start().await?;
    let outcome = saga.run(&hf, gid.as_str(), &Order { amount: amount.parse()? }).await?;
    worker.stop().await?;
    node.close().await;

    match &outcome {
        Outcome::Committed(_) => println!("committed: {}", parcel.of(&outcome)?),
        Outcome::Aborted(abort) => println!("aborted: {}", abort.code),
        Outcome::Unknown(unknown) => println!("unknown: {}", unknown.why),
    }
    Ok(())
}
