//! The servers behind the libraries.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use anyhow::ensure;
use willow_harness::{Connection, Postgres, Server};
use xshell::{Shell, cmd};

use crate::setup;

const START_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Backend {
    Willow,
    SyncedRedis,
    DefaultRedis,
    Postgres,
}

impl Backend {
    /// The servers with which a library is measured.
    pub(super) fn of(system: &str) -> &'static [Self] {
        match system {
            "willow" => &[Self::Willow],
            "river" => &[Self::Postgres],
            _ => &[Self::SyncedRedis, Self::DefaultRedis],
        }
    }

    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Willow => "synced",
            Self::SyncedRedis => "Redis, synced",
            Self::DefaultRedis => "Redis, no sync",
            Self::Postgres => "PostgreSQL, synced",
        }
    }

    pub(super) fn install(self, sh: &Shell) -> anyhow::Result<()> {
        match self {
            Self::Willow => Ok(()),
            Self::SyncedRedis | Self::DefaultRedis => setup::redis(sh),
            Self::Postgres => setup::postgres(sh),
        }
    }

    /// Calls `work` with the URL of a new, empty server.
    pub(super) fn with_server<T>(
        self,
        sh: &Shell,
        willow: &Path,
        work: impl FnOnce(&str) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        match self {
            Self::Willow => {
                let server = Server::willow_on_localhost(willow)?;
                let mut connection = Connection::open(server.address(), START_TIMEOUT)?;
                wait_until_ready(|| Ok(connection.call("GET", "/readyz", &[], &mut Vec::new())? == 200))?;
                work(&server.url())
            }
            Self::SyncedRedis => with_redis(&["--appendonly", "yes", "--appendfsync", "always", "--save", ""], work),
            Self::DefaultRedis => with_redis(&[], work),
            Self::Postgres => {
                let server = Postgres::start()?;
                let url = server.url();
                wait_until_ready(|| {
                    Ok(cmd!(sh, "pg_isready --dbname {url}").ignore_status().output()?.status.success())
                })?;
                work(&url)
            }
        }
    }
}

fn with_redis<T>(settings: &[&str], work: impl FnOnce(&str) -> anyhow::Result<T>) -> anyhow::Result<T> {
    let server = Server::start("redis-server", |folder, address| {
        let (folder, host, port) = (folder.display().to_string(), address.ip().to_string(), address.port().to_string());
        let common = ["--dir", &folder, "--bind", &host, "--port", &port];
        Ok(common.iter().chain(settings).map(|&word| word.to_owned()).collect())
    })?;
    work(&format!("redis://{}", server.address()))
}

/// A server listens before it accepts work.
fn wait_until_ready(mut is_ready: impl FnMut() -> anyhow::Result<bool>) -> anyhow::Result<()> {
    let start = Instant::now();
    while !is_ready()? {
        ensure!(start.elapsed() < START_TIMEOUT, "the server is not ready after {START_TIMEOUT:?}");
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(())
}
