//! NATS JetStream as a work queue: a stream in files that are synced after each write, and one durable pull consumer.

use std::{path::Path, process::Command};

use anyhow::{Context as _, bail, ensure};
use serde_json::{Value, json};
use willow_harness::Server;

use super::{DELIVERY_TIMEOUT, LEASE, Options, QUEUE, Queue, nats::Connection};

/// The version of the program. Fails if it is missing, or too old for `sync_interval`.
pub(super) fn version(program: &Path) -> anyhow::Result<String> {
    let name = program.display();
    let output = Command::new(program).arg("--version").output().with_context(|| format!("cannot run {name}"))?;
    let output = String::from_utf8_lossy(&output.stdout);
    let version = output.trim().strip_prefix("nats-server: v").with_context(|| format!("{name} is not nats-server"))?;
    let numbers: Vec<u32> = version.split('.').map_while(|number| number.parse().ok()).collect();
    ensure!(numbers >= vec![2, 10], "{name} is version {version}, but syncing each write needs 2.10 or later");
    Ok(version.to_owned())
}

pub(super) fn start(options: &Options) -> anyhow::Result<Server> {
    Server::start(&options.nats_server, |dir, address| {
        // The default limit is a share of the free space at each start, which the backlog itself reduces.
        let max_file_store = 2 * options.payload_bytes() + (1 << 30);
        let settings = json!({
            "listen": address.to_string(),
            "jetstream": {"store_dir": dir.join("data"), "sync_interval": "always", "max_file_store": max_file_store},
        });
        let file = dir.join("nats.conf");
        std::fs::write(&file, format!("{settings:#}\n"))?;
        Ok(vec!["--config".into(), file.display().to_string()])
    })
}

pub(super) struct JetStream {
    connection: Connection,
}

impl JetStream {
    async fn call(&mut self, endpoint: &str, request: Value) -> anyhow::Result<Value> {
        self.connection.send(&format!("$JS.API.{endpoint}"), request.to_string().as_bytes()).await?;
        self.connection.flush().await?;
        self.json_reply().await
    }

    async fn json_reply(&mut self) -> anyhow::Result<Value> {
        let reply: Value = serde_json::from_slice(&self.reply().await?)?;
        ensure!(reply["error"].is_null(), "the server replied {reply}");
        Ok(reply)
    }

    async fn reply(&mut self) -> anyhow::Result<Vec<u8>> {
        let message = self.connection.receive().await?;
        if let Some(status) = message.status {
            bail!("the server replied {status}");
        }
        Ok(message.payload)
    }
}

impl Queue for JetStream {
    const HAS_LOCKS: bool = false;

    async fn connect(server: &Server) -> anyhow::Result<Self> {
        Ok(Self { connection: Connection::open(server.address()).await? })
    }

    async fn create(&mut self) -> anyhow::Result<()> {
        let stream = json!({"name": QUEUE, "subjects": [QUEUE], "storage": "file", "retention": "workqueue"});
        self.call(&format!("STREAM.CREATE.{QUEUE}"), stream).await?;
        let ack_wait = u64::try_from(LEASE.as_nanos())?;
        let config =
            json!({"durable_name": QUEUE, "ack_policy": "explicit", "ack_wait": ack_wait, "max_ack_pending": -1});
        self.call(&format!("CONSUMER.CREATE.{QUEUE}.{QUEUE}"), json!({"stream_name": QUEUE, "config": config})).await?;
        Ok(())
    }

    async fn count(&mut self) -> anyhow::Result<u64> {
        let info = self.call(&format!("CONSUMER.INFO.{QUEUE}.{QUEUE}"), json!({})).await?;
        let field = |name: &str| info[name].as_u64().with_context(|| format!("no {name} in {info}"));
        Ok(field("num_pending")? + field("num_ack_pending")?)
    }

    async fn enqueue(&mut self, payloads: Vec<Vec<u8>>) -> anyhow::Result<()> {
        for payload in &payloads {
            self.connection.send(QUEUE, payload).await?;
        }
        self.connection.flush().await?;
        for _ in &payloads {
            self.json_reply().await?;
        }
        Ok(())
    }

    async fn consume(&mut self, max_items: u64) -> anyhow::Result<Vec<Vec<u8>>> {
        let pull = json!({"batch": max_items, "expires": u64::try_from(DELIVERY_TIMEOUT.as_nanos())?}).to_string();
        self.connection.send(&format!("$JS.API.CONSUMER.MSG.NEXT.{QUEUE}.{QUEUE}"), pull.as_bytes()).await?;
        self.connection.flush().await?;
        let (mut payloads, mut ack_subjects) = (Vec::new(), Vec::new());
        for _ in 0..max_items {
            let message = self.connection.receive().await?;
            match message.status {
                Some(status) if status.starts_with("NATS/1.0 408") => break,
                Some(status) => bail!("the server replied {status}"),
                None => ack_subjects.push(message.reply_to.context("a message cannot be acknowledged")?),
            }
            payloads.push(message.payload);
        }
        for subject in &ack_subjects {
            self.connection.send(subject, b"+ACK").await?;
        }
        self.connection.flush().await?;
        for _ in &ack_subjects {
            self.reply().await?;
        }
        Ok(payloads)
    }
}
