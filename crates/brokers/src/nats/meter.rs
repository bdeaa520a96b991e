//! How far a consumer has read its stream.

use std::sync::Arc;

use serde_json::Value;

use super::link::Link;
use crate::{Failure, Meter, Pending, ReadProgress};

#[derive(Clone)]
pub(super) struct ConsumerMeter {
    pub link: Arc<Link>,
    pub stream: String,
    pub consumer: String,
}

impl Meter for ConsumerMeter {
    fn progress(&self) -> Pending<'_, Result<ReadProgress, Failure>> {
        let Self { link, stream, consumer } = self;
        Box::pin(async move {
            let info = async |what: String| {
                let gone = || Failure::Unavailable("the consumer is gone".into());
                link.ask(&what, &Value::Null).await?.ok_or_else(gone)
            };
            let of_stream = info(format!("STREAM.INFO.{stream}")).await?;
            let of_consumer = info(format!("CONSUMER.INFO.{stream}.{consumer}")).await?;
            let number = |value: &Value| value.as_u64().unwrap_or(0);
            let end = number(&of_stream["state"]["last_seq"]);
            let waiting =
                number(&of_consumer["num_pending"]) + number(&of_consumer["num_ack_pending"]);
            // The stream's last messages may have other subjects.
            let floor = number(&of_consumer["ack_floor"]["stream_seq"]);
            let parts = vec![(if waiting == 0 { end } else { floor }, end)];
            Ok(ReadProgress { waiting, trouble: None, parts })
        })
    }
}
