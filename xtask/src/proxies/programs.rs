//! The programs of proxies and receivers, out of Debian's packages. Nothing is installed, so no service starts.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use anyhow::Context;
use xshell::{Shell, cmd};

use crate::setup;

/// Where the packages are.
const FOLDER: &str = "target/proxies";
const PACKAGES: [&str; 5] = ["haproxy", "nginx", "apache2-bin", "caddy", "curl"];

/// Programs that end when this task ends, however it ends.
#[derive(Debug)]
pub(crate) struct Programs {
    folder: PathBuf,
}

impl Programs {
    /// The proxies.
    pub(super) fn get(sh: &Shell) -> anyhow::Result<Self> {
        Self::unpack(sh, FOLDER, &PACKAGES)
    }

    /// Gets the packages that are missing, with those that they need.
    pub(crate) fn unpack(sh: &Shell, folder: &str, packages: &[&str]) -> anyhow::Result<Self> {
        let folder = sh.current_dir().join(folder);
        let archives = folder.join("archives");
        sh.create_dir(archives.join("partial"))?;
        let is_complete = folder.join("complete");
        if !is_complete.exists() {
            eprintln!("getting from Debian: {}", packages.join(" "));
            setup::download(sh, &archives, packages)?;
            for package in
                sh.read_dir(&archives)?.iter().filter(|file| file.extension().is_some_and(|end| end == "deb"))
            {
                cmd!(sh, "dpkg-deb --extract {package} {folder}").quiet().run()?;
                sh.remove_path(package)?;
            }
            sh.write_file(is_complete, "")?;
        }
        Ok(Self { folder })
    }

    /// The path of a file in the packages. Some may be installed already.
    pub(crate) fn file(&self, path: &str) -> PathBuf {
        let extracted = self.folder.join(path);
        if extracted.exists() { extracted } else { Path::new("/").join(path) }
    }

    /// A program that starts the one at this path. The new one gets a SIGTERM when the thread that has started it ends.
    pub(crate) fn starter(&self, program: &Path) -> anyhow::Result<PathBuf> {
        let name = program.file_name().context("a program has a name")?;
        let starter = self.folder.join("start").join(name);
        fs::create_dir_all(self.folder.join("start"))?;
        let (libraries, program, folder) = (self.libraries()?, program.display(), self.folder.display());
        // Caddy and `willow` have files in the folder for configurations. The user's own ones must not matter.
        let variables = format!("LD_LIBRARY_PATH='{}' XDG_CONFIG_HOME='{folder}'", libraries.display());
        fs::write(&starter, format!("#!/bin/sh\n{variables} exec setpriv --pdeathsig TERM '{program}' \"$@\"\n"))?;
        fs::set_permissions(&starter, fs::Permissions::from_mode(0o755))?;
        Ok(starter)
    }

    /// The folder with the libraries of the packages, such as `usr/lib/x86_64-linux-gnu`.
    fn libraries(&self) -> anyhow::Result<PathBuf> {
        let all = self.folder.join("usr/lib");
        let of_machine = |path: &PathBuf| path.to_string_lossy().ends_with("-linux-gnu");
        let folders = fs::read_dir(&all).into_iter().flatten().filter_map(|entry| Some(entry.ok()?.path()));
        Ok(folders.into_iter().find(of_machine).unwrap_or(all))
    }
}
