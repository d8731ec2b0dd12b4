//! The cost of TLS and tokens, and how an identity that exceeds its quota affects others.

use std::{
    path::Path,
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use comfy_table::Table;
use tempfile::TempDir;
use tokio::task::JoinSet;
use willow_api::{
    ErrorCode,
    access::{CreateIdentityRequest, Grant, Quotas},
    limiter::{DecrementRequest, IncrementRequest},
};
use willow_client::{Client, Error, Options, Pem, RetryPolicy, Token};
use willow_harness::Server;
use willow_load::Span;
use willow_model::KeyValues;

use crate::{
    calls::{Caller, increment, percentile},
    willow,
};

/// The pause between two requests of the identity that should be unaffected.
const PAUSE: Duration = Duration::from_millis(5);
/// Longest wait for the first administrator of a new server.
const START: Duration = Duration::from_secs(60);

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Number of clients that count, and of those that are over their quota
    #[arg(long, default_value_t = 32)]
    clients: usize,
    /// Duration of each measurement in seconds
    #[arg(long, default_value_t = 3)]
    seconds: u64,
    /// How often each is measured; they take turns
    #[arg(long, default_value_t = 5)]
    rounds: u32,
    /// The calls per second that the identity with a quota may make
    #[arg(long, default_value_t = 100)]
    quota: u32,
}

pub(crate) async fn run(program: &str, arguments: &Arguments) -> anyhow::Result<()> {
    cost(program, arguments).await?;
    quota(program, arguments).await
}

/// The rate of increment + decrement without TLS and access control, and with both.
async fn cost(program: &str, arguments: &Arguments) -> anyhow::Result<()> {
    let (open, secured) = (Server::willow(program)?, Secured::start(program).await?);
    let servers = [("open", willow::client(&open)?), ("TLS and a token", secured.client(&secured.token)?)];
    let span = Span { warm_up: Duration::from_millis(500), measured: Duration::from_secs(arguments.seconds) };
    let mut rates = [const { Vec::new() }; 2];
    for _ in 0..arguments.rounds {
        for ((name, client), rates) in servers.iter().zip(&mut rates) {
            let clients = (0..arguments.clients).map(|number| Count::new(client, number));
            rates.push(willow_load::run(name, clients.collect::<anyhow::Result<_>>()?, span).await?.per_second);
        }
    }
    let mut table = Table::new();
    table.load_style(comfy_table::presets::ASCII_MARKDOWN);
    table.set_header(["increment + decrement", "clients", "per second", "least–most", "compared with open"]);
    let medians = rates.each_mut().map(|rates| {
        rates.sort_by(f64::total_cmp);
        rates[rates.len() / 2]
    });
    for (index, (name, _)) in servers.iter().enumerate() {
        let (least, most) = (rates[index][0], rates[index][rates[index].len() - 1]);
        table.add_row([
            (*name).to_owned(),
            arguments.clients.to_string(),
            format!("{:.0}", medians[index]),
            format!("{least:.0}–{most:.0}"),
            format!("{:.2}", medians[index] / medians[0]),
        ]);
    }
    crate::print(&table);
    Ok(())
}

/// Increments and decrements a counter of its own.
struct Count {
    client: Client,
    increment: IncrementRequest,
    decrement: DecrementRequest,
}

impl Count {
    fn new(client: &Client, number: usize) -> anyhow::Result<Self> {
        let counter = willow::key_values(&format!("client={number}"))?;
        let decrement = DecrementRequest {
            key_values: counter.clone().into(),
            amount: None,
            request_id: None,
            costs: Default::default(),
        };
        Ok(Self { client: client.clone(), increment: increment(&counter), decrement })
    }
}

impl willow_load::Client for Count {
    async fn cycle(&mut self) -> anyhow::Result<()> {
        self.client.counters().increment(&self.increment).await?;
        self.client.counters().decrement(&self.decrement).await?;
        Ok(())
    }
}

/// The latency of a light client, alone and beside an identity that keeps sending although it is over its quota.
async fn quota(program: &str, arguments: &Arguments) -> anyhow::Result<()> {
    let secured = Secured::start(program).await?;
    let light = secured.identity("light", Quotas::default()).await?;
    let quotas = Quotas { calls_per_second: Some(arguments.quota), ..Quotas::default() };
    let busy = secured.identity("busy", quotas).await?;
    let (mut alone, mut beside) = (Vec::new(), Vec::new());
    let (allowed, refused) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicU64::new(0)));
    let duration = Duration::from_secs(arguments.seconds);
    for round in 0..arguments.rounds {
        alone.extend(times(&light, duration).await?);
        let mut tasks = JoinSet::new();
        for number in 0..arguments.clients {
            let counter = willow::key_values(&format!("busy={number}"))?;
            tasks.spawn(insist(busy.clone(), counter, Arc::clone(&allowed), Arc::clone(&refused)));
        }
        beside.extend(times(&light, duration).await?);
        tasks.shutdown().await;
        eprintln!("round {} of {}", round + 1, arguments.rounds);
    }
    let seconds = f64::from(arguments.rounds) * duration.as_secs_f64();
    let rate = |calls: &AtomicU64| format!("{:.0}", calls.load(Ordering::Relaxed) as f64 / seconds);
    let mut table = Table::new();
    table.load_style(comfy_table::presets::ASCII_MARKDOWN);
    table.set_header(["one client beside", "p50 ms", "p99 ms", "allowed per second", "refused per second"]);
    let ms = |time: Duration| format!("{:.2}", time.as_secs_f64() * 1000.0);
    let busy = format!("{} clients over their quota", arguments.clients);
    let rows = [("nobody", &mut alone, None), (&*busy, &mut beside, Some((&allowed, &refused)))];
    for (name, times, calls) in rows {
        let (allowed, refused) =
            calls.map_or_else(Default::default, |(allowed, refused)| (rate(allowed), rate(refused)));
        table.add_row([name.to_owned(), ms(percentile(times, 0.5)), ms(percentile(times, 0.99)), allowed, refused]);
    }
    crate::print(&table);
    Ok(())
}

/// How long the calls of a light client take.
async fn times(client: &Client, duration: Duration) -> anyhow::Result<Vec<Duration>> {
    let caller = Caller::start(client.clone(), PAUSE);
    tokio::time::sleep(duration).await;
    Ok(caller.end().await?.into_iter().map(|(_, took)| took).collect())
}

/// Sends requests without a pause, regardless of the response.
async fn insist(
    client: Client,
    counter: KeyValues,
    allowed: Arc<AtomicU64>,
    refused: Arc<AtomicU64>,
) -> anyhow::Result<()> {
    loop {
        match client.counters().increment(&increment(&counter)).await {
            Ok(_) => allowed.fetch_add(1, Ordering::Relaxed),
            Err(Error::Refused(problem)) if problem.code == ErrorCode::QuotaReached => {
                refused.fetch_add(1, Ordering::Relaxed)
            }
            Err(error) => return Err(error.into()),
        };
    }
}

/// A server with TLS and access control.
struct Secured {
    server: Server,
    certs: TempDir,
    /// Of the first administrator.
    token: String,
}

impl Secured {
    async fn start(program: &str) -> anyhow::Result<Self> {
        let certs = tempfile::tempdir()?;
        let made =
            Command::new(program).args(["tls", "server"]).arg(certs.path()).args(["--host", "127.0.0.1"]).output();
        ensure!(made?.status.success(), "{program} makes no certificate");
        let server = Server::start(program, |dir, address| {
            let file = |dir: &Path, name: &str| dir.join(name).display().to_string();
            // It is reachable from other machines, so access control is on from the start.
            let (data, listen) = (file(dir, "data"), format!("0.0.0.0:{}", address.port()));
            let (cert, key) = (file(certs.path(), "server/server.pem"), file(certs.path(), "server/server.key"));
            let arguments =
                ["server", "--data-dir", &data, "--listen", &listen, "--tls-cert", &cert, "--tls-key", &key];
            Ok(arguments.map(str::to_owned).into())
        })?;
        let (file, began) = (server.dir().join("data/admin-token"), Instant::now());
        loop {
            // The file appears complete or not at all.
            match std::fs::read_to_string(&file) {
                Ok(token) => return Ok(Self { server, certs, token: token.trim().to_owned() }),
                Err(error) => ensure!(began.elapsed() < START, "{}: {error}", file.display()),
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// A client that sees every rejection.
    fn client(&self, token: &str) -> anyhow::Result<Client> {
        let options = Options {
            request_ids: false,
            retry: RetryPolicy { attempts: 1, ..RetryPolicy::default() },
            ca: Some(Pem::File(self.certs.path().join("tls-ca.pem"))),
            token: Some(Token::Text(token.to_owned())),
            ..Options::default()
        };
        Ok(Client::with_options(&format!("https://{}", self.server.address()), options)?)
    }

    /// A client with its own identity, which may use counters.
    async fn identity(&self, name: &str, quotas: Quotas) -> anyhow::Result<Client> {
        let grant = Grant { allow: vec!["worker".into()], ..Grant::default() };
        let mut request = CreateIdentityRequest { name: name.into(), grants: vec![grant], ..Default::default() };
        request.quotas = Some(quotas);
        let created = self.client(&self.token)?.create_identity(&request).await?;
        self.client(&created.token.context("a new identity has a token")?)
    }
}
