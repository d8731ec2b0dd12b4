//! Streams of events.

use std::{marker::PhantomData, time::Duration};

use http::Method;
use serde::de::DeserializeOwned;
use tokio::time::{sleep, timeout};
use willow_api::{event::Event, path::segment};
use willow_query::Query;

use crate::{
    Client, Error,
    retry::{self, RetryState},
    transport::{Call, connection::Download},
};

/// The server sends something at least every few seconds. After this time, it has failed.
const SILENCE: Duration = Duration::from_secs(20);
/// The pause before the next attempt if a stream has ended without a word.
const PAUSE: Duration = Duration::from_millis(200);

/// A stream of events that does not end. If a server fails, it continues on another one, and misses nothing.
///
/// The first events are a `reset`, all present resources, and `ready`. A `reset` can also come later, if the servers do not know
/// any more what has changed during an interruption.
#[derive(Debug)]
pub struct Events<T> {
    client: Client,
    path: String,
    /// Where to continue.
    id: String,
    open: Option<Open>,
    resource: PhantomData<fn() -> T>,
}

/// A stream of one server.
#[derive(Debug)]
struct Open {
    download: Download,
    /// What has arrived of the next message.
    rest: Vec<u8>,
    is_silent: bool,
}

impl<T: DeserializeOwned> Events<T> {
    pub(crate) fn new(client: &Client, path: &str, query: &Query) -> Self {
        let path = format!("{path}?query={}", segment(&query.to_string()));
        Self { client: client.clone(), path, id: String::new(), open: None, resource: PhantomData }
    }

    /// Waits for the next event. If this future is dropped, no event is lost.
    ///
    /// # Errors
    /// If the server refuses the call, or if no server responds for some time. You can call this again to continue.
    pub async fn next(&mut self) -> Result<Event<T>, Error> {
        loop {
            if self.open.is_none() {
                // Boxed, because programs rarely need the memory for it.
                self.open = Some(Box::pin(self.connect()).await?);
            }
            let Some(open) = &mut self.open else { continue };
            if let Some(message) = open.take_message() {
                if let Some(id) = field(&message, "id") {
                    id.clone_into(&mut self.id);
                }
                // An older client ignores the events of a newer server that it does not know.
                if let Some(event) =
                    field(&message, "data").and_then(|data| willow_api::read_reply(data.as_bytes()).ok())
                {
                    return Ok(event);
                }
                continue;
            }
            match timeout(SILENCE, open.download.next()).await {
                Ok(Ok(Some(data))) => {
                    open.rest.extend_from_slice(&data);
                    open.is_silent = false;
                }
                ended => {
                    tracing::debug!(?ended, "a stream of events ended; continuing it");
                    let is_silent = open.is_silent;
                    self.open = None;
                    if is_silent {
                        sleep(PAUSE).await;
                    }
                }
            }
        }
    }

    async fn connect(&self) -> Result<Open, Error> {
        let (transport, options) = (&self.client.inner.transport, &self.client.inner.options);
        let last_event_id = Some(self.id.clone()).filter(|id| !id.is_empty());
        let call = Call { last_event_id, ..Call::new(Method::GET, self.path.clone()) };
        let open = || transport.open(&call, options.attempt_timeout);
        let (is_safe, servers, keeps_waiting, is_queued) = (true, transport.servers(), false, false);
        let mut state = RetryState { is_safe, servers, keeps_waiting, is_queued, refusal: None };
        let opened = retry::run(&options.retry, &mut state, options.timeout, open).await;
        let download = opened.map_err(|error| state.explain(error, true))?;
        Ok(Open { download, rest: Vec::new(), is_silent: true })
    }
}

impl Open {
    /// The next complete message. An empty line ends it.
    fn take_message(&mut self) -> Option<String> {
        let end = self.rest.windows(2).position(|two| two == b"\n\n")?;
        let message = self.rest.drain(..end + 2).collect();
        String::from_utf8(message).ok()
    }
}

/// A field of a message. Ours never have several lines of data.
fn field<'a>(message: &'a str, name: &str) -> Option<&'a str> {
    let value = message.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
    Some(value.strip_prefix(' ').unwrap_or(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_have_an_id_data_or_both() {
        assert_eq!(field("id: 7-a\ndata: {\"a\": 1}", "data"), Some("{\"a\": 1}"));
        assert_eq!(field(":\nid: 7-a", "id"), Some("7-a"));
        assert_eq!(field("id:\ndata: 1", "id"), Some(""));
        assert_eq!(field(":", "data"), None);
    }
}
