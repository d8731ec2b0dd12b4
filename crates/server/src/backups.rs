//! Continuous backups: one node writes them to the storage of `backup_to`, and any node reads them from there.

pub(crate) mod continuous;
mod problems;
pub mod read;
pub(crate) mod routes;
mod upload;

use willow_archive::{Archive, Error, Location};

use crate::Config;

/// The storage of the continuous backups, if they are on. This checks the settings and the key, but sends no request.
pub(crate) fn open_archive(config: &Config) -> Result<Option<Archive>, Error> {
    let Some(location) = &config.backup_to else { return Ok(None) };
    if let Location::Directory(directory) = location
        && let (Ok(directory), Ok(data_dir)) = (std::path::absolute(directory), std::path::absolute(&config.data_dir))
        && directory.starts_with(data_dir)
    {
        let why =
            "backup_to is inside data_dir, so the backups would be lost with the data; choose another disk, or S3";
        return Err(Error::Settings(why.to_owned()));
    }
    Archive::open(location, config.backup_key_file.as_deref()).map(Some)
}
