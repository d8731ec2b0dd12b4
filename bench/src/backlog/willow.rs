//! Willow's queue, through the Rust client. All items are in one channel.

use anyhow::{Context as _, bail, ensure};
use base64::{Engine as _, engine};
use willow_api::{
    item::{
        DequeueRequest, EnqueueBatchRequest, EnqueueResult, NewItem, SettleAction, SettleRequest, SettleStatus,
        Settlement,
    },
    queue::CreateQueueRequest,
};
use willow_client::{Client, Options, RetryPolicy};
use willow_harness::Server;
use willow_model::{KeyValues, Origin};

use super::{DELIVERY_TIMEOUT, LEASE, QUEUE, Queue};

/// Standard base64, with SIMD instructions where the library has them.
#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
static BASE64: std::sync::LazyLock<engine::Simd> =
    std::sync::LazyLock::new(|| engine::Simd::standard(engine::general_purpose::PAD));
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
static BASE64: engine::GeneralPurpose = engine::general_purpose::STANDARD;

/// A client without request ids, because the messages for JetStream have no ids either.
pub(super) fn client(url: &str) -> anyhow::Result<Client> {
    Ok(Client::with_options(url, Options { request_ids: false, timeout: LEASE, ..Options::default() })?)
}

pub(super) struct Willow {
    url: String,
    client: Client,
}

impl Queue for Willow {
    const HAS_LOCKS: bool = true;

    async fn connect(server: &Server) -> anyhow::Result<Self> {
        Ok(Self { url: server.url(), client: client(&server.url())? })
    }

    async fn create(&mut self) -> anyhow::Result<()> {
        self.client.queues().create(&CreateQueueRequest::new(QUEUE)).await?;
        Ok(())
    }

    async fn count(&mut self) -> anyhow::Result<u64> {
        // The backoff between retries would count as restart time.
        let retry = RetryPolicy { attempts: 1, patience: std::time::Duration::ZERO, ..RetryPolicy::default() };
        let client = Client::with_options(&self.url, Options { retry, timeout: LEASE, ..Options::default() })?;
        let counts = client.queue(QUEUE).get().await?.counts;
        Ok(counts.waiting + counts.delayed + counts.in_flight)
    }

    async fn enqueue(&mut self, payloads: Vec<Vec<u8>>) -> anyhow::Result<()> {
        let key_values = KeyValues::parse(Origin::User, "job=backlog")?;
        let item = |payload| {
            let mut item = NewItem::new(key_values.clone());
            item.data_base64 = Some(BASE64.encode(payload));
            item
        };
        let request = EnqueueBatchRequest { items: payloads.into_iter().map(item).collect(), request_id: None };
        for result in self.client.queue(QUEUE).items().enqueue_batch(&request).await?.results {
            if let EnqueueResult::Refused(refused) = result {
                bail!("an item was refused: {:?}", refused.error);
            }
        }
        Ok(())
    }

    async fn consume(&mut self, max_items: u64) -> anyhow::Result<Vec<Vec<u8>>> {
        let items = self.client.queue(QUEUE).items();
        let request = DequeueRequest {
            max_items: Some(max_items.try_into()?),
            lease_ms: Some(LEASE.as_millis().try_into()?),
            wait_ms: Some(DELIVERY_TIMEOUT.as_millis().try_into()?),
            ..DequeueRequest::default()
        };
        let (mut payloads, mut acks) = (Vec::new(), Vec::new());
        for delivery in items.dequeue(&request).await?.items {
            payloads.push(BASE64.decode(delivery.data_base64.context("an item has no binary data")?)?);
            acks.push(Settlement::new(delivery.item, delivery.lease_token, SettleAction::Ack));
        }
        if !acks.is_empty() {
            for result in items.settle(&SettleRequest { items: acks, next: None, request_id: None }).await?.results {
                ensure!(result.status == Some(SettleStatus::Done), "an ack failed: {result:?}");
            }
        }
        Ok(payloads)
    }
}
