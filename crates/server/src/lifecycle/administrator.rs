//! The first administrator of a cluster, and the one who comes to the rescue.
//!
//! ```text
//!  new cluster that others can reach ─► admin-token in the data directory ─► the identity `admin`
//!  `admin_token_file`, if it is set      ─► the identity `admin`
//!  `willow access recover`           ─► recover-token in the data directory ─► the identity `recovered`, recovered-token
//! ```
//! A user who can write into the data directory owns the server anyway.

use std::{
    fs::{self, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use willow_core::access::{self, Command, CreateIdentity, Grant, NewToken, TokenHash, UpdateIdentity};

use crate::{Config, app::App, audit};

/// The token of the first administrator.
const FIRST: &str = "admin-token";
/// The token of an administrator who comes to the rescue, before and after the server has seen it.
const RECOVERY: &str = "recover-token";
const RECOVERED: &str = "recovered-token";
/// How often the server looks for a file that it has to handle.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// How long [`recover`] waits for the server.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(20);

/// An attacker who guesses this token may do everything.
const LEAST_CHARACTERS: usize = 32;

fn is_long_enough(token: &str) -> bool {
    token.trim().len() >= LEAST_CHARACTERS
}

/// Checks the token that the operator has chosen for the first administrator.
pub(super) fn check(config: &Config) -> io::Result<()> {
    let Some(file) = &config.admin_token_file else { return Ok(()) };
    let refuse = |reason: &str| Err(io::Error::other(format!("{}: {reason}", file.display())));
    match willow_input::text::read(file) {
        Ok(token) if !is_long_enough(&token) => {
            refuse("a token needs at least 32 characters; `openssl rand -hex 32` makes one")
        }
        Ok(token) if !token.trim().bytes().all(|byte| byte.is_ascii_graphic()) => {
            refuse("a token has only letters, digits and punctuation, and no spaces; `openssl rand -hex 32` makes one")
        }
        Ok(_) => Ok(()),
        Err(error) => refuse(&error.to_string()),
    }
}

/// Prepares a new cluster that others can reach. Until it has an administrator, it refuses all clients.
pub(super) fn prepare(config: &Config) -> io::Result<()> {
    if config.admin_token_file.is_none() { write_token(&config.data_dir.join(FIRST)) } else { Ok(()) }
}

/// Another node has created the cluster, or a backup contains an administrator.
pub(super) fn is_not_needed(config: &Config) -> io::Result<()> {
    match fs::remove_file(config.data_dir.join(FIRST)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Whether the cluster still has to get its first administrator.
pub(super) fn is_missing(config: &Config) -> bool {
    first(config).exists()
}

/// The file with the token of the first administrator.
fn first(config: &Config) -> PathBuf {
    config.admin_token_file.clone().unwrap_or_else(|| config.data_dir.join(FIRST))
}

/// Writes a new token to a file that only its owner can read.
fn write_token(path: &Path) -> io::Result<()> {
    // The disk was full, or the machine has lost its power, before the token was in the file.
    if fs::read_to_string(path).is_ok_and(|token| !is_long_enough(&token)) {
        fs::remove_file(path)?;
    }
    let mut options = OpenOptions::new();
    std::os::unix::fs::OpenOptionsExt::mode(options.write(true).create_new(true), 0o600);
    match options.open(path) {
        Ok(mut file) => {
            file.write_all(crate::access::new_token(rand::random()).as_bytes())?;
            file.sync_all()?;
            give_to_owner_of_folder(path);
            Ok(())
        }
        // The server was stopped before it had used the token.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(error),
    }
}

/// If another user than the server's runs this, such as root, the server must be able to read the file.
pub(super) fn give_to_owner_of_folder(path: &Path) {
    // For other users, the file belongs to the right user already, and a seccomp filter may end the process for trying.
    if rustix::process::geteuid().is_root()
        && let Some(folder) = path.parent().and_then(|folder| folder.metadata().ok())
    {
        let _given = std::os::unix::fs::chown(path, Some(folder.uid()), Some(folder.gid()));
    }
}

/// Creates the administrators whose tokens are in the data directory. Never completes.
pub(super) async fn appoint(app: Arc<App>) {
    loop {
        let config = app.config();
        let folder = &config.data_dir;
        if !app.backend.directory().is_on {
            create(&app, &first(&config), Administrator::First).await;
        }
        let recovery = folder.join(RECOVERY);
        if create(&app, &recovery, Administrator::Recovered).await
            && let Err(error) = fs::rename(&recovery, folder.join(RECOVERED))
        {
            tracing::error!(%error, file = %recovery.display(), "remove this file, or the server uses it again");
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Which administrator a token in a file is for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Administrator {
    /// Only for a cluster that has no identities. A new node may not know yet that its cluster has some.
    First,
    Recovered,
}

impl Administrator {
    fn name(self) -> &'static str {
        match self {
            Self::First => "admin",
            Self::Recovered => "recovered",
        }
    }
}

/// Creates an administrator with the token in this file, if there is one. Returns whether this was done.
async fn create(app: &App, file: &Path, administrator: Administrator) -> bool {
    let (name, is_first) = (administrator.name(), administrator == Administrator::First);
    let Ok(token) = willow_input::text::read(file) else { return false };
    // The process that writes the file may not be done yet. Any client could guess an empty token.
    if !is_long_enough(&token) {
        return false;
    }
    let token = NewToken { hash: TokenHash::of(token.trim()), ends_in_ms: None };
    let (grants, proofs, quotas, by) = (vec![Grant::everything()], Vec::new(), access::Quotas::default(), "".into());
    let create = CreateIdentity { name: name.into(), grants, proofs, token: Some(token), quotas, by, is_first };
    let mut created = app.backend.change_access(Command::Create(create), None, None).await;
    if created.is_err() && !is_first && app.backend.directory().identities().any(|identity| *identity.name == *name) {
        // An administrator may have given this name to another identity. From now on, only this token authenticates it.
        let add = Command::AddToken { name: name.into(), token, others_end_in_ms: 0, by: "".into() };
        created = app.backend.change_access(add, None, None).await;
        if created.is_ok() {
            let (grants, other_proofs) = (Some(vec![Grant::everything()]), Some(Vec::new()));
            let (name, by) = (name.into(), "".into());
            let update =
                UpdateIdentity { name, grants, other_proofs, revoke_tokens: false, quotas: None, by, keeps: None };
            created = app.backend.change_access(Command::Update(update), None, None).await;
        }
    }
    match created {
        Ok(_) => {
            tracing::warn!(identity = name, file = %file.display(), "an administrator was created, whose token is in this file");
            if let Some(log) = &app.audit {
                let (by, path) = (String::new(), format!("/v1/access/identities/{name}"));
                let detail = Some("created from a file of the server".to_owned());
                log.add(audit::Entry {
                    time: audit::now(),
                    by,
                    method: "POST",
                    path,
                    space: None,
                    status: 201,
                    detail,
                });
            }
            true
        }
        Err(error) => {
            tracing::debug!(%error, "could not create the administrator yet");
            false
        }
    }
}

/// Creates an administrator for an operator who has lost the last one. This works only on the machine of a node.
/// Returns the file with the token.
///
/// # Errors
/// If the data directory is not writable, or no server uses it.
pub fn recover(data_dir: &Path) -> io::Result<PathBuf> {
    let (asked, done) = (data_dir.join(RECOVERY), data_dir.join(RECOVERED));
    match fs::remove_file(&done) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    write_token(&asked)?;
    let began = Instant::now();
    while !done.exists() {
        if began.elapsed() > RECOVERY_TIMEOUT {
            fs::remove_file(&asked)?;
            let reason = "no server with this data directory has answered; start it, and check that a majority of the nodes runs";
            return Err(io::Error::new(io::ErrorKind::TimedOut, reason));
        }
        std::thread::sleep(LOOK_EVERY / 10);
    }
    Ok(done)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_that_was_not_written_is_replaced_and_a_whole_one_stays() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(FIRST);
        fs::write(&path, "").unwrap();
        write_token(&path).unwrap();
        let token = fs::read_to_string(&path).unwrap();
        assert!(is_long_enough(&token), "{token:?}");
        write_token(&path).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), token);
    }
}
