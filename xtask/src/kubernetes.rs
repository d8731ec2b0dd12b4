//! Tries the controller for Deployments with the original control plane of Kubernetes, without containers.
//!
//! The situations are in `clients/go/deployments/tryout`. This task gets the programs that they need, and prints their table.

mod programs;

use std::{
    io::{self, Write as _},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context, ensure};
use xshell::{Shell, cmd};

use self::programs::Version;
use crate::demo;

/// Where the programs are, and what the servers write.
const FOLDER: &str = "target/kubernetes";
const MODULE: &str = "clients/go/deployments";
/// The newest version on conda-forge, and the oldest one that the policy works with. Neither has to be compiled.
/// `docs/kubernetes/rollout-situations.md` names them, and those that were tried.
const VERSIONS: [&str; 2] = ["1.34.3", "1.30.3"];

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Versions of Kubernetes. Those that conda-forge lacks are built from Go modules, which takes long, but only once
    #[arg(default_values = VERSIONS)]
    versions: Vec<Version>,
    /// Instead, use the etcd, kube-apiserver, kube-controller-manager, kubectl and helm in this folder
    #[arg(long, conflicts_with = "versions")]
    programs: Option<PathBuf>,
    /// Only the situations whose names contain this text
    #[arg(long, value_name = "TEXT")]
    only: Option<String>,
    /// Instead, let so many Deployments keep changing, and print what the controller needs. 10000 take half an hour
    #[arg(long, value_name = "COUNT", conflicts_with = "only")]
    objects: Option<u32>,
    /// Another program than the one that `cargo build` makes
    #[arg(long)]
    willow: Option<PathBuf>,
}

pub(crate) fn run(sh: &Shell, arguments: &Arguments) -> anyhow::Result<()> {
    let willow = arguments.willow.clone().map_or_else(|| demo::willow(sh), Ok)?;
    ensure!(
        cmd!(sh, "go version").quiet().ignore_stderr().read().is_ok(),
        "Go is missing; get it from https://go.dev/dl"
    );
    let folder = sh.create_dir(sh.current_dir().join(FOLDER))?;
    let named = |version| Ok(format!("{version}={}", programs::get(sh, &folder, version)?.display()));
    let programs = match &arguments.programs {
        Some(own) => vec![format!("own={}", own.canonicalize().with_context(|| own.display().to_string())?.display())],
        None => arguments.versions.iter().map(named).collect::<anyhow::Result<_>>()?,
    };
    let [controller, tryout] = ["willow-deployments", "tryout"].map(|name| folder.join(name));
    let module = sh.push_dir(MODULE);
    cmd!(sh, "go build -o {controller} ./willow-deployments").run()?;
    cmd!(sh, "go test -c -o {tryout} ./tryout").run()?;
    drop(module);

    // An earlier run may have been killed, and its folders are left.
    let (table, temporary) = (folder.join("table.md"), folder.join("tmp"));
    sh.remove_path(&table)?;
    sh.remove_path(&temporary)?;
    sh.create_dir(&temporary)?;
    // If this task ends, the kernel ends the tests, and with them all servers.
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL"]).arg(tryout).args(["-test.v", "-test.timeout=3h", "-test.parallel=6"]);
    match (&arguments.only, arguments.objects) {
        (Some(text), _) => command.arg(format!("-test.run=TestSituations//.*/({})", text.replace(' ', "_"))),
        (None, None) => command.arg("-test.run=TestSituations"),
        (None, Some(objects)) => command.arg("-test.run=TestManyObjects").env("OBJECTS", objects.to_string()),
    };
    let status = command
        .current_dir(Path::new(MODULE).join("tryout"))
        .env("KUBERNETES_PROGRAMS", programs.join(":"))
        .env("SITUATIONS_TABLE", &table)
        .env("WILLOW_BIN", willow)
        .env("WILLOW_DEPLOYMENTS", controller)
        .env("TMPDIR", temporary)
        .stdout(Stdio::from(io::stderr()))
        .status()
        .context("start setpriv, which is in the package util-linux")?;
    if table.exists() {
        io::stdout().write_all(&sh.read_binary_file(&table)?)?;
    }
    ensure!(status.success(), "not everything is as expected; the reasons are above, and in bold in the table");
    Ok(())
}
