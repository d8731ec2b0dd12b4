//! Checks what operators need: the Helm charts, the alerts, the dashboard and the runbook.

use std::path::Path;

use xshell::{Shell, cmd};

use crate::{go, setup, skip};

/// Needs the `willow` binary, which the other tests have built.
pub(crate) fn test(sh: &Shell) -> anyhow::Result<()> {
    let promtool = setup::prometheus(sh, "promtool")?;
    cmd!(sh, "{promtool} check rules deploy/prometheus/willow.rules.yaml").run()?;
    cmd!(sh, "{promtool} test rules deploy/prometheus/willow.rules.test.yaml").run()?;
    if cmd!(sh, "go version").quiet().ignore_stderr().read().is_err() {
        skip::note("Go is missing, so the Helm charts are not tested; get it from https://go.dev/dl");
        return Ok(());
    }
    if cmd!(sh, "systemd-analyze --version").quiet().ignore_stderr().read().is_err() {
        skip::leave_out("the check of the systemd unit, because systemd-analyze is missing");
    }
    go::test_module(sh, Path::new("deploy/check"), &[])
}
