//! Interim answers (1xx), such as 102 Processing and 103 Early Hints. A proxy must pass them on
//! (RFC 9110, section 15.2).

use std::pin::pin;

use axum::http::{HeaderMap, Request, StatusCode, Version};
use tokio::sync::mpsc;

use super::headers;
use crate::http::listen::Interim;

/// Most interim answers that wait for their client. Further ones are dropped.
const WAITING_MAX: usize = 16;

/// Takes the interim answers to one request. It is an extension of that request.
#[derive(Clone)]
pub(super) struct InterimSender(mpsc::Sender<Vec<u8>>);

/// Passes them to the client's connection.
pub(super) struct InterimReceiver {
    answers: mpsc::Receiver<Vec<u8>>,
    connection: Option<Interim>,
}

impl InterimSender {
    pub fn send(&self, status: StatusCode, headers: &HeaderMap) {
        // The proxy answers `Expect` itself.
        if status == StatusCode::CONTINUE {
            return;
        }
        let mut headers = headers.clone();
        headers::remove_of_connection(&mut headers);
        let reason = status.canonical_reason().unwrap_or_default();
        let mut head = format!("HTTP/1.1 {} {reason}\r\n", status.as_u16()).into_bytes();
        for (name, value) in &headers {
            head.extend([name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"].concat());
        }
        head.extend(b"\r\n");
        drop(self.0.try_send(head));
    }
}

impl InterimReceiver {
    pub fn of<B>(request: &mut Request<B>) -> Self {
        let (sender, answers) = mpsc::channel(WAITING_MAX);
        request.extensions_mut().insert(InterimSender(sender));
        // Clients of HTTP/1.0 would take an interim answer for the final one.
        let connection = request.extensions_mut().remove();
        Self { answers, connection: connection.filter(|_| request.version() >= Version::HTTP_11) }
    }

    /// Passes interim answers on until the final one is there.
    pub async fn until<T>(mut self, answer: impl Future<Output = T>) -> T {
        let Some(connection) = self.connection else { return answer.await };
        let mut answer = pin!(answer);
        let answer = loop {
            tokio::select! {
                biased;
                Some(head) = self.answers.recv() => connection.send(head).await,
                answer = &mut answer => break answer,
            }
        };
        while let Ok(head) = self.answers.try_recv() {
            connection.send(head).await;
        }
        answer
    }
}
