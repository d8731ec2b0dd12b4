//! Takes requests to restore a space through the data directory, for `willow cluster restore --data-dir`. This needs no token.
//!
//! ```text
//!  command: restore-N/backup, request.json ─► server: accepted.json ─► answer.json ─► command: removes the folder
//!                                                     │ says in waits.json why it takes long
//!                                                     └ stops if the command renames accepted.json to stop.json
//! ```
//! The folder is in the data directory. A user who can write there owns the server anyway.

use std::{
    fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use serde::{Deserialize, Serialize};
use willow_api::restore::RestoredSpace;

use super::administrator::give_to_owner_of_folder;
use crate::{
    app::App,
    reply::Failure,
    restores::{ACCEPTED, BACKUP, Folder, Restore, download::Stored},
};

const REQUEST: &str = "request.json";
const ANSWER: &str = "answer.json";
/// What the server does or waits for, as a JSON string and spaces.
const WAITS: &str = "waits.json";
/// Its size.
const WAITS_BYTES: usize = 4096;
/// The accepted request gets this name if the server is to stop.
const STOP: &str = "stop.json";
/// So much of the backup is copied before the command looks whether it is to stop.
const COPY_BYTES: u64 = 16 << 20;
/// How often the server looks for a request.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// How long the command waits until the server has seen its request.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the command waits until the server has stopped.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Which space to restore.
#[derive(Debug, Serialize, Deserialize)]
struct Request {
    /// Its name in the backup.
    space: String,
    /// The name that it gets.
    name: String,
    /// Chooses a backup of the server's storage. Without it, the folder has the backup.
    #[serde(default)]
    backup: Option<String>,
    /// The id of the user who runs the command.
    #[serde(default)]
    user: Option<u32>,
}

/// Where the backup of a restore is.
#[derive(Clone, Copy, Debug)]
pub enum RestoreFrom<'a> {
    /// In this file.
    File(&'a Path),
    /// In the storage of the server. The text is an id, a time, or `latest`.
    Storage(&'a str),
}

/// Restores the space `space` of a backup into the cluster of the server that uses this data directory, with the name `name`.
/// Blocks the thread.
///
/// If this takes long, `says` hears what it does. When `is_stopped` returns true, the server stops, too, and removes what
/// is there of the space. The error says how to continue.
///
/// # Errors
/// If the data directory is not writable, no server uses it, or the space cannot be restored.
pub fn restore_space(
    data_dir: &Path,
    backup: RestoreFrom<'_>,
    (space, name): (&str, &str),
    says: impl Fn(&str),
    is_stopped: impl Fn() -> bool,
) -> io::Result<RestoredSpace> {
    if !data_dir.join("node.json").exists() {
        let message = format!("{} is not the data directory of a node; check --data-dir", data_dir.display());
        return Err(io::Error::other(message));
    }
    let folder = Folder::create(data_dir)?;
    give_to_owner_of_folder(&folder.0);
    // Later, there may be no disk space for it.
    fs::write(folder.0.join(WAITS), [b' '; WAITS_BYTES])?;
    give_to_owner_of_folder(&folder.0.join(WAITS));
    let backup = match backup {
        RestoreFrom::File(file) => copy(file, &folder.0.join(BACKUP), &is_stopped).map(|()| None)?,
        RestoreFrom::Storage(backup) => Some(backup.to_owned()),
    };
    let user = Some(rustix::process::getuid().as_raw());
    let request = Request { space: space.to_owned(), name: name.to_owned(), backup, user };
    write(&folder.0, REQUEST, &request)?;
    wait_for_answer(&folder.0, &says, &is_stopped)
}

fn wait_for_answer(folder: &Path, says: &impl Fn(&str), is_stopped: &impl Fn() -> bool) -> io::Result<RestoredSpace> {
    let timed_out = |why| Err(io::Error::new(io::ErrorKind::TimedOut, why));
    let (began, mut said, mut stopping_since) = (Instant::now(), String::new(), None::<Instant>);
    loop {
        std::thread::sleep(LOOK_EVERY / 10);
        if let Ok(answer) = fs::read(folder.join(ANSWER)) {
            let answer: Result<RestoredSpace, String> = serde_json::from_slice(&answer)?;
            return answer.map_err(io::Error::other);
        }
        if !folder.exists() {
            return Err(io::Error::other(
                "the server could not answer, or was restarted. If `willow space list` does not show the space, nothing of it \
                 is left: try again",
            ));
        }
        if is_stopped() && stopping_since.is_none() {
            // If the server has not seen the request yet, nothing has started.
            if fs::remove_file(folder.join(REQUEST)).is_ok() {
                return Err(stopped());
            }
            // This works on a full disk, too.
            let _told = fs::rename(folder.join(ACCEPTED), folder.join(STOP));
            stopping_since = Some(Instant::now());
        }
        if stopping_since.is_some_and(|since| since.elapsed() > STOP_TIMEOUT) {
            return timed_out(
                "the server did not confirm in time that it has stopped, so it may still complete the space. `willow \
                 space list` shows it then. Otherwise, try again",
            );
        }
        if began.elapsed() > ACCEPT_TIMEOUT && folder.join(REQUEST).exists() {
            return timed_out("no server with this data directory has answered; start it");
        }
        let waits = fs::read(folder.join(WAITS)).ok().and_then(|text| serde_json::from_slice::<String>(&text).ok());
        if let Some(waits) = waits.filter(|waits| *waits != said) {
            says(&waits);
            said = waits;
        }
    }
}

fn stopped() -> io::Error {
    io::Error::other("it was stopped, and nothing of the space is left. To restore it, run the same command again")
}

/// Copies the backup into the folder of the request. This can take minutes.
fn copy(backup: &Path, copy: &Path, is_stopped: &impl Fn() -> bool) -> io::Result<()> {
    let of = |path: &Path, error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
    let mut from = fs::File::open(backup).map_err(|error| of(backup, error))?;
    let mut to = fs::File::create(copy).map_err(|error| of(copy, error))?;
    give_to_owner_of_folder(copy);
    while io::copy(&mut io::Read::take(&mut from, COPY_BYTES), &mut to).map_err(|error| of(copy, error))? > 0 {
        if is_stopped() {
            return Err(stopped());
        }
    }
    Ok(())
}

/// Writes a file that is complete as soon as it has its name.
fn write(folder: &Path, name: &str, content: &impl Serialize) -> io::Result<()> {
    let partial = folder.join("partial");
    fs::write(&partial, serde_json::to_vec(content)?)?;
    give_to_owner_of_folder(&partial);
    fs::rename(partial, folder.join(name))
}

/// Serves the requests in the data directory. Never completes.
pub(super) async fn serve(app: Arc<App>) {
    let is_old = |folder: &PathBuf| folder.join(ACCEPTED).exists() || folder.join(STOP).exists();
    for folder in folders(&app).into_iter().filter(is_old) {
        drop(Folder(folder));
    }
    loop {
        for folder in folders(&app) {
            // If the file is still there after this, the next look would start again.
            if fs::rename(folder.join(REQUEST), folder.join(ACCEPTED)).is_ok() {
                let app = Arc::clone(&app);
                drop(tokio::spawn(async move { answer(&app, &folder).await }));
            }
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

fn folders(app: &App) -> Vec<PathBuf> {
    Folder::all(&app.config().data_dir)
}

async fn answer(app: &App, folder: &Path) {
    let request = fs::read(folder.join(ACCEPTED)).and_then(|request| Ok(serde_json::from_slice::<Request>(&request)?));
    let restored = match request {
        Ok(request) => tokio::select! {
            restored = run(app, folder, request) => restored.map_err(|Failure(problem)| problem.detail),
            // The node removes what is there.
            () = until_stopped(folder) => Err(stopped().to_string()),
        },
        Err(_) if folder.join(STOP).exists() => Err(stopped().to_string()),
        Err(error) => Err(error.to_string()),
    };
    // The command may no longer be running to remove the folder.
    let _removed = fs::remove_file(folder.join(BACKUP));
    if let Err(error) = write(folder, ANSWER, &restored) {
        tracing::warn!(%error, "the command cannot be notified about the space");
        // Otherwise, it would wait for ever.
        drop(Folder(folder.to_owned()));
    }
}

async fn run(app: &App, folder: &Path, request: Request) -> Result<RestoredSpace, Failure> {
    let Request { space, name, backup, user } = request;
    let stored = match &backup {
        Some(backup) => Some(Stored::find(app, backup).await?),
        None => None,
    };
    let by = user.map_or_else(|| "local user".to_owned(), |user| format!("local user {user}"));
    let says = |text: &str| {
        if let Err(error) = say(folder, text) {
            tracing::debug!(%error, "the command cannot hear it");
        }
    };
    Restore { space, name, stored, by }.run(app, folder, says).await
}

async fn until_stopped(folder: &Path) {
    while !folder.join(STOP).exists() {
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Writes over the file, and so needs no more disk space.
fn say(folder: &Path, waits: &str) -> io::Result<()> {
    let waits: String = waits.chars().take(WAITS_BYTES / 8).collect();
    let mut text = serde_json::to_vec(&waits)?;
    text.resize(WAITS_BYTES.max(text.len()), b' ');
    fs::OpenOptions::new().write(true).open(folder.join(WAITS))?.write_all(&text)
}

#[cfg(test)]
mod tests {
    use std::{
        cell::{Cell, RefCell},
        thread,
    };

    use super::*;

    /// A data directory with a backup.
    fn data_dir() -> (tempfile::TempDir, PathBuf) {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("node.json"), "").unwrap();
        let backup = folder.path().join("backup");
        fs::write(&backup, "a backup").unwrap();
        (folder, backup)
    }

    fn request(data_dir: &Path) -> Option<PathBuf> {
        let mut folders = fs::read_dir(data_dir).unwrap().map(|entry| entry.unwrap().path());
        folders.find(|path| path.join(REQUEST).exists())
    }

    #[test]
    fn a_command_that_waits_says_why_and_can_be_stopped() {
        let (dir, backup) = data_dir();
        let server = thread::spawn({
            let dir = dir.path().to_owned();
            move || {
                let folder = loop {
                    match request(&dir) {
                        Some(folder) => break folder,
                        None => thread::yield_now(),
                    }
                };
                assert_eq!(fs::read(folder.join(BACKUP)).unwrap(), b"a backup");
                fs::rename(folder.join(REQUEST), folder.join(ACCEPTED)).unwrap();
                say(&folder, "the disk is full").unwrap();
                while !folder.join(STOP).exists() {
                    thread::yield_now();
                }
                write(&folder, ANSWER, &Err::<RestoredSpace, _>(stopped().to_string())).unwrap();
            }
        });
        let said = RefCell::new(Vec::new());
        let is_stopped = || !said.borrow().is_empty();
        let says = |waits: &str| said.borrow_mut().push(waits.to_owned());
        let error = restore_space(dir.path(), RestoreFrom::File(&backup), ("a", "b"), says, is_stopped)
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("nothing of the space is left") && error.contains("run the same command again"),
            "{error}"
        );
        server.join().unwrap();
        assert_eq!(*said.borrow(), ["the disk is full"]);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2, "the copy of the backup is gone");
    }

    #[test]
    fn a_command_without_a_server_can_be_stopped() {
        let (dir, backup) = data_dir();
        for looks in [0_u32, 3] {
            let left = Cell::new(looks);
            let is_stopped = || left.replace(left.get().saturating_sub(1)) == 0;
            let error = restore_space(dir.path(), RestoreFrom::File(&backup), ("a", "b"), |_| {}, is_stopped)
                .unwrap_err()
                .to_string();
            assert!(error.contains("it was stopped"), "{error}");
            assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2, "the copy of the backup is gone");
        }
    }
}
