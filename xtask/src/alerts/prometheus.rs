//! A Prometheus server with the shipped rules.

use std::{collections::BTreeSet, net::SocketAddr, path::Path, time::Duration};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use willow_harness::{Connection, Server};

/// As in the Helm chart and the runbook. All other timings are the defaults of Prometheus, or come with the rules.
pub(super) const SCRAPE_INTERVAL: Duration = Duration::from_secs(15);
const TIMEOUT: Duration = Duration::from_secs(60);

/// Dropping it stops the server.
pub(super) struct Prometheus(Server);

impl Prometheus {
    /// `clusters` has the namespace and the nodes of each cluster.
    pub(super) fn start(program: &Path, rules: &Path, clusters: &[(&str, Vec<SocketAddr>)]) -> anyhow::Result<Self> {
        let targets = clusters.iter().map(|(name, nodes)| json!({"targets": nodes, "labels": {"namespace": name}}));
        let job = json!({
            "job_name": "willow",
            "scrape_interval": format!("{}s", SCRAPE_INTERVAL.as_secs()),
            "static_configs": targets.collect::<Vec<_>>(),
        });
        let server = Server::start(program, |dir, address| {
            let config = dir.join("prometheus.yaml");
            // JSON is valid YAML.
            std::fs::write(&config, json!({"rule_files": [rules], "scrape_configs": [job]}).to_string())?;
            Ok(vec![
                format!("--config.file={}", config.display()),
                format!("--storage.tsdb.path={}", dir.join("data").display()),
                format!("--web.listen-address={address}"),
            ])
        })?;
        let prometheus = Self(server);
        let is_ready = super::within(TIMEOUT, || Ok(prometheus.get("/-/ready")?.0 == 200))?;
        ensure!(is_ready, "Prometheus is not ready:\n{}", prometheus.0.log());
        Ok(prometheus)
    }

    /// The series that an expression has now.
    pub(super) fn query(&self, expression: &str) -> anyhow::Result<Vec<Value>> {
        let encoded: Vec<String> = expression.bytes().map(|byte| format!("%{byte:02x}")).collect();
        let (status, body) = self.get(&format!("/api/v1/query?query={}", encoded.concat()))?;
        ensure!(status == 200, "{expression}: {}", String::from_utf8_lossy(&body));
        let answer: Value = serde_json::from_slice(&body)?;
        answer["data"]["result"].as_array().cloned().context("the response of Prometheus has no result")
    }

    /// The alerts among the series of an expression.
    pub(super) fn alert_names(&self, expression: &str) -> anyhow::Result<BTreeSet<String>> {
        let name = |series: &Value| series["metric"]["alertname"].as_str().map(str::to_owned);
        Ok(self.query(expression)?.iter().filter_map(name).collect())
    }

    fn get(&self, path: &str) -> anyhow::Result<(u16, Vec<u8>)> {
        let mut body = Vec::new();
        let status = Connection::open(self.0.address(), TIMEOUT)?.call("GET", path, b"", &mut body)?;
        Ok((status, body))
    }
}
