//! Runs schemathesis against the API, based on the API's own OpenAPI document.

use anyhow::{Context, ensure};
use willow_harness::Server;
use xshell::{Shell, cmd};

use crate::{demo::target, setup};

pub(crate) fn run(sh: &Shell, examples: u32) -> anyhow::Result<()> {
    let schemathesis = setup::schemathesis(sh)?;
    cmd!(sh, "cargo build --package willow").run()?;
    let target = target(sh);
    let mut server = Server::willow_on_localhost(format!("{target}/debug/willow"))?;
    let examples = examples.to_string();
    let document = format!("{}/v1/openapi.json", server.url());
    // One check is excluded: a request that the schema allows may still be rejected because of the current data (404, 412, 422).
    // So are event streams, because they do not end. The seed is fixed, or CI would sometimes fail for reasons that have nothing
    // to do with the change.
    cmd!(sh, "{schemathesis} run {document} --phases examples,coverage,fuzzing,stateful --max-examples {examples} --seed 1 --request-timeout 20 --suppress-health-check all --exclude-checks positive_data_acceptance --exclude-path-regex /events$")
        .run()
        .context("schemathesis found faults; its output above has a curl command for each")?;
    ensure!(server.is_running()?, "the server ended during the run");
    Ok(())
}
