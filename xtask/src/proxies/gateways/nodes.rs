//! Willow with access control, and the identity of a gateway.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::ensure;
use serde_json::Value;
use willow_harness::{Cluster, ClusterOptions, Server};

use super::http::TIMEOUT;
use crate::proxies::caller::HOST;

enum Processes {
    One(Server),
    Three(Cluster),
}

pub(super) struct Nodes {
    processes: Processes,
    program: PathBuf,
    /// The environment of the administrator's commands.
    variables: Vec<(&'static str, String)>,
    tenants: u32,
    pub(super) gateway_token: String,
}

impl Nodes {
    pub(super) fn one(program: &Path, certificate: Option<&Path>) -> anyhow::Result<Self> {
        let file = |name: &str| certificate.map(|folder| folder.join(name).display().to_string());
        let server = Server::start(program, |folder, address| {
            let (data, address) = (folder.join("data").display().to_string(), address.to_string());
            let plain = ["server", "--data-dir", &data, "--listen", &address, "--allow-host", HOST];
            let mut arguments = plain.map(str::to_owned).to_vec();
            arguments.extend(file("server.pem").map(|file| format!("--tls-cert={file}")));
            arguments.extend(file("server.key").map(|file| format!("--tls-key={file}")));
            Ok(arguments)
        })?;
        let port = server.address().port();
        let variables = match file("tls-ca.pem") {
            Some(ca) => vec![("WILLOW_SERVER", format!("https://localhost:{port}")), ("WILLOW_CA_FILE", ca)],
            None => vec![("WILLOW_SERVER", server.url())],
        };
        Self::with_identities(program, variables, Processes::One(server))
    }

    pub(super) fn three(program: &Path) -> anyhow::Result<Self> {
        let arguments = vec![format!("--allow-host={HOST}")];
        let cluster = Cluster::with(program, ClusterOptions { arguments, ..Default::default() })?;
        Self::with_identities(program, vec![("WILLOW_SERVER", cluster.urls())], Processes::Three(cluster))
    }

    fn with_identities(
        program: &Path,
        variables: Vec<(&'static str, String)>,
        processes: Processes,
    ) -> anyhow::Result<Self> {
        let mut nodes =
            Self { processes, program: program.into(), variables, tenants: 0, gateway_token: String::new() };
        let token = nodes.command("access create admin --allow admin")?;
        nodes.variables.push(("WILLOW_TOKEN", token));
        nodes.gateway_token = nodes.command("access create gateway --allow gateway")?;
        Ok(nodes)
    }

    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        match &self.processes {
            Processes::One(server) => vec![server.address()],
            Processes::Three(cluster) => (0..cluster.len()).map(|index| cluster.address(index)).collect(),
        }
    }

    /// Returns the name of an unused tenant that has this limit.
    pub(super) fn new_tenant(&mut self, limit: u32) -> anyhow::Result<String> {
        self.tenants += 1;
        let tenant = format!("tenant-{}", self.tenants);
        self.limit(&tenant, limit)?;
        Ok(tenant)
    }

    /// The window is so long that no quota returns during a test.
    pub(super) fn limit(&self, tenant: &str, limit: u32) -> anyhow::Result<()> {
        self.command(&format!("rule create {tenant} domain=api tenant={tenant} --limit {limit} --per 24h")).map(drop)
    }

    /// Creates a rule with this name, and a budget of tokens for the tenant.
    pub(super) fn budget(&self, rule: &str, tenant: &str, tokens: u32) -> anyhow::Result<()> {
        let line = format!("rule create {rule} domain=api tenant={tenant} --limit {tokens} --per 24h --unit tokens");
        self.command(&line).map(drop)
    }

    /// Waits until the bucket of a rule counts exactly this much. Proxies may report usage after they have responded.
    pub(super) fn wait_until_used(&self, rule: &str, expected: u64) -> anyhow::Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let buckets = self.command(&format!("bucket list @rule=\"{rule}\" --output json"))?;
            let used = serde_json::from_str::<Value>(&buckets)?["items"][0]["used"].as_u64().unwrap_or(0);
            if used == expected {
                return Ok(());
            }
            ensure!(used < expected && Instant::now() < deadline, "{rule} counts {used} instead of {expected}");
            sleep(Duration::from_millis(100));
        }
    }

    pub(super) fn delete_rule(&self, rule: &str) -> anyhow::Result<()> {
        self.command(&format!("rule delete {rule}")).map(drop)
    }

    pub(super) fn revoke_token(&self) -> anyhow::Result<()> {
        self.command("access revoke gateway").map(drop)
    }

    /// The index of the node that leads the group with the data. [`Cluster::leader`] has no token.
    pub(super) fn leader(&self) -> anyhow::Result<usize> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let status = self.command("cluster status --output json");
            if let Some(index) = status.as_ref().ok().and_then(|status| self.leader_in(status)) {
                return Ok(index);
            }
            ensure!(Instant::now() < deadline, "no leader: {status:?}");
            sleep(Duration::from_millis(100));
        }
    }

    fn leader_in(&self, status: &str) -> Option<usize> {
        const DATA_GROUP: u64 = 1;
        let status: Value = serde_json::from_str(status).ok()?;
        let group = status["groups"].as_array()?.iter().find(|group| group["id"] == DATA_GROUP)?;
        let node = status["nodes"].as_array()?.iter().find(|node| node["id"] == group["leader"])?;
        self.addresses().iter().position(|address| node["client_url"] == format!("http://{address}"))
    }

    /// Sends SIGKILL.
    pub(super) fn kill(&mut self, index: usize) -> anyhow::Result<()> {
        match &mut self.processes {
            Processes::One(server) => server.kill(),
            Processes::Three(cluster) => cluster.node(index).kill(),
        }
    }

    fn command(&self, line: &str) -> anyhow::Result<String> {
        let mut command = Command::new(&self.program);
        command.args(line.split(' ')).arg("--timeout=2m").env_clear().envs(self.variables.clone());
        let output = command.output()?;
        ensure!(output.status.success(), "willow {line}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?.trim().to_owned())
    }
}

impl Drop for Nodes {
    /// The last node of a cluster would wait for a successor before it stops.
    fn drop(&mut self) {
        for index in 0..self.addresses().len() {
            let _already_dead = self.kill(index);
        }
    }
}
