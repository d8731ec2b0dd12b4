//! For pages that install Willow with pip or npm: packages that are built here, and an empty project outside the checkout.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use xshell::{Shell, TempDir, cmd};

use super::steps::{Step, installs_packages, steps};
use crate::{clients, packages, skip};

/// Makes the reader's folder an empty project, in which only the packages can supply `willow` and the clients.
///
/// The installers get the real home folder, for its settings and caches. To install pip in each environment would take
/// seconds. `npx` must not download a command that the page has failed to install.
pub(super) const EMPTY_PROJECT: &str = r#"
unset WILLOW_BIN PYTHONPATH PYTHONDONTWRITEBYTECODE NODE_PATH
"$TEST_TOOLS/python" -m venv --without-pip .venv
. .venv/bin/activate
pip() { HOME=$TEST_HOME PIP_COMPILE=0 "$TEST_TOOLS/pip" --python "$VIRTUAL_ENV/bin/python" "$@"; }
echo '{ "type": "module" }' >package.json
export npm_config_prefer_offline=true npm_config_yes=false npm_config_audit=false npm_config_fund=false npm_config_update_notifier=false
npm() { HOME=$TEST_HOME command npm "$@"; }
"#;

/// The packages of the clients and of the server, in a temporary folder.
pub(super) struct Packages {
    folder: TempDir,
    tools: PathBuf,
}

impl Packages {
    /// `None` if no page needs them, or if they cannot be built here.
    pub(super) fn build(sh: &Shell, willow: &Path, pages: &[(PathBuf, String)]) -> anyhow::Result<Option<Self>> {
        if !pages.iter().any(|(_, text)| installs_packages(text)) {
            return Ok(None);
        }
        let tools = sh.current_dir().join(clients::VENV).join("bin");
        if !(cfg!(target_os = "linux") && tools.exists() && sh.path_exists("clients/typescript/dist/src")) {
            skip::note("pages that install packages are not tested; they need Linux, and `./run test clients` first");
            return Ok(None);
        }
        lint(sh, &tools, pages)?;
        let folder = sh.create_temp_dir()?;
        packages::for_tests(sh, folder.path(), willow)?;
        Ok(Some(Self { folder, tools }))
    }

    /// The environment variables for the page and for [`EMPTY_PROJECT`].
    pub(super) fn settings(&self) -> anyhow::Result<Vec<(&'static str, String)>> {
        Ok(vec![
            ("PACKAGES", self.folder.path().display().to_string()),
            ("TEST_TOOLS", self.tools.display().to_string()),
            ("TEST_HOME", std::env::home_dir().context("no home folder; set HOME")?.display().to_string()),
        ])
    }
}

/// Checks the Python files that the pages tell readers to save.
fn lint(sh: &Shell, tools: &Path, pages: &[(PathBuf, String)]) -> anyhow::Result<()> {
    let (settings, folder) = (sh.current_dir().join("clients/python/pyproject.toml"), sh.create_temp_dir()?);
    let _folder = sh.push_dir(folder.path());
    for (page, text) in pages {
        for step in steps(text) {
            if let Step::Save { file, text, append: false } = step {
                sh.write_file(Path::new(page.file_stem().unwrap_or_default()).join(file), text)?;
            }
        }
    }
    // The order of imports depends on the reader's project, and code that is appended later may use them.
    Ok(cmd!(sh, "{tools}/ruff check --quiet --config {settings} --ignore I,F401 .").run()?)
}
