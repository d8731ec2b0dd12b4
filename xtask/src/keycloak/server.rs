//! A real Keycloak on loopback, with its data in memory, and the calls of its administrator.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::PathBuf,
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use serde_json::Value;
use willow_harness::Server;
use xshell::{Cmd, Shell, cmd};

const VERSION: &str = "26.4.0";
const FOLDER: &str = "target/keycloak";
/// The first start also builds Keycloak.
const START_TIMEOUT: Duration = Duration::from_secs(600);
/// Of the administrator and of all users.
pub(super) const PASSWORD: &str = "only-for-this-test";

/// Ends when it is dropped, or when this task ends in any other way.
pub(super) struct Keycloak {
    /// The folder with `kcadm.sh`.
    pub(super) bin: PathBuf,
    server: Server,
}

impl Keycloak {
    pub(super) fn start(sh: &Shell) -> anyhow::Result<Self> {
        let bin = download(sh)?.join("bin");
        // `kc.sh` does not always pass signals on to Java.
        let java = bin.join("java-with-parent");
        fs::write(&java, "#!/bin/sh\nexec setpriv --pdeathsig KILL java -XX:TieredStopAtLevel=1 \"$@\"\n")?;
        fs::set_permissions(&java, fs::Permissions::from_mode(0o755))?;
        let mut server = Server::launch("setpriv", |_, address| {
            let mut arguments = ["--pdeathsig", "TERM", "env"].map(str::to_owned).to_vec();
            arguments.extend([format!("JAVA={}", java.display()), bin.join("kc.sh").display().to_string()]);
            let options = format!(
                "start-dev --db=dev-mem --http-host={} --http-port={} --bootstrap-admin-username=admin \
                 --bootstrap-admin-password={PASSWORD}",
                address.ip(),
                address.port()
            );
            arguments.extend(options.split(' ').map(str::to_owned));
            Ok(arguments)
        })?;
        let (began, realm) = (Instant::now(), format!("{}/realms/master", server.url()));
        while curl(sh).args(["--fail", &realm]).ignore_stderr().read().is_err() {
            ensure!(
                server.is_running()? && began.elapsed() < START_TIMEOUT,
                "Keycloak does not start:\n{}",
                server.log()
            );
            sleep(Duration::from_secs(1));
        }
        Ok(Self { bin, server })
    }

    pub(super) fn url(&self) -> String {
        self.server.url()
    }

    /// Calls the admin API. `path` follows `/admin/realms`.
    pub(super) fn call(&self, sh: &Shell, method: &str, path: &str, body: &Value) -> anyhow::Result<Value> {
        let url = self.url();
        let form = format!("grant_type=password&client_id=admin-cli&username=admin&password={PASSWORD}");
        let token_url = format!("{url}/realms/master/protocol/openid-connect/token");
        let tokens: Value = serde_json::from_str(&curl(sh).args(["--data", &form, &token_url]).read()?)?;
        let token = tokens["access_token"].as_str().with_context(|| format!("Keycloak answers {tokens}"))?;
        let mut call = curl(sh).args(["--fail", "--oauth2-bearer", token, "--request", method]);
        if !body.is_null() {
            call = call.args(["--header", "content-type: application/json", "--data", &body.to_string()]);
        }
        let answer = call.arg(format!("{url}/admin/realms{path}")).secret().read();
        Ok(serde_json::from_str(&answer.with_context(|| format!("{method} {path}"))?).unwrap_or_default())
    }

    /// The path of the entry of a list that has this value in a field.
    pub(super) fn find(&self, sh: &Shell, list: &str, field: &str, value: &str) -> anyhow::Result<String> {
        let entries = self.call(sh, "GET", list, &Value::Null)?;
        let id = entries
            .as_array()
            .into_iter()
            .flatten()
            .find(|entry| entry[field] == value)
            .and_then(|entry| entry["id"].as_str());
        Ok(format!("{list}/{}", id.with_context(|| format!("{list} has no {value}"))?))
    }
}

/// A call on loopback, whatever the user's settings are.
pub(super) fn curl(sh: &Shell) -> Cmd<'_> {
    cmd!(sh, "curl --disable --silent --show-error --noproxy '*' --max-time 120")
}

/// Returns the folder of the distribution.
fn download(sh: &Shell) -> anyhow::Result<PathBuf> {
    let folder = sh.create_dir(FOLDER)?;
    let (home, is_complete) = (folder.join(format!("keycloak-{VERSION}")), folder.join(format!("complete-{VERSION}")));
    if !is_complete.exists() {
        let artifact = format!("org.keycloak:keycloak-quarkus-dist:{VERSION}:zip");
        cmd!(sh, "mvn --batch-mode --quiet dependency:copy -Dartifact={artifact} -DoutputDirectory={folder}").run()?;
        let archive = folder.join(format!("keycloak-quarkus-dist-{VERSION}.zip"));
        cmd!(sh, "unzip -q -o {archive} -d {folder}").run()?;
        sh.remove_path(archive)?;
        sh.write_file(is_complete, "")?;
    }
    Ok(home)
}
