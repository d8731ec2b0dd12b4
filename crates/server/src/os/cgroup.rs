//! The memory that a container or a service may have. The kernel shows this in the folders of control groups.
//!
//! | | the folder of a group has | without a limit |
//! |---|---|---|
//! | cgroup v2 | `memory.max` | `max`, or no file |
//! | cgroup v1 | `memory.limit_in_bytes`, and `memory.stat` with the lowest limit of all groups around it | a huge number |
//!
//! A machine can have both at once. Then only one of them limits memory.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// The lowest limit of the group of this process, and of all groups around it, in bytes. The arguments are the text of
/// `/proc/self/cgroup` and of `/proc/self/mountinfo`.
pub(super) fn memory_limit(groups: &str, mounts: &str) -> Option<u64> {
    let mounts = mounts.lines().filter_map(Mount::read);
    mounts.filter_map(|mount| mount.limit(groups.lines().find_map(|line| mount.group(line))?)).min()
}

/// A mount point where the kernel shows groups that limit memory.
struct Mount<'a> {
    /// The group whose folder this is. In a container, it is often that of the container.
    root: &'a str,
    folder: &'a Path,
    is_v2: bool,
}

impl<'a> Mount<'a> {
    /// Reads a line such as `31 23 0:26 / /sys/fs/cgroup/memory rw shared:9 - cgroup cgroup rw,memory` (proc(5)).
    fn read(line: &'a str) -> Option<Self> {
        let (place, kind) = line.split_once(" - ")?;
        let (kind, options) = kind.split_once(' ')?;
        let is_v2 = kind == "cgroup2";
        let limits_memory = options.split([' ', ',']).any(|option| option == "memory");
        let mut place = place.split(' ').skip(3);
        let (root, folder) = (place.next()?, Path::new(place.next()?));
        (is_v2 || kind == "cgroup" && limits_memory).then_some(Self { root, folder, is_v2 })
    }

    /// The group in a line such as `4:memory:/docker/1f`, or `0::/system.slice/willow.service` with v2.
    fn group<'b>(&self, line: &'b str) -> Option<&'b str> {
        let mut parts = line.splitn(3, ':').skip(1);
        let (controllers, group) = (parts.next()?, parts.next()?);
        let is_it = if self.is_v2 { controllers.is_empty() } else { controllers.split(',').any(|one| one == "memory") };
        is_it.then_some(group)
    }

    /// The lowest limit in the folders from that of the group up to this one. A container may not see the folder of its group,
    /// because this one is it.
    fn limit(&self, group: &str) -> Option<u64> {
        let group = Path::new(group);
        let group = group.strip_prefix(self.root).or_else(|_| group.strip_prefix("/")).unwrap_or(group);
        let lowest = self.folder.join(group);
        let folders = lowest.ancestors().take_while(|folder| folder.starts_with(self.folder));
        folders.filter_map(|folder| self.limit_in(folder.to_owned())).min()
    }

    fn limit_in(&self, folder: PathBuf) -> Option<u64> {
        let read = |name: &str| fs::read_to_string(folder.join(name)).ok();
        if self.is_v2 {
            return read("memory.max")?.trim().parse().ok();
        }
        let own = read("memory.limit_in_bytes").and_then(|text| text.trim().parse().ok());
        let around = read("memory.stat").and_then(|text| {
            text.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit ")?.trim().parse().ok())
        });
        own.into_iter().chain(around).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What the kernel shows if a group of cgroup v1 has no limit.
    const NO_LIMIT: u64 = 0x7fff_ffff_ffff_f000;

    /// Folders of groups, with files.
    struct Groups(tempfile::TempDir);

    impl Groups {
        fn with(files: &[(&str, &str)]) -> Self {
            let folder = tempfile::tempdir().unwrap();
            for (path, text) in files {
                let path = folder.path().join(path);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, format!("{text}\n")).unwrap();
            }
            Self(folder)
        }

        /// The limit of a process with these groups. Each mount has a root, a folder and the rest of its line.
        fn limit(&self, groups: &str, mounts: &[(&str, &str, &str)]) -> Option<u64> {
            let line = |(root, folder, kind): &(&str, &str, &str)| {
                format!("31 23 0:26 {root} {}/{folder} rw,nosuid shared:9 - {kind}\n", self.0.path().display())
            };
            let disk = "23 1 259:1 / / rw,relatime shared:1 - ext4 /dev/root rw\n";
            memory_limit(groups, &(disk.to_owned() + &mounts.iter().map(line).collect::<String>()))
        }
    }

    const V2: &str = "cgroup2 cgroup2 rw,nsdelegate,memory_recursiveprot";
    const V1: &str = "cgroup cgroup rw,memory";
    const V1_OF_CPUS: &str = "cgroup cgroup rw,cpu,cpuacct";

    /// A service of systemd has a group of its own. Its limit is not where that of a container is.
    #[test]
    fn with_v2_the_lowest_limit_counts() {
        let service = "system.slice/willow.service/memory.max";
        let limit = |files: &[(&str, &str)], group: &str| Groups::with(files).limit(group, &[("/", "", V2)]);
        let own = "0::/system.slice/willow.service\n";
        assert_eq!(limit(&[], own), None);
        assert_eq!(limit(&[(service, "max")], own), None);
        assert_eq!(limit(&[(service, "max"), ("system.slice/memory.max", "7000")], own), Some(7000));
        assert_eq!(limit(&[(service, "5000"), ("system.slice/memory.max", "7000")], own), Some(5000));
        assert_eq!(limit(&[("memory.max", "7000")], "0::/\n"), Some(7000), "a container sees only its own group");
    }

    #[test]
    fn failure_38_with_v1_a_container_sees_its_group_under_another_path() {
        let groups = "12:cpu,cpuacct:/kubepods/pod1/c1\n4:memory:/kubepods/pod1/c1\n1:name=systemd:/kubepods/pod1/c1\n";
        let mounts = [("/kubepods/pod1/c1", "cpu", V1_OF_CPUS), ("/kubepods/pod1/c1", "memory", V1)];
        let limit = |files: &[(&str, &str)]| Groups::with(files).limit(groups, &mounts);
        assert_eq!(limit(&[("memory/memory.limit_in_bytes", "5000")]), Some(5000));
        // The container has no limit, but its pod has one.
        let unlimited = NO_LIMIT.to_string();
        let stat = "cache 0\nrss 4096\nhierarchical_memory_limit 7000\nhierarchical_memsw_limit 9000";
        let files = [("memory/memory.limit_in_bytes", &*unlimited), ("memory/memory.stat", stat)];
        assert_eq!(limit(&files), Some(7000));
        // The caller also knows how much memory the machine has.
        assert_eq!(limit(&files[..1]), Some(NO_LIMIT));
        assert_eq!(limit(&[]), None);
    }

    #[test]
    fn with_v1_groups_can_be_in_each_other() {
        let files = [
            ("memory/memory.limit_in_bytes", "9000"),
            ("memory/a/memory.limit_in_bytes", "6000"),
            ("memory/a/b/memory.limit_in_bytes", "8000"),
            ("memory/c/memory.limit_in_bytes", "1"),
        ];
        let groups = Groups::with(&files);
        assert_eq!(groups.limit("4:memory:/a/b\n", &[("/", "memory", V1)]), Some(6000));
        // The same, seen from a container whose group is `/docker/1f`.
        assert_eq!(groups.limit("4:memory:/docker/1f/a/b\n", &[("/docker/1f", "memory", V1)]), Some(6000));
    }

    #[test]
    fn a_machine_with_both_versions_limits_memory_by_one_of_them() {
        let mounts = [("/", "unified", V2), ("/", "memory", V1)];
        let groups = "4:memory:/willow\n0::/system.slice/willow.service\n";
        let by_v1 = Groups::with(&[("memory/willow/memory.limit_in_bytes", "5000")]);
        assert_eq!(by_v1.limit(groups, &mounts), Some(5000));
        let by_v2 = Groups::with(&[("unified/system.slice/willow.service/memory.max", "6000")]);
        assert_eq!(by_v2.limit("0::/system.slice/willow.service\n", &mounts[..1]), Some(6000));
    }

    #[test]
    fn without_groups_there_is_no_limit() {
        let groups = Groups::with(&[("memory.max", "1"), ("memory.limit_in_bytes", "1")]);
        for text in ["", "0::/\n", "nonsense", "4:memory\n"] {
            assert_eq!(groups.limit(text, &[]), None, "{text:?}");
            assert_eq!(memory_limit(text, "nonsense\n - \n1 2 3 - cgroup2 x rw"), None, "{text:?}");
        }
        assert_eq!(groups.limit("", &[("/", "", V2), ("/", "", V1)]), None);
    }
}
