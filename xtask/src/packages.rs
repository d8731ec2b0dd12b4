//! Makes the packages for pip and npm, as registries get them: the clients, and the `willow` program.

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use xshell::{Shell, cmd};

use crate::{clients, demo, setup, version::Build};

const TOOLS: &str = "target/venv-packages";
/// Has the packages of one platform and one version only, so that `*.whl` and `*.tgz` can be installed.
const FOLDER: &str = "target/packages";
const NODE_PLATFORM: &str = "`${process.platform}-${process.arch}`";
/// What `pack.py` needs.
pub(crate) const REQUIREMENTS: &str = "packaging/server/requirements.txt";

/// Makes the packages for this machine. Builds the program, unless one is given.
pub(crate) fn run(sh: &Shell, willow: Option<&Path>) -> anyhow::Result<()> {
    let version = Build::of_checkout(sh)?;
    let _version = sh.push_env("WILLOW_BUILD_VERSION", version.semver());
    let programs = [demo::release_willow(sh, willow)?];
    let (folder, new) = (sh.current_dir().join(FOLDER), sh.current_dir().join(format!("{FOLDER}.new")));
    sh.remove_path(&new)?;
    build(sh, &sh.create_dir(&new)?, &programs, &version, &[])?;
    // After a failure, the earlier packages stay.
    sh.remove_path(&folder)?;
    std::fs::rename(new, &folder)?;
    eprintln!("to install them as docs/start/packages.md says: export PACKAGES={}", folder.display());
    Ok(())
}

/// Adds all packages to the files in `dist`. `programs` has one for each platform, and `options` are those of `pack.py`.
pub(crate) fn build(
    sh: &Shell,
    dist: &Path,
    programs: &[PathBuf],
    version: &Build,
    options: &[&str],
) -> anyhow::Result<()> {
    setup::venv(sh, TOOLS)?;
    cmd!(sh, "{TOOLS}/bin/pip install --quiet build --requirement {REQUIREMENTS}").run().context("pip install")?;
    server(sh, TOOLS, dist, programs, version, options)?;
    check(sh, dist, version)?;
    cmd!(sh, "{TOOLS}/bin/python -m build --outdir {dist} clients/python").run()?;
    let _client = sh.push_dir("clients/typescript");
    // Files that the client no longer has would be packed, too.
    sh.remove_path("dist")?;
    cmd!(sh, "npm ci --no-audit --no-fund --ignore-scripts").run()?;
    cmd!(sh, "npm run build").run()?;
    // A copy gets the version, so that the checkout stays as it is.
    let (folder, version) = (sh.create_temp_dir()?, version.semver());
    let folder = folder.path();
    let packed = folder.join(cmd!(sh, "npm pack --silent --ignore-scripts --pack-destination {folder}").read()?);
    cmd!(sh, "tar --extract --file {packed} --directory {folder}").run()?;
    let _copy = sh.push_dir(folder.join("package"));
    cmd!(sh, "npm pkg set version={version}").run()?;
    Ok(cmd!(sh, "npm pack --silent --ignore-scripts --pack-destination {dist}").run()?)
}

/// Packs what the lane `clients` has built, with its tools. Compiles nothing.
pub(crate) fn for_tests(sh: &Shell, dist: &Path, willow: &Path) -> anyhow::Result<()> {
    server(sh, clients::VENV, dist, &[willow.to_owned()], &Build::of_checkout(sh)?, &["--no-compression"])?;
    let tools = sh.current_dir().join(clients::VENV).join("bin");
    cmd!(sh, "npm pack --silent --ignore-scripts --pack-destination {dist} ./clients/typescript").run()?;
    let _client = sh.push_dir("clients/python");
    Ok(cmd!(sh, "{tools}/hatchling build --target wheel --directory {dist}").run()?)
}

fn server(
    sh: &Shell,
    venv: &str,
    dist: &Path,
    programs: &[PathBuf],
    version: &Build,
    options: &[&str],
) -> anyhow::Result<()> {
    let version = version.python();
    let pack = cmd!(sh, "{venv}/bin/python packaging/server/pack.py --version {version} --folder {dist}");
    Ok(pack.args(options).args(programs).run()?)
}

/// Installs the server's packages for this machine, without a registry, and runs the main job with each.
fn check(sh: &Shell, dist: &Path, version: &Build) -> anyhow::Result<()> {
    let (pip, folder) = (sh.current_dir().join(TOOLS).join("bin/pip"), sh.create_temp_dir()?);
    let outside = sh.push_dir(folder.path());
    cmd!(sh, "{pip} install --quiet --no-index --pre --find-links {dist} --target python willow-server").run()?;
    let (version, platform) = (version.semver(), cmd!(sh, "node --print {NODE_PLATFORM}").read()?);
    let files = [format!("willow-server-{version}.tgz"), format!("willow-server-{platform}-{version}.tgz")];
    sh.write_file("package.json", "{}")?;
    cmd!(sh, "npm install --offline --no-audit --no-fund").args(files.map(|file| dist.join(file))).run()?;
    drop(outside);
    for program in ["python/bin/willow", "node_modules/.bin/willow"].map(|program| folder.path().join(program)) {
        let printed = cmd!(sh, "{program} --version").read()?;
        // A program from `cargo build` has only the version of the sources.
        let fits = [&version, env!("CARGO_PKG_VERSION")].iter().any(|version| printed.ends_with(version));
        ensure!(fits, "the packages have version {version}, but contain {printed}; rebuild it");
        demo::main_job(sh, &program)?;
    }
    Ok(())
}
