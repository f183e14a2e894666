//! The memory limit of a process' cgroups, as in cgroups(7).
//!
//! A container sees its own cgroup as the root. A service with systemd's `MemoryMax=` sees all of the machine's, and its limit is
//! that of its own, or of a slice above it.

use std::fs;
use std::path::Path;

/// The least limit from the process' cgroup up to the root; `None` if there is none. Cgroups are mounted at `mount`, and
/// `groups` is the text of `/proc/self/cgroup`.
pub(super) fn memory_limit_bytes(mount: &Path, groups: &str) -> Option<u64> {
    // The second version has one hierarchy, for which no controller is named. The first one has one for memory.
    // Above `memory.high`, the kernel throttles the process until it hardly runs.
    let unified = ["memory.max", "memory.high"]
        .map(|file| least_limit(mount, group_of(groups, ""), file, ""));
    // Only `memory.stat` has the limit of a cgroup above the container's root, such as that of an ECS task.
    let legacy = [("memory.limit_in_bytes", ""), ("memory.stat", "hierarchical_memory_limit ")]
        .map(|(file, key)| {
            least_limit(&mount.join("memory"), group_of(groups, "memory"), file, key)
        });
    unified.into_iter().chain(legacy).flatten().min()
}

/// The process' cgroup in the hierarchy of a controller, from the root of that.
fn group_of<'a>(groups: &'a str, controller: &str) -> &'a Path {
    let group = groups.lines().find_map(|line| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        controllers.split(',').any(|name| name == controller).then_some(group)
    });
    Path::new(group.unwrap_or_default().trim_start_matches('/'))
}

/// The least number that follows `key` at the start of a line of `file`, from `group` up to `root`.
fn least_limit(root: &Path, group: &Path, file: &str, key: &str) -> Option<u64> {
    let texts =
        group.ancestors().filter_map(|it| fs::read_to_string(root.join(it).join(file)).ok());
    // A cgroup without a limit says `max`.
    texts
        .filter_map(|text| text.lines().find_map(|line| line.strip_prefix(key)?.parse().ok()))
        .min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        let mount = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = mount.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        }
        memory_limit_bytes(mount.path(), groups)
    }

    #[test]
    fn a_service_has_its_own_limit_or_that_of_its_slice() {
        let groups = "0::/system.slice/varve.service\n";
        for (slice, service, expected) in [
            ("max", "4000", Some(4_000)),
            ("3000", "4000", Some(3_000)),
            ("3000", "max", Some(3_000)),
            ("max", "max", None),
        ] {
            let files = [
                ("system.slice/memory.max", slice),
                ("system.slice/varve.service/memory.max", service),
                ("system.slice/other.service/memory.max", "1"),
            ];
            assert_eq!(limit(groups, &files), expected, "{slice} {service}");
        }
    }

    #[test]
    fn the_first_version_of_cgroups_has_a_hierarchy_for_memory() {
        let groups = "5:cpu,cpuacct:/\n4:memory:/system.slice/varve.service\n0::/\n";
        let files = [
            ("memory/memory.limit_in_bytes", "9223372036854771712"),
            ("memory/system.slice/varve.service/memory.limit_in_bytes", "4000"),
        ];
        assert_eq!(limit(groups, &files), Some(4_000));
    }

    #[test]
    fn the_limit_of_a_task_and_the_level_of_throttling_count() {
        let of_task = [
            ("memory/memory.limit_in_bytes", "9223372036854771712"),
            (
                "memory/memory.stat",
                "cache 5\nhierarchical_memory_limit 4000\nhierarchical_memsw_limit 3",
            ),
        ];
        assert_eq!(limit("4:memory:/ecs/task/container\n", &of_task), Some(4_000));
        for (max, high) in [("max", "3000"), ("3000", "max"), ("4000", "3000")] {
            assert_eq!(limit("0::/\n", &[("memory.max", max), ("memory.high", high)]), Some(3_000));
        }
    }

    #[test]
    fn a_container_has_the_limit_of_the_root_whatever_its_cgroup_is_called() {
        for (groups, file) in [
            ("0::/\n", "memory.max"),
            ("", "memory.max"),
            ("4:memory:/docker/0123abcd\n", "memory/memory.limit_in_bytes"),
        ] {
            assert_eq!(limit(groups, &[(file, "4000")]), Some(4_000), "{groups}");
        }
    }
}
