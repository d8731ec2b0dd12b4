//! beanstalkd with `-f0` (sync every write): put, reserve and delete. Each client has its own tube.

use anyhow::{Context, ensure};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufStream},
    net::TcpStream,
};
use willow_harness::Server;

use willow_load::Client;

use crate::jobs::REFILL;

pub(crate) fn start() -> anyhow::Result<Server> {
    Server::start("beanstalkd", |dir, address| {
        Ok(vec![
            "-l".into(),
            address.ip().to_string(),
            "-p".into(),
            address.port().to_string(),
            "-b".into(),
            dir.display().to_string(),
            "-f0".into(),
        ])
    })
}

pub(crate) struct Tube {
    stream: BufStream<TcpStream>,
    payload: String,
}

impl Tube {
    pub(crate) async fn connect(server: &Server, index: usize, payload: &str) -> anyhow::Result<Self> {
        let stream = TcpStream::connect(server.address()).await?;
        stream.set_nodelay(true)?;
        let mut tube = Self { stream: BufStream::new(stream), payload: payload.into() };
        tube.call(&format!("use t{index}\r\n"), "USING").await?;
        tube.call(&format!("watch t{index}\r\n"), "WATCHING").await?;
        Ok(tube)
    }

    /// Adds [`REFILL`] items.
    pub(crate) async fn fill(&mut self) -> anyhow::Result<()> {
        let put = format!("put 0 0 600 {}\r\n{}\r\n", self.payload.len(), self.payload);
        self.stream.write_all(put.repeat(REFILL).as_bytes()).await?;
        self.stream.flush().await?;
        for _ in 0..REFILL {
            self.answer("INSERTED").await?;
        }
        Ok(())
    }

    async fn call(&mut self, request: &str, expected: &str) -> anyhow::Result<String> {
        self.stream.write_all(request.as_bytes()).await?;
        self.stream.flush().await?;
        self.answer(expected).await
    }

    /// Reads the body of a reserved job, and returns its id.
    async fn read_job(&mut self, reserved: &str) -> anyhow::Result<String> {
        let mut words = reserved.split_whitespace().skip(1);
        let id = words.next().context("id")?.to_owned();
        let bytes: usize = words.next().context("bytes")?.parse()?;
        let mut body = vec![0; bytes + 2];
        self.stream.read_exact(&mut body).await?;
        Ok(id)
    }

    async fn answer(&mut self, expected: &str) -> anyhow::Result<String> {
        let mut line = String::new();
        self.stream.read_line(&mut line).await?;
        ensure!(line.starts_with(expected), "beanstalkd answered {line:?}");
        Ok(line)
    }
}

impl Client for Tube {
    async fn cycle(&mut self) -> anyhow::Result<()> {
        let put = format!("put 0 0 600 {}\r\n{}\r\n", self.payload.len(), self.payload);
        self.call(&put, "INSERTED").await?;
        let reserved = self.call("reserve-with-timeout 5\r\n", "RESERVED").await?;
        let id = self.read_job(&reserved).await?;
        self.call(&format!("delete {id}\r\n"), "DELETED").await?;
        Ok(())
    }
}

/// Deletes a job and reserves the next one, in one round trip.
pub(crate) struct Worker {
    tube: Tube,
    taken: Option<String>,
    left: usize,
}

impl Worker {
    pub(crate) async fn connect(server: &Server, index: usize, payload: &str) -> anyhow::Result<Self> {
        let mut worker = Self { tube: Tube::connect(server, index, payload).await?, taken: None, left: 0 };
        // Each item is synced, so this is too slow to run during the measurement.
        worker.fill().await?;
        Ok(worker)
    }

    /// For a tube that has enough items.
    pub(crate) fn of_full(tube: Tube) -> Self {
        Self { tube, taken: None, left: usize::MAX }
    }

    async fn fill(&mut self) -> anyhow::Result<()> {
        self.tube.fill().await?;
        self.left = REFILL;
        Ok(())
    }
}

impl Client for Worker {
    async fn cycle(&mut self) -> anyhow::Result<()> {
        if self.left == 0 {
            self.fill().await?;
        }
        let delete = self.taken.take().map(|id| format!("delete {id}\r\n"));
        let requests = format!("{}reserve-with-timeout 5\r\n", delete.as_deref().unwrap_or_default());
        self.tube.stream.write_all(requests.as_bytes()).await?;
        self.tube.stream.flush().await?;
        if delete.is_some() {
            self.tube.answer("DELETED").await?;
        }
        let reserved = self.tube.answer("RESERVED").await?;
        self.taken = Some(self.tube.read_job(&reserved).await?);
        self.left -= 1;
        Ok(())
    }
}
