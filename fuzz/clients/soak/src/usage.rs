//! A server's use of resources, as Linux reports it.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fs, io};

use raft_kv_client::Exit;
use raft_live::cluster::Node;

use crate::verdict::Quantity;

/// Returns the resources in use, or none while the node is stopped. Fails if it has ended by itself.
pub(crate) fn measure(node: &mut Node) -> Result<Vec<(Quantity, f64)>, Exit> {
    let Some(process) = node.pid() else { return Ok(Vec::new()) };
    let usage = usage(process, &node.dir);
    node.check_running()?;
    usage.map_err(|error| Exit::failed(format!("can't measure node {}: {error}", node.id)))
}

fn usage(process: u32, data: &Path) -> io::Result<Vec<(Quantity, f64)>> {
    let status = fs::read_to_string(format!("/proc/{process}/status"))?;
    let field = |name| {
        let value = status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next());
        let value = value.and_then(|value| value.parse::<f64>().ok());
        value.ok_or_else(|| io::Error::other(format!("the status of its process lacks `{name}`")))
    };
    Ok(vec![
        // Without the pages of the binary, which the system loads and evicts as it likes.
        (Quantity::Memory, (field("RssAnon:")? + field("VmSwap:")?) / 1024.0),
        (Quantity::Disk, disk_bytes(data) as f64 / f64::from(1 << 20)),
        (Quantity::Files, fs::read_dir(format!("/proc/{process}/fd"))?.count() as f64),
        (Quantity::Threads, field("Threads:")?),
    ])
}

/// Returns the allocated size of a file or a directory tree. Skips files that are deleted meanwhile.
fn disk_bytes(path: &Path) -> u64 {
    let children = fs::read_dir(path).into_iter().flatten().flatten();
    fs::metadata(path).map_or(0, |file| file.blocks() * 512)
        + children.map(|child| disk_bytes(&child.path())).sum::<u64>()
}
