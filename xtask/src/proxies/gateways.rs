//! Runs the configurations of `docs/guides/gateways.md`, in which a proxy checks each request with Willow.
//!
//! ```text
//!  32 callers ─► nginx · Caddy · Traefik · Envoy · a generated gRPC client ─► an application that counts requests
//!                                     └─ check ─► one node · three nodes, whose leader is killed
//! ```

mod gateway;
mod http;
mod nodes;
mod own_rules;
mod page;
mod scenarios;

use std::{
    io::Write as _,
    path::{Path, PathBuf},
    time::Instant,
};

use anyhow::ensure;
use clap::ValueEnum as _;
use xshell::Shell;

use super::{certificate, programs::Programs};
use gateway::{Gateway, Kind};
use http::Application;
use nodes::Nodes;
use page::{PAGE, Variant};

#[derive(clap::Args)]
pub(super) struct Options {
    /// Only the gateways of docs/guides/gateways.md: all, or those named
    #[arg(long, value_enum, num_args = 0.., value_name = "GATEWAY", conflicts_with = "proxies")]
    pub(super) gateways: Option<Vec<Kind>>,
    /// Another Envoy program than the one from PyPI
    #[arg(long, value_name = "PATH", conflicts_with = "proxies")]
    envoy: Option<PathBuf>,
    /// Requests in each load test of a gateway. The limit is half of this
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(200..))]
    requests: u32,
    /// Lengthen the timeouts of the gateways, for a machine that stalls
    #[arg(long)]
    allow_stalls: bool,
}

impl Options {
    pub(super) const LANE: Self = Self { gateways: None, envoy: None, requests: 600, allow_stalls: true };
}

/// What the scenarios of one gateway have in common.
struct Test<'a> {
    kind: Kind,
    program: PathBuf,
    /// `env`, in a wrapper that ends it with this task.
    launcher: &'a Path,
    willow: &'a Path,
    /// The folder with the nodes' certificate.
    certificate: &'a Path,
    page: &'a str,
    application: &'a Application,
    options: &'a Options,
}

pub(super) fn run(sh: &Shell, willow: &Path, options: &Options) -> anyhow::Result<()> {
    let programs = Programs::get(sh)?;
    let folder = certificate(sh, willow)?;
    let certificate = &folder.path().join("server");
    let (willow, launcher) = (&programs.starter(willow)?, &programs.starter(Path::new("env"))?);
    let (page, application) = (&sh.read_file(PAGE)?, &Application::start()?);
    let named = options.gateways.as_deref().filter(|named| !named.is_empty());
    let mut failures = 0;
    for &kind in named.unwrap_or_else(|| Kind::value_variants()) {
        let Some(program) = kind.install(sh, &programs, options.envoy.as_deref())? else { continue };
        writeln!(std::io::stdout(), "{}", kind.name())?;
        let test = Test { kind, program, launcher, willow, certificate, page, application, options };
        failures += test.run()?;
    }
    ensure!(failures == 0, "{failures} scenarios with gateways have failed; see above");
    Ok(())
}

impl Test<'_> {
    /// Prints a line for each scenario, and returns how many have failed.
    fn run(&self) -> anyhow::Result<u32> {
        let mut failures = 0;
        let mut run = |title: &str, gateway: &Gateway<'_>, nodes: &mut Nodes, scenario: scenarios::Scenario| {
            let start = Instant::now();
            let result = scenario(gateway, nodes).unwrap_or_else(|error| {
                failures += 1;
                format!("FAILED: {error:#}\n{}", gateway.log_tail())
            });
            writeln!(std::io::stdout(), "  {title:<28}{:>4} s  {result}", start.elapsed().as_secs())
        };
        let mut node = Nodes::one(self.willow, None)?;
        let gateway = Gateway::start(self, &node, Variant::Plain)?;
        run("one node", &gateway, &mut node, scenarios::load)?;
        run("response headers", &gateway, &mut node, scenarios::response_headers)?;
        // The other scenarios test a configuration, and the generated client has none.
        if self.kind != Kind::GrpcClient {
            run("POST from a browser", &gateway, &mut node, scenarios::browser_post)?;
            run("caller's query, token, ids", &gateway, &mut node, scenarios::caller_input)?;
            run("no tenant", &gateway, &mut node, scenarios::no_tenant)?;
            let open = Gateway::start(self, &node, Variant::FailOpen)?;
            run("Willow is up, fail open", &open, &mut node, scenarios::browser_post)?;
            run("huge headers, fail open", &open, &mut node, scenarios::huge_headers)?;
            run("own answers", &gateway, &mut node, scenarios::own_answers)?;
            run("own answers, fail open", &open, &mut node, scenarios::own_answers)?;
            // The others cannot call Willow after the response.
            if matches!(self.kind, Kind::Nginx | Kind::Envoy) {
                let charging = &Gateway::start(self, &node, Variant::Usage)?;
                run("usage after the response", charging, &mut node, scenarios::usage)?;
                run("own answers, with usage", charging, &mut node, scenarios::own_answers)?;
            }
            node.revoke_token()?;
            run("invalid token", &gateway, &mut node, scenarios::invalid_token)?;
            run("invalid token, fail open", &open, &mut node, scenarios::invalid_token)?;
            node.kill(0)?;
            run("Willow is down", &gateway, &mut node, scenarios::outage)?;
            run("Willow is down, fail open", &open, &mut node, scenarios::outage)?;
            let mut node = Nodes::one(self.willow, Some(self.certificate))?;
            let secure = Gateway::start(self, &node, Variant::Tls)?;
            run("TLS", &secure, &mut node, scenarios::browser_post)?;
            run("TLS under load", &secure, &mut node, scenarios::load)?;
        }
        let mut nodes = Nodes::three(self.willow)?;
        let gateway = Gateway::start(self, &nodes, Variant::Plain)?;
        run("three nodes", &gateway, &mut nodes, scenarios::load)?;
        run("three nodes, leader killed", &gateway, &mut nodes, scenarios::load_across_failover)?;
        Ok(failures)
    }
}
