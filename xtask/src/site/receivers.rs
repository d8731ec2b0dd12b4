//! For pages with receivers of pushed items: PHP from Debian's packages, and a serverless runtime from npm. The lane `push` reads
//! these pages, and `docs` does not.

use std::path::Path;

use anyhow::Context as _;
use xshell::{Shell, cmd};

use crate::{proxies::programs::Programs, skip};

const MARK: &str = "<!-- test in the lane push -->";
const FOLDER: &str = "target/receivers";
/// What the pages tell readers to install.
const PACKAGES: [&str; 3] = ["workerd@1", "esbuild@0", "standardwebhooks@1"];

pub(super) fn are_on(page: &str) -> bool {
    page.lines().any(|line| line == MARK)
}

/// Installs the programs, and returns the page with hidden commands that give them to the reader. `None` if they cannot be had.
pub(super) fn prepare(sh: &Shell, page: &str) -> anyhow::Result<Option<String>> {
    if ["npm", "apt-get"].iter().any(|tool| cmd!(sh, "{tool} --version").quiet().ignore_stderr().read().is_err()) {
        skip::note("npm or apt is missing, so the receivers of pushed items are not tested");
        return Ok(None);
    }
    let debian = Programs::unpack(sh, FOLDER, &["php-cli"])?;
    // An installation would make the link `php`.
    let is_php = |file: &Path| file.file_name().is_some_and(|name| name.to_string_lossy().starts_with("php8"));
    let unpacked = sh.read_dir(debian.file("usr/bin"))?.into_iter().find(|file| is_php(file));
    let php = debian.starter(&unpacked.context("Debian's packages contain no PHP 8")?)?;
    let folder = sh.current_dir().join(FOLDER);
    cmd!(sh, "npm install --prefix {folder} --no-audit --no-fund --ignore-scripts {PACKAGES...}").run()?;
    let (php, folder) = (php.display(), folder.display());
    let commands = format!(
        "<!-- test:\nphp() {{ '{php}' --no-php-ini \"$@\"; }}\nln -s '{folder}/node_modules' .\n\
         export npm_config_yes=false npm_config_update_notifier=false\n-->"
    );
    Ok(Some(page.replace(MARK, &commands)))
}
