//! Servers whose disk hangs: the system never finishes a flush, and reports no error.

use crate::harness::{Cluster, Node, compile_library, wait_until};

/// A library that takes the place of the system's `fdatasync`. It waits while the file `DISK_HANGS` exists.
const LIBRARY: &str = r#"
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>
int fdatasync(int file) {
    while (access(getenv("DISK_HANGS"), F_OK) == 0) usleep(10000);
    return syscall(SYS_fdatasync, file);
}
"#;

#[test]
fn a_server_whose_disk_hangs_is_unhealthy_until_the_disk_recovers() {
    let dir = tempfile::tempdir().unwrap();
    let library = dir.path().join("hang.so");
    compile_library(LIBRARY, &library);
    let mut cluster = Cluster::new(3, &[]);
    let hangs = |node: &Node| dir.path().join(node.id.to_string());
    for node in &mut cluster.nodes {
        let hangs = hangs(node);
        node.run_before(
            "sh",
            &format!("export LD_PRELOAD={} DISK_HANGS={}", library.display(), hangs.display()),
        );
    }
    cluster.start_all();
    for place in [cluster.followers()[0], cluster.leader()] {
        let (slow, other) = (&cluster.nodes[place], &cluster.nodes[(place + 1) % 3]);
        let is_healthy = |node: &Node| node.get("/health").unwrap().status == 200;
        wait_until("the server is healthy", || is_healthy(slow));
        std::fs::write(hangs(slow), "").unwrap();
        wait_until("a write succeeds without that server", || {
            other.put("/kv/key", "value").unwrap().status == 204
        });
        wait_until("the server says why it isn't healthy", || {
            let health = slow.get("/health").unwrap();
            health.status == 503 && health.text().contains("hasn't finished a write for")
        });
        let metrics = slow.get("/metrics").unwrap();
        let age =
            metrics.text().lines().find_map(|line| line.strip_prefix("raft_disk_write_unfinished_seconds "));
        assert!(age.unwrap().parse::<f64>().unwrap() > 0.0, "{age:?}");
        wait_until("another server is healthy", || is_healthy(other));
        std::fs::remove_file(hangs(slow)).unwrap();
        wait_until("the server is healthy again", || is_healthy(slow));
    }
}
