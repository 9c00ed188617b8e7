//! Servers and commands whose name lookups take longer than connecting may.

use crate::harness::{Cluster, compile_library, program, wait_until};
use crate::output::Run;

/// A library that takes the place of the system's `getaddrinfo`. It needs 2.2 s to find `IP.test` at `IP`,
/// and knows no other name.
const LIBRARY: &str = r#"
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <string.h>
#include <unistd.h>
int getaddrinfo(const char *name, const char *port, const struct addrinfo *hints, struct addrinfo **found) {
    const char *end = strstr(name, ".test");
    if (!end) return EAI_NONAME;
    usleep(2200000);
    __typeof__(getaddrinfo) *next = dlsym(RTLD_NEXT, "getaddrinfo");
    return next(strndupa(name, end - name), port, hints, found);
}
"#;

#[test]
fn nodes_and_commands_connect_although_lookups_are_slow() {
    let dir = tempfile::tempdir().unwrap();
    let library = dir.path().join("slow.so");
    compile_library(LIBRARY, &library);
    let named = |addr: std::net::SocketAddr| format!("{}.test:{}", addr.ip(), addr.port());
    let mut cluster = Cluster::new(2, &[]);
    let members = format!("1/{},2/{}", named(cluster.nodes[0].raft), named(cluster.nodes[1].raft));
    for node in &mut cluster.nodes {
        node.set_argument("--cluster", &members);
        let name = format!("{}.test", node.http.ip());
        node.set_argument("--allow-host", name);
        node.add_flag("--anonymous");
        node.run_before("sh", &format!("export LD_PRELOAD={}", library.display()));
    }
    cluster.start_all();
    let follower = cluster.followers()[0];
    let put = |url: &str| program().args(["put", "k", "v", "--url", url]).env("LD_PRELOAD", &library).run();
    wait_until("the command writes", || put(&named(cluster.nodes[follower].http)).code == 0);
    let unknown = put("unknown.example:7001");
    let is_named = unknown.stderr.contains("the name lookup of unknown.example failed");
    assert!(unknown.code == 4 && is_named, "{unknown:?}");
}
