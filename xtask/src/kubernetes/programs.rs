//! Gets the programs of one version of Kubernetes: from conda-forge if it has this version, and otherwise from the Go modules.

use std::{
    io::{BufRead as _, BufReader},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    str::FromStr,
    time::Instant,
};

use anyhow::{Context, ensure};
use xshell::{Shell, cmd};

const KUBERNETES: &str = "k8s.io/kubernetes";
/// The programs of Kubernetes itself. etcd and Helm always come from conda-forge.
const OWN: [&str; 3] = ["kube-apiserver", "kube-controller-manager", "kubectl"];
/// Only the standard library is optimized. The programs are fast enough for the situations, and compile much sooner.
const QUICKLY: [&str; 2] = ["-gcflags=all=-N -l -dwarf=false", "-gcflags=std=-dwarf=false"];
/// Progress is reported after this many packages.
const PROGRESS_EVERY: usize = 100;

/// A version of Kubernetes, such as 1.37.3 or 1.38.0-rc.0.
#[derive(Clone, Debug)]
pub(super) struct Version {
    minor: u32,
    patch: String,
}

impl FromStr for Version {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parse = || {
            let (minor, patch) = text.strip_prefix('v').unwrap_or(text).strip_prefix("1.")?.split_once('.')?;
            let is_plain = patch.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '.');
            (is_plain && patch.starts_with(|c: char| c.is_ascii_digit())).then_some(())?;
            Some(Self { minor: minor.parse().ok()?, patch: patch.to_owned() })
        };
        parse()
            .ok_or_else(|| format!("write all three numbers; `go list -m -versions {KUBERNETES}` lists the versions"))
    }
}

impl std::fmt::Display for Version {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "1.{}.{}", self.minor, self.patch)
    }
}

/// Gets the programs of this version, unless they are there already, and returns their folder.
pub(super) fn get(sh: &Shell, folder: &Path, version: &Version) -> anyhow::Result<PathBuf> {
    let environment = folder.join(version.to_string());
    let programs = environment.join("bin");
    let has = |names: &[&str]| names.iter().all(|name| programs.join(name).exists());
    if !has(&["etcd", "helm"]) {
        install(sh, &folder.join("packages"), &environment, version)?;
    }
    if !has(&OWN) {
        let built = build(sh, &environment.join("module"), version)?;
        // A program that is there is complete, even if this task was interrupted.
        for name in OWN {
            std::fs::rename(built.join(name), programs.join(name)).with_context(|| format!("move {name}"))?;
        }
    }
    Ok(programs)
}

/// Installs what conda-forge has.
fn install(sh: &Shell, root: &Path, environment: &Path, version: &Version) -> anyhow::Result<()> {
    ensure!(
        cmd!(sh, "micromamba --version").quiet().ignore_stderr().read().is_ok(),
        "micromamba is missing, which gets etcd and Helm; install it as \
         https://mamba.readthedocs.io/en/latest/installation/micromamba-installation.html says, \
         or use --programs with a folder that has all programs"
    );
    // An earlier run may have been interrupted.
    sh.remove_path(environment)?;
    let create = || {
        cmd!(sh, "micromamba create --yes --quiet --root-prefix {root} --prefix {environment} --override-channels --channel conda-forge etcd kubernetes-helm")
            .quiet()
    };
    let packages = ["kubernetes-server", "kubernetes-client"].map(|name| format!("{name}=={version}"));
    if create().args(&packages).arg("--dry-run").ignore_stdout().ignore_stderr().run().is_ok() {
        eprintln!("getting Kubernetes {version}, etcd and Helm from conda-forge");
        return Ok(create().args(&packages).run()?);
    }
    eprintln!("getting etcd and Helm from conda-forge, which does not have Kubernetes {version}");
    Ok(create().run()?)
}

/// Builds the programs in a Go module of their own, and returns their folder. After an interruption, Go resumes where it stopped.
fn build(sh: &Shell, module: &Path, version: &Version) -> anyhow::Result<PathBuf> {
    eprintln!("building Kubernetes {version} from its Go modules; this takes long, but only once");
    sh.remove_path(module)?;
    let _module = sh.push_dir(sh.create_dir(module)?);
    let _settings = [("GOWORK", "off"), ("CGO_ENABLED", "0")].map(|(name, value)| sh.push_env(name, value));
    let release = format!("{KUBERNETES}@v{version}");
    let reply = cmd!(sh, "go mod download -json {release}").quiet().ignore_status().read()?;
    let reply: serde_json::Value = serde_json::from_str(&reply).with_context(|| format!("download {release}"))?;
    let source = reply["Dir"].as_str().map(Path::new).with_context(|| {
        let reason = reply["Error"].as_str().unwrap_or_default();
        format!("cannot download {reason}\n`go list -m -versions {KUBERNETES}` lists the versions")
    })?;
    sh.write_file("go.mod", module_file(&sh.read_file(source.join("go.mod"))?, version))?;
    sh.write_file("go.sum", sh.read_file(source.join("go.sum"))?)?;

    let packages = &OWN.map(|name| format!("{KUBERNETES}/cmd/{name}"));
    let stale = "{{if .Stale}}{{.ImportPath}}{{end}}";
    let count =
        cmd!(sh, "go list -mod=mod {QUICKLY...} -deps -f {stale} {packages...}").quiet().read()?.lines().count();
    let (built, flags) = (module.join("bin/"), linker_flags(version));
    compile(cmd!(sh, "go build -mod=mod -v {QUICKLY...} -ldflags={flags} -o {built} {packages...}").into(), count)?;
    Ok(built)
}

/// The go.mod of Kubernetes, for a module that uses it. Kubernetes finds its libraries in folders that are not in its download,
/// so these are replaced by their releases, whose versions start with 0.
fn module_file(original: &str, version: &Version) -> String {
    let lines = original.lines().map(|line| match line.split_once(" => ./staging/src/") {
        Some((start, library)) => format!("{start} => {library} v0.{}.{}\n", version.minor, version.patch),
        None if line.starts_with("module ") => "module controlplane\n".to_owned(),
        None => format!("{line}\n"),
    });
    lines.chain([format!("require {KUBERNETES} v{version}\n")]).collect()
}

/// The programs must know their version: Helm asks for it, and the API server turns features on by it.
fn linker_flags(version: &Version) -> String {
    let stamps = ["k8s.io/component-base/version", "k8s.io/client-go/pkg/version"].map(|package| {
        format!("-X {package}.gitVersion=v{version} -X {package}.gitMajor=1 -X {package}.gitMinor={}", version.minor)
    });
    format!("-s -w {}", stamps.join(" "))
}

/// Runs `go build -v`, which names each package that it compiles, and reports progress.
fn compile(mut command: Command, count: usize) -> anyhow::Result<()> {
    let mut go = command.stderr(Stdio::piped()).spawn().context("start go")?;
    let (began, mut done) = (Instant::now(), 0);
    for line in BufReader::new(go.stderr.take().context("read from go")?).lines() {
        let line = line?;
        if line.contains(' ') {
            eprintln!("{line}");
            continue;
        }
        done += 1;
        if done % PROGRESS_EVERY == 0 {
            eprintln!("{done} of {count} packages after {} min", began.elapsed().as_secs() / 60);
        }
    }
    ensure!(go.wait()?.success(), "cannot build Kubernetes; the reason is above");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libraries_come_from_their_releases() {
        let original = "module k8s.io/kubernetes\ngo 1.26.0\nreplace (\n\tk8s.io/api => ./staging/src/k8s.io/api\n)\n";
        assert_eq!(
            module_file(original, &"v1.38.0-rc.0".parse().unwrap()),
            "module controlplane\ngo 1.26.0\nreplace (\n\tk8s.io/api => k8s.io/api v0.38.0-rc.0\n)\n\
             require k8s.io/kubernetes v1.38.0-rc.0\n"
        );
    }

    #[test]
    fn a_version_has_three_numbers() {
        assert_eq!("1.35.12".parse::<Version>().unwrap().to_string(), "1.35.12");
        for wrong in ["1.35", "1.35.", "1.x.0", "2.0.0", "latest", "1.35.0/../x"] {
            assert!(wrong.parse::<Version>().is_err(), "{wrong}");
        }
    }
}
