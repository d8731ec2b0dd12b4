//! nginx as the receiver of pushed items. Its access log is the source of all figures, so that none depends on what Willow reports.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, ensure};
use willow_harness::{Server, private_address};

use crate::proxies::programs::Programs;

/// How long an admitted call takes.
pub(crate) const CALL_SECONDS: f64 = 0.25;

/// Which requests nginx serves. It answers the others with 429.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Admission {
    /// All, without a delay.
    Immediate,
    All,
    /// `limit_conn`: this many at once.
    Concurrent(u32),
    /// `limit_req`: this many in [`CALL_SECONDS`], which is also the burst.
    Rate(u32),
}

/// A line of the access log.
#[derive(Debug, PartialEq)]
pub(crate) struct Request {
    /// Milliseconds since 1970.
    pub(crate) start_ms: u64,
    pub(crate) end_ms: u64,
    pub(crate) status: u16,
    /// The header `webhook-id`.
    pub(crate) item: String,
}

impl Request {
    pub(crate) fn is_served(&self) -> bool {
        (200..300).contains(&self.status)
    }

    fn parse(line: &str) -> Option<Self> {
        let [end, duration, status, item] = line.split(' ').collect::<Vec<_>>()[..] else { return None };
        // nginx writes seconds with three decimals.
        let ms = |seconds: &str| seconds.replace('.', "").parse::<u64>().ok();
        let end_ms = ms(end)?;
        Some(Self {
            start_ms: end_ms.checked_sub(ms(duration)?)?,
            end_ms,
            status: status.parse().ok()?,
            item: item.into(),
        })
    }
}

pub(crate) struct Nginx {
    server: Server,
    /// The echo module, which can delay a response.
    module: PathBuf,
}

impl Nginx {
    pub(super) fn start(debian: &Programs, admission: Admission) -> anyhow::Result<Self> {
        let program = debian.starter(&debian.file("usr/sbin/nginx"))?;
        let module = debian.file("usr/lib/nginx/modules/ngx_http_echo_module.so");
        let mut server = Server::launch_at(program, private_address()?, |folder, address| {
            let file = configure(folder, address, &module, admission)?;
            Ok(vec!["-c".into(), file.display().to_string()])
        })?;
        server.wait_until_it_listens()?;
        Ok(Self { server, module })
    }

    pub(super) fn url(&self) -> String {
        self.server.url()
    }

    /// Reloads the configuration, or starts nginx if it was stopped. Its counters survive a reload.
    pub(crate) fn admit(&mut self, admission: Admission) -> anyhow::Result<()> {
        configure(self.server.dir(), self.server.address(), &self.module, admission)?;
        if !self.server.is_running()? {
            return self.server.restart().map(drop);
        }
        let reload = Command::new("kill").args(["-HUP", &self.server.id().to_string()]).status()?;
        ensure!(reload.success(), "nginx was not reloaded:\n{}", self.server.log());
        Ok(())
    }

    /// Breaks the open requests. New connections are refused.
    pub(crate) fn stop(&mut self) {
        self.server.stop();
    }

    /// The finished requests, in the order of their ends.
    pub(crate) fn requests(&self) -> anyhow::Result<Vec<Request>> {
        let log = fs::read_to_string(self.server.dir().join("access.log"))?;
        let lines = log.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
        lines.map(|line| Request::parse(line).with_context(|| format!("nginx has logged {line:?}"))).collect()
    }
}

/// Writes the configuration, and returns its path.
fn configure(folder: &Path, address: SocketAddr, module: &Path, admission: Admission) -> anyhow::Result<PathBuf> {
    let call = format!("echo_read_request_body; echo_sleep {CALL_SECONDS}; echo done;");
    let (zone, location) = match admission {
        Admission::Immediate => (String::new(), "return 204;".to_owned()),
        Admission::All => (String::new(), call),
        Admission::Concurrent(calls) => {
            ("limit_conn_zone $server_port zone=all:1m;".to_owned(), format!("limit_conn all {calls}; {call}"))
        }
        Admission::Rate(calls) => (
            format!("limit_req_zone $server_port zone=all:1m rate={:.0}r/s;", f64::from(calls) / CALL_SECONDS),
            format!("limit_req zone=all burst={calls} nodelay; {call}"),
        ),
    };
    let (file, folder, module) = (folder.join("nginx.conf"), folder.display(), module.display());
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let temporary = temporary.map(|name| format!("{name}_temp_path {folder}/{name};")).join(" ");
    let text = format!(
        "load_module {module};
        daemon off;
        pid {folder}/pid;
        error_log stderr crit;
        events {{ worker_connections 1000; }}
        http {{
            {temporary}
            log_format figures '$msec $request_time $status $http_webhook_id';
            access_log {folder}/access.log figures;
            limit_conn_status 429;
            limit_req_status 429;
            {zone}
            server {{ listen {address}; location / {{ {location} }} }}
        }}"
    );
    fs::write(&file, text)?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_the_log_gives_the_start_of_a_request() {
        let request = Request { start_ms: 1_000_799, end_ms: 1_001_050, status: 200, item: "a".into() };
        assert_eq!(Request::parse("1001.050 0.251 200 a"), Some(request));
        assert_eq!(Request::parse("1001.050 0.251"), None);
    }
}
