//! A consumer of one queue.

use std::{
    sync::{Arc, atomic::Ordering::SeqCst},
    time::Duration,
};

use futures_util::StreamExt as _;
use lapin::{
    Channel, Connection,
    message::Delivery,
    options::{BasicAckOptions, BasicQosOptions},
    types::{AMQPValue, DeliveryTag, FieldTable, ShortString},
};
use tokio::{sync::mpsc, task::JoinHandle};

use super::{
    declare::{Destination, short},
    failure, message,
    meter::QueueMeter,
    reply,
};
use crate::{Consumer, Failure, Incoming, Meter, Pending};

/// The most messages that the broker sends before they are acknowledged.
pub(super) const PREFETCH: u16 = 256;

struct Reader {
    /// At most [`PREFETCH`].
    deliveries: mpsc::UnboundedReceiver<lapin::Result<Delivery>>,
    receiving: JoinHandle<()>,
    channel: Channel,
    /// The last message that was returned and is not acknowledged.
    last: Option<DeliveryTag>,
    timeout: Duration,
    meter: Arc<QueueMeter>,
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.receiving.abort();
    }
}

pub(super) async fn subscribe(
    connection: Arc<Connection>,
    from: &Destination,
    name: &str,
    timeout: Duration,
) -> Result<Box<dyn Consumer>, Failure> {
    let channel = connection.create_channel().await.map_err(failure)?;
    let queue = if from.is_queue() {
        from.key.clone()
    } else {
        from.find(&connection).await?;
        let key = short("the consumer's name", name)?;
        let own = Destination { exchange: ShortString::default(), key };
        own.create(&connection).await?;
        let (queue, exchange, pattern) = (own.key.clone(), from.exchange.clone(), from.key.clone());
        let bound = channel.queue_bind(queue, exchange, pattern, <_>::default(), <_>::default());
        bound.await.map_err(failure)?;
        own.key
    };
    channel.basic_qos(PREFETCH, BasicQosOptions::default()).await.map_err(failure)?;
    // A stream would skip what came while nobody read. Only streams refuse the default priority.
    let mut arguments = FieldTable::default();
    arguments.insert("x-priority".into(), AMQPValue::LongInt(0));
    let consuming =
        channel.basic_consume(queue.clone(), "handfast".into(), <_>::default(), arguments);
    let deliveries = consuming.await.map_err(|error| match reply(&error) {
        Some((_, text)) if text.contains("'x-priority'") => Failure::Refused(format!(
            "`{queue}` is a stream, which keeps no acknowledgements: read a quorum queue"
        )),
        _ => failure(error),
    })?;
    let meter = Arc::new(QueueMeter::new(connection, queue, timeout));
    let (sender, received) = mpsc::unbounded_channel();
    let receiving = tokio::spawn(receive(deliveries, Arc::clone(&meter), sender));
    Ok(Box::new(Reader { deliveries: received, receiving, channel, last: None, timeout, meter }))
}

/// Counts the deliveries as they arrive, also while the consumer is busy.
async fn receive(
    mut deliveries: lapin::Consumer,
    meter: Arc<QueueMeter>,
    sender: mpsc::UnboundedSender<lapin::Result<Delivery>>,
) {
    while let Some(delivery) = deliveries.next().await {
        if let Ok(delivery) = &delivery {
            meter.received.store(delivery.delivery_tag, SeqCst);
        }
        if sender.send(delivery).is_err() {
            return;
        }
    }
}

impl Consumer for Reader {
    fn next(&mut self, limit: usize) -> Pending<'_, Result<Vec<Incoming>, Failure>> {
        Box::pin(async move {
            let (mut received, mut batch) = (Vec::new(), Vec::new());
            if self.deliveries.recv_many(&mut received, limit.max(1)).await == 0 {
                return Err(ended());
            }
            // After a failure nothing can be acknowledged, so the batch is given up with it.
            for delivery in received {
                let delivery = delivery.map_err(|error| {
                    // Also the broker's refusals pass: the next consumer has a new channel.
                    Failure::Unavailable(failure(error).to_string())
                })?;
                self.last = Some(delivery.delivery_tag);
                batch.push(message::incoming(delivery));
            }
            Ok(batch)
        })
    }

    fn acknowledge(&mut self) -> Pending<'_, Result<(), Failure>> {
        Box::pin(async move {
            let Some(last) = self.last.take() else { return Ok(()) };
            let acknowledged = tokio::time::timeout(self.timeout, async {
                self.channel.basic_ack(last, BasicAckOptions { multiple: true }).await?;
                // An acknowledgement has no answer. That to the next request shows that it arrived.
                self.channel.basic_qos(PREFETCH, BasicQosOptions::default()).await
            });
            let why = match acknowledged.await {
                Ok(Ok(())) => {
                    self.meter.acknowledged.store(last, SeqCst);
                    return Ok(());
                }
                Ok(Err(error)) => failure(error),
                Err(_) => super::silent(),
            };
            Err(Failure::Unknown(format!("the messages may come again: {why}")))
        })
    }

    fn meter(&self) -> Option<Box<dyn Meter>> {
        Some(Box::new(Arc::clone(&self.meter)))
    }
}

fn ended() -> Failure {
    Failure::Unavailable("RabbitMQ has ended the consumer; its queue may be deleted".into())
}
