//! Runs the recipe of `docs/operating/login.md` against a real Keycloak, and logs in with `willow login`.
//!
//! Everything is on loopback, and ends with this task. It is too heavy for CI: the ordinary tests have a mock provider.

mod browser;
mod server;

use std::{
    io::{BufRead as _, BufReader, Read as _},
    path::PathBuf,
    process::{Command, Stdio},
};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use willow_harness::Server;
use xshell::{Cmd, Shell, cmd};

use crate::demo;
use server::{Keycloak, PASSWORD, curl};

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Another program than the one that `cargo build` makes
    #[arg(long)]
    willow: Option<PathBuf>,
}

const PAGE: &str = "docs/operating/login.md";

type Check = fn(&Test) -> anyhow::Result<()>;

/// They run in this order, and the first one sets up the client.
const CHECKS: [(&str, Check); 8] = [
    ("the recipe gives a group its grants", Test::groups),
    ("the redirect URI of the console works", Test::console),
    ("--other-account lets another user in", Test::other_account),
    ("a revocation ends logins from before a change of email", Test::revoked_after_new_email),
    ("a refused login ends logins from before a change of email", Test::refused_after_new_email),
    ("an email that only the userinfo calls unverified does not count", Test::unverified_email),
    ("a scope that the client does not have names the option", Test::scope_of_realm),
    ("the recipe for realm roles gives a role its grants", Test::roles),
];

pub(crate) fn run(sh: &Shell, arguments: &Arguments) -> anyhow::Result<()> {
    let willow = std::path::absolute(arguments.willow.clone().map_or_else(|| demo::willow(sh), Ok)?)?;
    let (page, folder) = (sh.read_file(PAGE)?, sh.create_temp_dir()?);
    eprintln!("starting Keycloak");
    let test =
        Test { keycloak: Keycloak::start(sh)?, server: Server::willow_on_localhost(&willow)?, sh: Shell::new()?, page };
    test.sh.change_dir(folder.path());
    std::os::unix::fs::symlink(&willow, folder.path().join("willow"))?;
    test.set_up()?;
    let mut failures = 0;
    for (name, check) in CHECKS {
        let result = check(&test);
        failures += usize::from(result.is_err());
        eprintln!(
            "{}",
            result.map_or_else(|error| format!("FAILED  {name}: {error:#}"), |()| format!("ok      {name}"))
        );
    }
    ensure!(failures == 0, "{failures} of {} checks have failed", CHECKS.len());
    Ok(())
}

struct Test {
    /// In a temporary folder. Each *home* in it has the contexts of `willow` for one login.
    sh: Shell,
    page: String,
    keycloak: Keycloak,
    server: Server,
}

impl Test {
    /// What the recipe assumes: a realm with users, and a cluster with an administrator.
    fn set_up(&self) -> anyhow::Result<()> {
        let user = |name: &str, group: &str| {
            json!({
                "username": name, "firstName": name, "lastName": "Example", "enabled": true, "groups": [group],
                "email": format!("{name}@example.com"), "emailVerified": name != "bob",
                "credentials": [{"type": "password", "value": PASSWORD}], "realmRoles": ["willow-operator"],
            })
        };
        let mut users = ["ann", "carol", "dave", "erin"].map(|name| user(name, "platform-team")).to_vec();
        users.push(user("bob", "football"));
        let realm = json!({
            "realm": "acme", "enabled": true, "users": users, "groups": [{"name": "platform-team"}, {"name": "football"}],
            "roles": {"realm": [{"name": "willow-operator"}]},
        });
        self.admin("POST", "", &realm)?;
        self.run("root", "willow access create root --allow admin --file token && willow login < token").map(drop)
    }

    fn groups(&self) -> anyhow::Result<()> {
        self.recipe("## Keycloak")?;
        contains(&self.log_in("ann", "ann")?, "you are ann@example.com, with the grants of platform;")?;
        self.run("ann", "willow queue create builds")?;
        contains(&self.log_in("bob", "bob")?, "has not verified your email address")
    }

    fn console(&self) -> anyhow::Result<()> {
        let post = |step: &str, body: Value| -> anyhow::Result<Value> {
            let url = format!("{}/v1/access/login/{step}", self.server.url());
            let call =
                curl(&self.sh).args(["--header", "content-type: application/json", "--data", &body.to_string(), &url]);
            Ok(serde_json::from_str(&call.read()?)?)
        };
        let begun = post("begin", json!({"provider": "acme", "redirect_uri": format!("{}/", self.server.url())}))?;
        let url = begun["url"].as_str().with_context(|| begun.to_string())?;
        let address = browser::log_in(&self.sh, "console.cookies", url, "ann")?;
        let answer = address.split_once('?').map(|(_, query)| query);
        contains(&post("finish", json!({"attempt": begun["attempt"], "answer": answer}))?.to_string(), "willow_login_")
    }

    fn other_account(&self) -> anyhow::Result<()> {
        self.log_in("shared", "ann")?;
        contains(&self.log_in("shared", "carol")?, "you are ann@example.com")?;
        contains(&self.log_in_with("shared", "carol", "--other-account")?, "you are carol@example.com")
    }

    fn revoked_after_new_email(&self) -> anyhow::Result<()> {
        self.log_in_and_change_email("dave")?;
        contains(&self.log_in("dave-new", "dave")?, "you are dave@new.example.com")?;
        self.run("root", "willow access revoke dave@new.example.com")?;
        self.has_ended("dave")
    }

    fn refused_after_new_email(&self) -> anyhow::Result<()> {
        let user = self.log_in_and_change_email("erin")?;
        let membership = self.keycloak.find(&self.sh, &format!("{user}/groups"), "name", "platform-team")?;
        self.admin("DELETE", &membership, &Value::Null)?;
        contains(&self.log_in("erin-new", "erin")?, "have no permissions here")?;
        self.has_ended("erin")
    }

    fn unverified_email(&self) -> anyhow::Result<()> {
        let scope = self.keycloak.find(&self.sh, "/acme/client-scopes", "name", "email")?;
        let path =
            self.keycloak.find(&self.sh, &format!("{scope}/protocol-mappers/models"), "name", "email verified")?;
        let mut mapper = self.admin("GET", &path, &Value::Null)?;
        mapper["config"]["id.token.claim"] = json!("false");
        self.admin("PUT", &path, &mapper)?;
        self.run("root", "willow access create bob --provider acme --claim email=bob@example.com --allow reader")?;
        contains(&self.log_in("bob-again", "bob")?, "has not verified your email address")?;
        contains(&self.log_in("ann-again", "ann")?, "you are ann@example.com, with")
    }

    fn scope_of_realm(&self) -> anyhow::Result<()> {
        self.admin("POST", "/acme/client-scopes", &json!({"name": "groups", "protocol": "openid-connect"}))?;
        self.put_provider("")?;
        contains(&self.log_in("scope", "ann")?, "--scope email,profile")?;
        self.put_provider("--scope email,profile")?;
        contains(&self.log_in("scope", "ann")?, "you are ann@example.com, with")
    }

    fn roles(&self) -> anyhow::Result<()> {
        self.put_provider("--scope email,profile --groups-claim realm_access.roles")?;
        contains(&self.log_in("roles", "ann")?, "sends no claim `realm_access.roles`")?;
        self.recipe("### Realm roles")?;
        contains(&self.log_in("roles", "ann")?, "with the grants of operators;")
    }

    /// Runs the first commands below a heading of the page, with the addresses of this test.
    fn recipe(&self, heading: &str) -> anyhow::Result<()> {
        let below = self.page.split_once(&format!("\n{heading}\n")).and_then(|(_, below)| below.split_once("```sh\n"));
        let (commands, _) =
            below.and_then(|(_, code)| code.split_once("```")).context("the page has no such recipe")?;
        let commands = commands.replace("https://id.example.com", &self.keycloak.url());
        self.run("root", &commands.replace("https://willow.example:7070", &self.server.url())).map(drop)
    }

    fn put_provider(&self, options: &str) -> anyhow::Result<()> {
        let client =
            format!("--url {}/realms/acme --client-id willow --client-secret-file client-secret", self.keycloak.url());
        self.run("root", &format!("willow access provider put acme {client} {options}")).map(drop)
    }

    /// Returns the path of the user in the admin API.
    fn log_in_and_change_email(&self, name: &str) -> anyhow::Result<String> {
        self.log_in(name, name)?;
        self.run(name, "willow queue list")?;
        let path = self.keycloak.find(&self.sh, "/acme/users", "username", name)?;
        let mut user = self.admin("GET", &path, &Value::Null)?;
        user["email"] = json!(format!("{name}@new.example.com"));
        self.admin("PUT", &path, &user)?;
        Ok(path)
    }

    fn has_ended(&self, home: &str) -> anyhow::Result<()> {
        let refused = self.run(home, "willow queue list").err().context("the first login is still valid")?;
        contains(&refused.to_string(), "your login has ended")
    }

    fn log_in(&self, home: &str, user: &str) -> anyhow::Result<String> {
        self.log_in_with(home, user, "")
    }

    /// Returns what `willow login` says after the address, even if it fails. Each home has a browser of its own.
    fn log_in_with(&self, home: &str, user: &str, options: &str) -> anyhow::Result<String> {
        let commands = format!("exec timeout --foreground 120 willow login --no-browser --port 0 {options}");
        let mut command = Command::from(self.shell(home, &commands));
        let mut login = command.stdin(Stdio::null()).stderr(Stdio::piped()).spawn()?;
        let mut said = BufReader::new(login.stderr.take().context("it has a pipe")?);
        let url = said.by_ref().lines().map_while(Result::ok).find(|line| line.starts_with("http://"));
        let url = url.context("`willow login` prints no address");
        let visited = url.and_then(|url| browser::log_in(&self.sh, &format!("{home}.cookies"), &url, user));
        let mut rest = String::new();
        said.read_to_string(&mut rest)?;
        login.wait()?;
        visited.map(|_| rest)
    }

    fn run(&self, home: &str, commands: &str) -> anyhow::Result<String> {
        let output = self.shell(home, commands).ignore_status().output()?;
        ensure!(output.status.success(), "{commands}\n{}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    /// A shell that finds `willow` and `kcadm.sh`, and none of the user's settings for them.
    fn shell(&self, home: &str, commands: &str) -> Cmd<'_> {
        let folder = self.sh.current_dir();
        let path =
            format!("{}:{}:{}", folder.display(), self.keycloak.bin.display(), self.sh.var("PATH").unwrap_or_default());
        cmd!(self.sh, "bash -e -c {commands}").quiet().env_clear().envs([
            ("PATH", path),
            ("XDG_CONFIG_HOME", folder.join(home).display().to_string()),
            ("WILLOW_SERVER", self.server.url()),
            ("KC_CLI_PASSWORD", PASSWORD.to_owned()),
            ("KC_OPTS", format!("-Duser.home={} -XX:TieredStopAtLevel=1", folder.display())),
        ])
    }

    fn admin(&self, method: &str, path: &str, body: &Value) -> anyhow::Result<Value> {
        self.keycloak.call(&self.sh, method, path, body)
    }
}

fn contains(said: &str, expected: &str) -> anyhow::Result<()> {
    ensure!(said.contains(expected), "expected {expected:?} in: {}", said.trim());
    Ok(())
}
