//! The options of `willow cluster restore`. [`crate::commands::restore`] runs it.

use std::path::PathBuf;

use willow_api::space::SpaceState;
use willow_client::Client;

/// A number follows it in the name of the temporary space of a merge.
pub(crate) const TEMPORARY: &str = "restore-";

const EXAMPLES: &str = "\
Bring a deleted space back:
  willow cluster restore --backup latest --space team-a
Undo the purge of a queue, with a backup from before it:
  willow cluster restore --backup 2026-12-24T08:00:00Z --space team-a --queue builds --dry-run";

#[derive(clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Arguments {
    /// Backup file, which is uploaded to the server
    #[arg(long, required_unless_present = "backup")]
    pub(crate) file: Option<PathBuf>,
    /// Backup in the server's backup storage: its id, `latest`, or a time for the last one until then
    #[arg(long, value_name = "ID|TIME|latest", conflicts_with = "file")]
    pub(crate) backup: Option<String>,
    /// Name of the space in the backup
    // It has the id of the global option, and so replaces it.
    #[arg(long = "space", id = "space", value_name = "NAME")]
    pub(crate) space: String,
    /// Name of the restored space; it must not be in use [default: the original name]
    #[arg(long = "as", value_name = "NAME")]
    pub(crate) name: Option<String>,
    /// Only add the items that this queue has lost since the backup, such as by a purge; the space stays as it is
    #[arg(long, value_name = "NAME", conflicts_with = "name")]
    pub(crate) queue: Option<String>,
    /// With --queue: also add the items that were cancelled since the backup
    #[arg(long, requires = "queue")]
    pub(crate) include_cancelled: bool,
    /// With --queue: only count the items
    #[arg(long, requires = "queue")]
    pub(crate) dry_run: bool,
    /// Restore through the data directory of the server on this machine, which needs no token [default: willow-data, if
    /// it exists and no server is named]
    #[arg(long, value_name = "DIR", env = "WILLOW_SERVER_DATA_DIR")]
    pub(crate) data_dir: Option<PathBuf>,
}

/// The copies of merges that are running, or were killed.
pub(crate) async fn temporary_spaces(client: &Client) -> Result<Vec<String>, willow_client::Error> {
    let is_temporary = |name: &String| {
        name.strip_prefix(TEMPORARY).is_some_and(|number| number.len() >= 16 && number.parse::<u128>().is_ok())
    };
    let spaces = client.spaces().await?.spaces.into_iter();
    Ok(spaces.filter(|space| space.state == SpaceState::Active).map(|it| it.name).filter(is_temporary).collect())
}
