//! Installs what the tasks need besides the Rust toolchain, from Debian's packages, conda-forge and PyPI.

use std::path::{Path, PathBuf};

use anyhow::Context;
use xshell::{Shell, cmd};

/// The servers for `cargo xtask bench peers`, and what is needed to build their clients.
const PEERS: &[&str] = &["redis-server", "etcd-server", "beanstalkd", "protobuf-compiler", "libprotobuf-dev"];

/// The folder of the Python tools for tests.
pub(crate) const VENV: &str = "target/venv";

/// The folder for `prometheus` and `promtool`, if they are not installed.
const PROMETHEUS: &str = "target/prometheus";

pub(crate) fn run(sh: &Shell, peers: bool) -> anyhow::Result<()> {
    nextest(sh)?;
    if peers {
        self::peers(sh)?;
    }
    Ok(())
}

/// The test runner.
pub(crate) fn nextest(sh: &Shell) -> anyhow::Result<()> {
    if cmd!(sh, "cargo nextest --version").quiet().ignore_stderr().read().is_ok() {
        return Ok(());
    }
    eprintln!("installing cargo-nextest");
    // To compile it takes minutes.
    if nextest_from_conda_forge(sh).is_ok() {
        return Ok(());
    }
    // It waits for tests most of the time, so it does not have to be optimized, which would take minutes. The
    // self-update feature would add a TLS library.
    let features = ["--no-default-features", "--features", "default-no-update"];
    let install = cmd!(sh, "cargo install --debug --locked cargo-nextest {features...}");
    Ok(install.env("CARGO_PROFILE_DEV_DEBUG", "0").run()?)
}

/// Puts it where `cargo install` would. Fails without micromamba, or if the program does not run on this system.
fn nextest_from_conda_forge(sh: &Shell) -> anyhow::Result<()> {
    let folder = sh.create_temp_dir()?;
    let (environment, home) = (folder.path().join("environment"), sh.var("CARGO_HOME")?);
    let create =
        cmd!(sh, "micromamba create --quiet --yes -p {environment} --override-channels -c conda-forge cargo-nextest");
    create.quiet().run()?;
    // Outside its environment, it needs the libraries of the system.
    let program = folder.path().join("cargo-nextest");
    sh.copy_file(environment.join("bin/cargo-nextest"), &program)?;
    cmd!(sh, "{program} --version").quiet().ignore_stdout().run()?;
    sh.copy_file(program, sh.create_dir(Path::new(&home).join("bin"))?)?;
    Ok(cmd!(sh, "cargo nextest --version").quiet().ignore_stdout().run()?)
}

/// Installs the servers that benchmarks compare Willow with, unless they are installed already.
pub(crate) fn peers(sh: &Shell) -> anyhow::Result<()> {
    apt(sh, PEERS)
}

/// Installs PostgreSQL for `cargo xtask bench query` and the tests of `willow relay`, unless it is installed already.
pub(crate) fn postgres(sh: &Shell) -> anyhow::Result<()> {
    if sh.path_exists("/usr/lib/postgresql") {
        return Ok(());
    }
    apt(sh, &["postgresql"])
}

/// Installs Redis, unless it is installed already.
pub(crate) fn redis(sh: &Shell) -> anyhow::Result<()> {
    if cmd!(sh, "redis-server --version").quiet().ignore_stderr().read().is_ok() {
        return Ok(());
    }
    apt(sh, &["redis-server"])
}

/// Installs the locked dependencies of an npm project, unless they were installed after its last change.
pub(crate) fn node_modules(sh: &Shell, project: &str) -> anyhow::Result<()> {
    let _project = sh.push_dir(project);
    let modified = |file: &str| sh.current_dir().join(file).metadata().and_then(|file| file.modified()).ok();
    if modified("node_modules/.package-lock.json") < modified("package-lock.json").max(modified("package.json")) {
        cmd!(sh, "npm ci --no-audit --no-fund --ignore-scripts").run()?;
    }
    Ok(())
}

/// Installs what makes and starts an empty Debian.
pub(crate) fn debian(sh: &Shell) -> anyhow::Result<()> {
    apt(sh, &["mmdebstrap", "systemd-container", "debian-archive-keyring"])
}

/// Installs QEMU, and the C library of a processor with this name in Debian.
pub(crate) fn emulator(sh: &Shell, processor: &str) -> anyhow::Result<()> {
    apt(sh, &["qemu-user", &format!("libc6-{processor}-cross"), &format!("libgcc-s1-{processor}-cross")])
}

/// Installs callgrind.
pub(crate) fn valgrind(sh: &Shell) -> anyhow::Result<()> {
    apt(sh, &["valgrind"])
}

/// Installs a browser for the tests of the console, unless there is one, and returns the path of its program.
pub(crate) fn chromium(sh: &Shell) -> anyhow::Result<String> {
    // The headless shell builds no window for each page, which saves a third of the time. Not every distribution has it.
    const PACKAGES: [&str; 2] = ["chromium-headless-shell", "chromium"];
    let installed = || PACKAGES.iter().map(|name| format!("/usr/bin/{name}")).find(|program| sh.path_exists(program));
    if installed().is_none() {
        apt(sh, &PACKAGES[..1]).or_else(|_| apt(sh, &PACKAGES[1..]))?;
    }
    installed().context("apt has installed no Chromium in /usr/bin")
}

/// Installs schemathesis in its own virtual environment, and returns the path of its program.
pub(crate) fn schemathesis(sh: &Shell) -> anyhow::Result<String> {
    let program = format!("{VENV}/bin/schemathesis");
    if !sh.path_exists(&program) {
        eprintln!("installing schemathesis into {VENV}");
        venv(sh, VENV)?;
        cmd!(sh, "{VENV}/bin/pip install --quiet schemathesis==4.*").run().context("pip install schemathesis")?;
    }
    Ok(program)
}

/// The path of `prometheus` or `promtool`. We take them out of Debian's package, because an installation would start the server.
pub(crate) fn prometheus(sh: &Shell, name: &str) -> anyhow::Result<PathBuf> {
    if cmd!(sh, "{name} --version").quiet().ignore_stderr().read().is_ok() {
        return Ok(name.into());
    }
    let program = sh.current_dir().join(PROMETHEUS).join("usr/bin").join(name);
    if !sh.path_exists(&program) {
        eprintln!("getting {name} from Debian's package of Prometheus");
        sh.create_dir(PROMETHEUS)?;
        let _folder = sh.push_dir(PROMETHEUS);
        if cmd!(sh, "apt-get download prometheus").quiet().ignore_stderr().run().is_err() {
            // A fresh machine does not know its packages yet.
            apt_update(sh)?;
            cmd!(sh, "apt-get download prometheus").quiet().run().context("download Prometheus")?;
        }
        let files = sh.read_dir(".")?;
        let package = files.iter().find(|file| file.extension().is_some_and(|end| end == "deb"));
        let package = package.context("apt-get has downloaded no package")?;
        cmd!(sh, "dpkg-deb --extract {package} .").run()?;
        sh.remove_path(package)?;
    }
    Ok(program)
}

/// Downloads packages into a folder, with all that they need and the machine does not have. Installs nothing.
pub(crate) fn download(sh: &Shell, folder: &Path, packages: &[&str]) -> anyhow::Result<()> {
    let folder = format!("Dir::Cache::archives={}", folder.display());
    // Nothing is installed, so others may install something at the same time.
    let options = ["--yes", "--download-only", "--no-install-recommends", "-o", &folder, "-o", "Debug::NoLocking=1"];
    let download = || cmd!(sh, "apt-get install {options...} {packages...}").quiet().ignore_stdout();
    if download().ignore_stderr().run().is_err() {
        // A fresh machine does not know its packages yet.
        apt_update(sh)?;
        download().run().context("download packages")?;
    }
    Ok(())
}

/// Makes a virtual environment for Python, unless it exists.
pub(crate) fn venv(sh: &Shell, folder: &str) -> anyhow::Result<()> {
    if sh.path_exists(format!("{folder}/bin/pip")) {
        return Ok(());
    }
    if cmd!(sh, "python3 -m venv {folder}").run().is_err() {
        apt(sh, &["python3-venv"])?;
        cmd!(sh, "python3 -m venv {folder}").run()?;
    }
    Ok(())
}

fn apt(sh: &Shell, packages: &[&str]) -> anyhow::Result<()> {
    eprintln!("installing from Debian: {}", packages.join(" "));
    let sudo = apt_update(sh)?;
    let _env = sh.push_env("DEBIAN_FRONTEND", "noninteractive");
    // Another lane may be installing.
    let options = ["-y", "--no-install-recommends", "-o", "DPkg::Lock::Timeout=600"];
    cmd!(sh, "env {sudo...} apt-get install {options...} {packages...}").quiet().ignore_stdout().run()?;
    Ok(())
}

/// Makes the machine know its packages, and returns what must stand before commands that need root.
fn apt_update(sh: &Shell) -> anyhow::Result<&'static [&'static str]> {
    let sudo: &[&str] = if cmd!(sh, "id -u").quiet().read()? == "0" { &[] } else { &["sudo"] };
    cmd!(sh, "env {sudo...} apt-get update").quiet().ignore_stdout().run()?;
    Ok(sudo)
}
