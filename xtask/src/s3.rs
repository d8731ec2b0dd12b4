//! Tests the storage of backups against a real S3-compatible server: SeaweedFS from conda-forge.

use anyhow::ensure;
use xshell::{Shell, cmd};

use crate::setup;

pub(crate) fn test(sh: &Shell) -> anyhow::Result<()> {
    let (root, environment) = (crate::root().join("target/s3/micromamba"), crate::root().join("target/s3/environment"));
    let weed = environment.join("bin/weed");
    if !weed.exists() {
        ensure!(
            cmd!(sh, "micromamba --version").quiet().ignore_stderr().read().is_ok(),
            "micromamba is missing, which gets SeaweedFS; install it as \
             https://mamba.readthedocs.io/en/latest/installation/micromamba-installation.html says"
        );
        cmd!(sh, "micromamba create --yes --quiet --root-prefix {root} --prefix {environment} --override-channels --channel conda-forge seaweedfs")
            .run()?;
    }
    setup::nextest(sh)?;
    let filter = "package(willow-archive) & test(seaweedfs)";
    Ok(cmd!(sh, "cargo nextest run --workspace --run-ignored only --filterset {filter}").env("WEED", weed).run()?)
}
