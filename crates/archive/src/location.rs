//! Where backups are stored.

use std::{fmt, path::PathBuf, str::FromStr};

use serde::{Deserialize, Serialize};

use crate::Error;

/// A directory, or `s3://bucket/prefix`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Location {
    /// A directory on this machine, usually a network file system.
    Directory(PathBuf),
    /// A bucket of Amazon S3, or of a compatible service.
    S3 {
        /// The name of the bucket.
        bucket: String,
        /// What all keys begin with, without a slash at either end. It may be empty.
        prefix: String,
    },
}

impl FromStr for Location {
    type Err = Error;

    /// Errors do not quote the text, because a URL may have a password.
    fn from_str(text: &str) -> Result<Self, Error> {
        let invalid = |reason: &str| Err(Error::Settings(format!("the backup location {reason}")));
        let Some(rest) = text.strip_prefix("s3://") else {
            return match text {
                "" => invalid("is empty; give a directory or s3://BUCKET/PREFIX"),
                _ if text.contains("://") || text.starts_with("s3:") => invalid(
                    "must be a directory or s3://BUCKET/PREFIX; for an S3-compatible service, set AWS_ENDPOINT_URL",
                ),
                _ => Ok(Self::Directory(text.into())),
            };
        };
        let rest = rest.trim_end_matches('/');
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let is_name = |name: &str| {
            !matches!(name, "" | "." | "..") && name.bytes().all(|c| c.is_ascii_alphanumeric() || b"-_.=".contains(&c))
        };
        if !is_name(bucket) {
            return invalid(
                "has no valid bucket name; write s3://BUCKET/PREFIX, and set the endpoint and the credentials in \
                 AWS_ENDPOINT_URL, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
            );
        }
        if !prefix.is_empty() && !prefix.split('/').all(is_name) {
            return invalid("has an invalid prefix; between its slashes, use letters, digits and - _ . =");
        }
        Ok(Self::S3 { bucket: bucket.to_owned(), prefix: prefix.to_owned() })
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => write!(f, "{}", path.display()),
            Self::S3 { bucket, prefix } if prefix.is_empty() => write!(f, "s3://{bucket}"),
            Self::S3 { bucket, prefix } => write!(f, "s3://{bucket}/{prefix}"),
        }
    }
}

impl TryFrom<String> for Location {
    type Error = Error;

    fn try_from(text: String) -> Result<Self, Error> {
        text.parse()
    }
}

impl From<Location> for String {
    fn from(location: Location) -> Self {
        location.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_location_is_a_directory_or_a_bucket() {
        for (text, shown) in [("/mnt/b", "/mnt/b"), ("s3://b/", "s3://b"), ("s3://b/eu/prod/", "s3://b/eu/prod")] {
            assert_eq!(text.parse::<Location>().unwrap().to_string(), shown);
        }
        for text in ["", "s3://", "s3:/b", "gs://b", "s3://key:hunter2@b/p", "s3://b//p", "s3://b/../p", "s3://b/p?x"] {
            let error = text.parse::<Location>().unwrap_err().to_string();
            assert!(error.starts_with("the backup location") && !error.contains("hunter2"), "{error}");
        }
    }
}
