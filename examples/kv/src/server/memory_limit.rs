//! Finds out how much memory this process may use. Only Linux tells.

use std::path::{Path, PathBuf};

/// Returns the lowest limit in bytes: that of the machine, of a control group, or of `ulimit`.
pub(super) fn memory_limit() -> Option<u64> {
    lowest(|path| std::fs::read_to_string(path).ok())
}

fn lowest(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let text = |path: &str| read(Path::new(path)).unwrap_or_default();
    let machine = number_after(&text("/proc/meminfo"), "MemTotal:").map(|kib| kib << 10);
    let limits = text("/proc/self/limits");
    let process = ["Max data size", "Max address space"].map(|name| number_after(&limits, name));
    let files: Vec<PathBuf> = text("/proc/self/cgroup").lines().flat_map(limit_files).collect();
    let groups = files.iter().filter_map(|file| read(file)?.trim().parse().ok());
    process.into_iter().flatten().chain(machine).chain(groups).min()
}

/// Returns the first number on the line that begins with `name`.
fn number_after(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}

/// Returns the files with the limits of a control group and its ancestors, for a line of `/proc/self/cgroup`.
/// A container may see only its own group, which is then the root.
fn limit_files(line: &str) -> Vec<PathBuf> {
    let (root, file, group) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
        [_, "", group] => ("/sys/fs/cgroup", "memory.max", group),
        [_, "memory", group] => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes", group),
        _ => return Vec::new(),
    };
    let groups = Path::new(group.trim_start_matches('/')).ancestors();
    groups.map(|group| Path::new(root).join(group).join(file)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(files: &[(&str, &str)]) -> Option<u64> {
        let machine = [("/proc/meminfo", "MemTotal:   16 kB\nMemFree:   1 kB\n")];
        lowest(|path| Some(files.iter().chain(&machine).find(|it| Path::new(it.0) == path)?.1.to_owned()))
    }

    #[test]
    fn the_lowest_limit_counts() {
        assert_eq!(lowest(|_| None), None);
        assert_eq!(limit(&[]), Some(16 << 10));
        let limits =
            "Max data size   900   unlimited   bytes\nMax address space   unlimited   unlimited   bytes\n";
        assert_eq!(limit(&[("/proc/self/limits", limits)]), Some(900));
        let pod = [("/proc/self/cgroup", "0::/\n"), ("/sys/fs/cgroup/memory.max", "800\n")];
        assert_eq!(limit(&pod), Some(800));
        let unit = [
            ("/proc/self/cgroup", "0::/system.slice/raft-kv.service\n"),
            ("/sys/fs/cgroup/system.slice/raft-kv.service/memory.max", "max\n"),
            ("/sys/fs/cgroup/system.slice/memory.max", "700\n"),
        ];
        assert_eq!(limit(&unit), Some(700));
        let first_version = [
            ("/proc/self/cgroup", "5:pids:/docker/a\n4:memory:/docker/a\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "600\n"),
        ];
        assert_eq!(limit(&first_version), Some(600));
    }
}
