//! The choice of the leader.

use crate::harness::{Cluster, compile_library, wait_until};

/// A library that takes the place of the system's `fdatasync`. It takes 300 ms while the file `SLOW` exists.
/// It syncs nothing, because other tests can make the real disk slow for all servers.
const LIBRARY: &str = r#"
#include <stdlib.h>
#include <unistd.h>
int fdatasync(int file) {
    if (access(getenv("SLOW"), F_OK) == 0) usleep(300000);
    return 0;
}
"#;

#[test]
fn the_preferred_server_leads_until_its_disk_is_slow() {
    let dir = tempfile::tempdir().unwrap();
    let [library, settings] = ["slow.so", "settings.toml"].map(|name| dir.path().join(name));
    compile_library(LIBRARY, &library);
    std::fs::write(&settings, "leader-priority = 1").unwrap();
    let mut cluster = Cluster::new(3, &["--tick-ms", "100"]);
    cluster.nodes[0].set_argument("--leader-priority", "-1");
    cluster.nodes[2].set_argument("--config", settings.to_str().unwrap());
    let slow = |id: u64| dir.path().join(id.to_string());
    for node in &mut cluster.nodes {
        let variables = format!("export LD_PRELOAD={} SLOW={}", library.display(), slow(node.id).display());
        node.run_before("sh", &variables);
    }
    cluster.start_all();
    let mut write_until_led_by = |place| {
        wait_until("the best server leads", || {
            cluster.nodes[2].put("/kv/key", "value").is_ok() && cluster.leader() == place
        });
    };
    write_until_led_by(2);
    std::fs::write(slow(3), "").unwrap();
    write_until_led_by(1);
}
