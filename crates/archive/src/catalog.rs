//! Lists backups and chooses one. The name of a manifest has all that this needs, so no object is read.

use std::{
    collections::BTreeMap,
    fmt,
    str::FromStr,
    time::{Duration, UNIX_EPOCH},
};

use crate::{Archive, Error};

pub(crate) const HOUR_MS: u64 = 3_600_000;
pub(crate) const DAY_MS: u64 = 24 * HOUR_MS;

/// The directories of a cluster.
pub(crate) const BACKUPS: &str = "backups";
pub(crate) const TREES: &str = "trees";
pub(crate) const PACKS: &str = "packs";
pub(crate) const PINS: &str = "pins";
pub(crate) const DELETING: &str = "deleting";

/// A stored backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its time and a random suffix, such as `20260301T120000.000Z-5f3a9c`.
    pub id: String,
    /// The id of the cluster that wrote it, in hexadecimal.
    pub cluster: String,
    /// When it began, in ms since the Unix epoch.
    pub time_ms: u64,
    /// False if a part of the cluster was unavailable.
    pub is_complete: bool,
    pub(crate) tree: String,
}

impl Entry {
    /// The name of its manifest, and of its pin.
    pub(crate) fn name(&self) -> String {
        format!("{}_{}_{}", self.id, self.tree, if self.is_complete { "complete" } else { "incomplete" })
    }

    pub(crate) fn path(&self) -> String {
        path(&self.cluster, BACKUPS, &self.name())
    }

    pub(crate) fn parse(cluster: &str, name: &str) -> Option<Self> {
        let (id, rest) = name.split_once('_')?;
        let (tree, is_complete) = match rest.split_once('_')? {
            (tree, "complete") => (tree.to_owned(), true),
            (tree, "incomplete") => (tree.to_owned(), false),
            _ => return None,
        };
        Some(Self { id: id.to_owned(), cluster: cluster.to_owned(), time_ms: time_of(id)?, is_complete, tree })
    }
}

/// Which backup to use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Selector {
    /// The newest complete one.
    #[default]
    Latest,
    /// This one, even if it is incomplete.
    Id(String),
    /// The newest complete one that began at or before this time, in ms since the Unix epoch.
    At(u64),
}

impl FromStr for Selector {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        if text == "latest" {
            return Ok(Self::Latest);
        }
        if time_of(text).is_some() {
            return Ok(Self::Id(text.to_owned()));
        }
        parse_time(text).map(Self::At).ok_or_else(|| {
            Error::Settings(format!(
                "{text:.100} does not name a backup; give `latest`, an id from `willow cluster backup list`, or a time \
                 such as 2026-03-01T12:00:00Z"
            ))
        })
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latest => f.write_str("latest"),
            Self::Id(id) => f.write_str(id),
            Self::At(time_ms) => f.write_str(&format_time(*time_ms)),
        }
    }
}

impl Archive {
    /// The ids of all clusters that have written to this location, in hexadecimal.
    ///
    /// # Errors
    /// If the storage fails.
    pub fn clusters(&self) -> Result<Vec<String>, Error> {
        Ok(self.store.list("")?.into_iter().filter(|name| is_cluster(name)).collect())
    }

    /// The backups of one cluster or of all, oldest first.
    ///
    /// # Errors
    /// If the storage fails.
    pub fn list(&self, cluster: Option<&str>) -> Result<Vec<Entry>, Error> {
        let clusters = match cluster {
            Some(cluster) => vec![cluster.to_owned()],
            None => self.clusters()?,
        };
        let mut entries = Vec::new();
        for cluster in clusters {
            entries.extend(self.names(&cluster, BACKUPS)?.iter().filter_map(|name| Entry::parse(&cluster, name)));
        }
        entries.sort_unstable_by(|one, other| one.id.cmp(&other.id));
        Ok(entries)
    }

    /// Chooses a backup. Unless `selector` is an id, one of `prefer_cluster` goes before newer ones of other clusters.
    ///
    /// # Errors
    /// If none matches. Also if the newest backup may be of the wrong cluster: one of several that were writing at the same time, such
    /// as production and a trial restore, or one that is unrelated to another, such as a server that has started with an empty disk.
    pub fn find(&self, selector: &Selector, prefer_cluster: Option<&str>) -> Result<Entry, Error> {
        let all = self.list(None)?;
        let matches = |entry: &&Entry| match selector {
            Selector::Latest => entry.is_complete,
            Selector::Id(id) => entry.id == *id,
            Selector::At(time_ms) => entry.is_complete && entry.time_ms <= *time_ms,
        };
        let newest: BTreeMap<_, _> = all.iter().filter(matches).map(|entry| (&*entry.cluster, entry)).collect();
        if let Some(preferred) = prefer_cluster.and_then(|cluster| newest.get(cluster)) {
            return Ok((*preferred).clone());
        }
        let Some(chosen) = newest.values().max_by_key(|entry| &entry.id) else {
            return Err(self.not_found(selector, &all));
        };
        let began_ms = all.iter().find(|entry| entry.cluster == chosen.cluster).map_or(0, |first| first.time_ms);
        let is_rival = |entry: &&&Entry| entry.time_ms >= began_ms || !are_related(&entry.cluster, &chosen.cluster);
        let describe = |entry: &&Entry| {
            let times = || all.iter().filter(|other| other.cluster == entry.cluster).map(|other| other.time_ms);
            let [from, to] = [times().min(), times().max()].map(|time_ms| format_time(time_ms.unwrap_or_default()));
            format!("{} of cluster {}, which has backups from {from} to {to}", entry.id, entry.cluster)
        };
        let rivals: Vec<_> = newest.values().filter(is_rival).map(describe).collect();
        if rivals.len() > 1 {
            return Err(Error::Ambiguous(format!(
                "several clusters have written to {}, and one does not simply continue the other; choose a backup by its id: {}",
                self.location,
                rivals.join("; or ")
            )));
        }
        Ok((*chosen).clone())
    }

    /// Another cluster in this location, of which this one is neither a restore nor the origin.
    ///
    /// # Errors
    /// If the storage fails.
    pub fn unrelated_cluster(&self, cluster: &str) -> Result<Option<String>, Error> {
        Ok(self.clusters()?.into_iter().find(|other| !are_related(other, cluster)))
    }

    fn not_found(&self, selector: &Selector, all: &[Entry]) -> Error {
        let location = &self.location;
        Error::NotFound(match (selector, all.iter().find(|entry| entry.is_complete), all.last()) {
            (_, _, None) => format!("{location} has no backups; check that it is what the servers have as --backup-to"),
            (Selector::Id(id), ..) => {
                format!("{location} has no backup {id}; it may have expired: see `willow cluster backup list`")
            }
            (_, Some(oldest), _) => {
                format!("{location} has no complete backup from {selector} or earlier; the oldest is {}", oldest.id)
            }
            (_, None, Some(newest)) => {
                format!("{location} has only incomplete backups; to use the newest, give its id {}", newest.id)
            }
        })
    }

    /// The names of a cluster's objects of one kind.
    pub(crate) fn names(&self, cluster: &str, kind: &str) -> Result<Vec<String>, Error> {
        self.store.list(&format!("{cluster}/{kind}"))
    }
}

pub(crate) fn is_cluster(name: &str) -> bool {
    name.len() == 32 && name.bytes().all(|c| c.is_ascii_hexdigit())
}

/// A restore keeps the first 48 bits of a cluster's id.
fn are_related(one: &str, other: &str) -> bool {
    one.get(..12) == other.get(..12)
}

pub(crate) fn path(cluster: &str, kind: &str, name: &str) -> String {
    format!("{cluster}/{kind}/{name}")
}

/// A name that no other object has. Names sort by their time.
pub(crate) fn new_name(time_ms: u64) -> String {
    format!("{}-{:016x}", stamp(time_ms), rand::random::<u64>())
}

/// The same, but shorter, because operators type it.
pub(crate) fn new_id(time_ms: u64) -> String {
    format!("{}-{:06x}", stamp(time_ms), rand::random::<u32>() >> 8)
}

/// The basic format of ISO 8601, which has no characters that file systems or URLs refuse.
fn stamp(time_ms: u64) -> String {
    format_time(time_ms).replace(['-', ':'], "")
}

/// The time at the beginning of a name. `None` if Willow would not use this name.
pub(crate) fn time_of(name: &str) -> Option<u64> {
    let (stamp, _) = name.split_once('-').filter(|(stamp, _)| stamp.len() == 20 && stamp.is_ascii())?;
    let (year, month, day_and_hour, minute) = (&stamp[..4], &stamp[4..6], &stamp[6..11], &stamp[11..13]);
    parse_time(&format!("{year}-{month}-{day_and_hour}:{minute}:{}", &stamp[13..]))
}

fn format_time(time_ms: u64) -> String {
    humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(time_ms)).to_string()
}

/// Reads a timestamp of RFC 3339. `humantime` knows only UTC, so the offset is applied here.
fn parse_time(text: &str) -> Option<u64> {
    let utc_ms = |text: &str| {
        let since_epoch = humantime::parse_rfc3339(text).ok()?.duration_since(UNIX_EPOCH).ok()?;
        u64::try_from(since_epoch.as_millis()).ok()
    };
    if text.ends_with('Z') {
        return utc_ms(text);
    }
    let (local, offset) = text.split_at_checked(text.len().checked_sub("+01:00".len())?)?;
    let (sign, offset) = offset.split_at_checked(1)?;
    let (local_ms, offset_ms) = (utc_ms(&format!("{local}Z"))?, utc_ms(&format!("1970-01-01T{offset}:00Z"))?);
    match sign {
        "+" => local_ms.checked_sub(offset_ms),
        "-" => Some(local_ms + offset_ms),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selector_is_latest_an_id_or_a_time() {
        let noon_ms = 1_772_366_400_000;
        let id = new_id(noon_ms + 7);
        assert!(id.starts_with("20260301T120000.007Z-"), "{id}");
        assert_eq!((time_of(&id), id.parse()), (Some(noon_ms + 7), Ok(Selector::Id(id.clone()))));
        for text in ["2026-03-01T12:00:00Z", "2026-03-01T13:30:00+01:30", "2026-03-01T07:00:00.000-05:00"] {
            assert_eq!(text.parse(), Ok(Selector::At(noon_ms)), "{text}");
        }
        for selector in [Selector::Latest, Selector::At(noon_ms + 1)] {
            assert_eq!(selector.to_string().parse(), Ok(selector));
        }
        for text in ["", "newest", "2026-03-01", "2026-03-01T12:00:00", "ääääääääää-1", "20261301T120000.007Z-1"]
        {
            assert!(matches!(text.parse::<Selector>(), Err(Error::Settings(_))), "{text}");
        }
    }
}
