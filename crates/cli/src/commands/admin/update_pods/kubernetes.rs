//! The few calls of the Kubernetes API that the Helm chart needs.

use std::{env, fs, path::Path, sync::Arc, time::Duration};

use anyhow::{Context as _, bail};
use rustls::crypto::ring;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};
use ureq::{
    Agent, Body,
    http::Response,
    tls::{Certificate, RootCerts, TlsConfig},
};
use willow_peer::pem::PemFile;

use super::step::{Pod, PodState};

const TIMEOUT: Duration = Duration::from_secs(10);

/// The API server of the Kubernetes in which this program runs.
pub(crate) struct Kubernetes {
    agent: Agent,
    url: String,
    pub(crate) namespace: String,
    authorization: String,
}

impl Kubernetes {
    /// Reads the files of the service account, which Kubernetes replaces from time to time.
    pub(crate) fn connect(service_account: &Path) -> anyhow::Result<Self> {
        let variable =
            |name| env::var(name).with_context(|| format!("{name} is missing: does this run in Kubernetes?"));
        let (host, port) = (variable("KUBERNETES_SERVICE_HOST")?, variable("KUBERNETES_SERVICE_PORT")?);
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        let read = |name| {
            let path = service_account.join(name);
            fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))
        };
        let cas = PemFile::read(&service_account.join("ca.crt"))?.certificates()?;
        let tls = TlsConfig::builder()
            .root_certs(RootCerts::from(cas.iter().map(|ca| Certificate::from_der(ca).to_owned())))
            .unversioned_rustls_crypto_provider(Arc::new(ring::default_provider()))
            .build();
        let settings = Agent::config_builder().tls_config(tls).https_only(true).proxy(None).http_status_as_error(false);
        Ok(Self {
            agent: settings.timeout_global(Some(TIMEOUT)).build().new_agent(),
            url: format!("https://{host}:{port}"),
            namespace: read("namespace")?.trim().to_owned(),
            authorization: format!("Bearer {}", read("token")?.trim()),
        })
    }

    /// The pods that a StatefulSet should have, in their order.
    pub(super) fn pods(&self, stateful_set: &str) -> anyhow::Result<Vec<Pod>> {
        let path = format!("/apis/apps/v1/namespaces/{}/statefulsets/{stateful_set}", self.namespace);
        let set: StatefulSet = self.get(&path)?.with_context(|| format!("there is no StatefulSet {stateful_set}"))?;
        let newest = set.status.update_revision.filter(|_| set.status.observed_generation == set.metadata.generation);
        let newest = newest.context("Kubernetes has not seen the newest StatefulSet yet")?;
        let pod = |number| {
            let name = format!("{stateful_set}-{number}");
            let found: Option<PodObject> = self.get(&self.pod_path(&name))?;
            Ok(found.map_or_else(
                || Pod { name: name.clone(), uid: String::new(), state: PodState::Missing, is_newest: false },
                |pod| Pod {
                    name: name.clone(),
                    state: pod.state(),
                    is_newest: pod.metadata.labels.revision.as_ref() == Some(&newest),
                    uid: pod.metadata.uid,
                },
            ))
        };
        (0..set.spec.replicas).map(pod).collect()
    }

    /// Deletes a pod, whatever else is down.
    pub(super) fn delete(&self, pod: &Pod) -> anyhow::Result<()> {
        let options = json!({"apiVersion": "v1", "kind": "DeleteOptions", "preconditions": {"uid": pod.uid}});
        let request = self.agent.delete(format!("{}{}", self.url, self.pod_path(&pod.name)));
        let request = request.header("authorization", &self.authorization).header("content-type", "application/json");
        self.read::<Value>(request.force_send_body().send(options.to_string())?).map(drop)
    }

    /// Deletes a pod if its PodDisruptionBudget allows it. So this command and a node drain cannot stop two nodes at
    /// the same time.
    pub(super) fn evict(&self, pod: &Pod) -> anyhow::Result<()> {
        let eviction = json!({
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"name": pod.name, "namespace": self.namespace},
            "deleteOptions": {"preconditions": {"uid": pod.uid}},
        });
        let request = self.agent.post(format!("{}{}/eviction", self.url, self.pod_path(&pod.name)));
        let request = request.header("authorization", &self.authorization).header("content-type", "application/json");
        self.read::<Value>(request.send(eviction.to_string())?).map(drop)
    }

    fn pod_path(&self, name: &str) -> String {
        format!("/api/v1/namespaces/{}/pods/{name}", self.namespace)
    }

    /// `None` if there is no such object.
    pub(crate) fn get<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<Option<T>> {
        let request = self.agent.get(format!("{}{path}", self.url)).header("authorization", &self.authorization);
        self.read(request.call()?)
    }

    fn read<T: DeserializeOwned>(&self, mut response: Response<Body>) -> anyhow::Result<Option<T>> {
        let (status, text) = (response.status(), response.body_mut().read_to_string()?);
        if status.is_success() {
            return serde_json::from_str(&text).context("the answer of Kubernetes").map(Some);
        }
        if status.as_u16() == 404 {
            return Ok(None);
        }
        let reason = serde_json::from_str::<Refusal>(&text).map_or(text, |refusal| refusal.message);
        bail!("Kubernetes answers {status}: {reason}")
    }
}

#[derive(Deserialize)]
struct Refusal {
    message: String,
}

#[derive(Deserialize)]
struct StatefulSet {
    metadata: Metadata,
    spec: SetSpec,
    #[serde(default)]
    status: SetStatus,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    uid: String,
    #[serde(default)]
    generation: u64,
    deletion_timestamp: Option<String>,
    #[serde(default)]
    labels: Labels,
}

#[derive(Default, Deserialize)]
struct Labels {
    /// Kubernetes writes here from which version of the StatefulSet a pod is.
    #[serde(rename = "controller-revision-hash")]
    revision: Option<String>,
}

#[derive(Deserialize)]
struct SetSpec {
    replicas: u32,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct SetStatus {
    observed_generation: u64,
    update_revision: Option<String>,
}

#[derive(Deserialize)]
struct PodObject {
    metadata: Metadata,
    #[serde(default)]
    status: PodStatus,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct PodStatus {
    phase: String,
    conditions: Vec<Condition>,
    container_statuses: Vec<ContainerStatus>,
    init_container_statuses: Vec<ContainerStatus>,
}

#[derive(Deserialize)]
struct Condition {
    #[serde(rename = "type")]
    kind: String,
    status: String,
}

#[derive(Deserialize)]
struct ContainerStatus {
    #[serde(default)]
    state: ContainerState,
}

#[derive(Default, Deserialize)]
struct ContainerState {
    waiting: Option<Waiting>,
}

#[derive(Deserialize)]
struct Waiting {
    #[serde(default)]
    reason: String,
}

impl PodObject {
    fn state(&self) -> PodState {
        let has = |kind: &str, status: &str| {
            self.status.conditions.iter().any(|condition| condition.kind == kind && condition.status == status)
        };
        let mut containers = self.status.init_container_statuses.iter().chain(&self.status.container_statuses);
        // Kubernetes itself deletes pods that have ended.
        if self.metadata.deletion_timestamp.is_some() || matches!(self.status.phase.as_str(), "Failed" | "Succeeded") {
            PodState::Missing
        } else if has("Ready", "True") {
            PodState::Ready
        } else if has("PodScheduled", "False") || containers.any(ContainerStatus::is_stuck) {
            PodState::CannotStart
        } else {
            PodState::NotReady
        }
    }
}

impl ContainerStatus {
    /// Such as `ImagePullBackOff` or `CrashLoopBackOff`. A program that has ended once starts again at once.
    fn is_stuck(&self) -> bool {
        self.state
            .waiting
            .as_ref()
            .is_some_and(|waiting| !matches!(waiting.reason.as_str(), "ContainerCreating" | "PodInitializing"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_that_only_begins_is_not_stuck() {
        let state = |status: Value| {
            let pod = json!({"metadata": {"uid": "1"}, "status": status});
            serde_json::from_value::<PodObject>(pod).unwrap().state()
        };
        let waits =
            |reason| json!({"phase": "Pending", "containerStatuses": [{"state": {"waiting": {"reason": reason}}}]});
        assert_eq!(state(json!({"phase": "Pending"})), PodState::NotReady);
        assert_eq!(state(waits("ContainerCreating")), PodState::NotReady);
        assert_eq!(state(waits("ImagePullBackOff")), PodState::CannotStart);
        let mut initializes = waits("PodInitializing");
        assert_eq!(state(initializes.clone()), PodState::NotReady);
        initializes["initContainerStatuses"] = waits("ImagePullBackOff")["containerStatuses"].clone();
        assert_eq!(state(initializes), PodState::CannotStart);
        assert_eq!(
            state(json!({"phase": "Running", "containerStatuses": [{"state": {"running": {}}}]})),
            PodState::NotReady
        );
        let condition = |kind, status| json!({"phase": "Running", "conditions": [{"type": kind, "status": status}]});
        assert_eq!(state(condition("Ready", "True")), PodState::Ready);
        assert_eq!(state(condition("PodScheduled", "False")), PodState::CannotStart);
        assert_eq!(state(json!({"phase": "Failed"})), PodState::Missing);
    }
}
