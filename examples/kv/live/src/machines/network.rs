//! A network of its own for the servers, whose links can be cut.
//!
//! Each server is in its own network namespace, and a bridge connects them. A cut link loses all packets, and
//! neither end is told, as with a real cable. This process can always reach every server.
//!
//! Namespaces need root rights or user namespaces, so the program starts itself again in one. Everything is
//! gone when the processes end.

use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::process::Command;

use raft_kv_client::Exit;

use crate::launcher::{Process, run};

/// Set for the process inside the namespace.
const INSIDE: &str = "RAFT_KV_TORTURE_INSIDE";
/// A hardware address that no server has.
const NOWHERE: &str = "02:00:00:00:ff:ff";

/// Starts this program again with its own network and mounts, unless that has happened already.
///
/// # Errors
/// Returns an error if the system doesn't allow it.
pub fn enter() -> Result<(), Exit> {
    if std::env::var_os(INSIDE).is_some() {
        return Ok(());
    }
    let program = std::env::current_exe().map_err(|error| Exit::failed(error.to_string()))?;
    for rights in [&["--net", "--mount"][..], &["--net", "--mount", "--user", "--map-root-user"]] {
        if run(Command::new("unshare").args(rights).args(["ip", "link"])).is_ok() {
            let mut again = Command::new("unshare");
            again.args(rights).arg(&program).args(std::env::args_os().skip(1)).env(INSIDE, "1");
            return Err(Exit::failed(format!("can't start again: {}", again.exec())));
        }
    }
    Err(Exit::failed(
        "the servers need a network of their own: run this on Linux with `unshare` and `ip` installed, as root or \
         where user namespaces are allowed",
    ))
}

/// The namespaces of the servers 1 to n.
pub(super) struct Network {
    /// Processes that do nothing but keep the namespaces.
    keepers: Vec<Process>,
}

/// Returns the address of a server. The bridge has the last address.
pub fn ip(id: u64) -> String {
    addr(id, 0).ip().to_string()
}

/// Returns the address of a server's port.
pub(super) fn addr(id: u64, port: u16) -> SocketAddr {
    SocketAddr::from(([10, 77, 0, id as u8], port))
}

fn hardware(id: u64) -> String {
    format!("02:00:00:00:00:{id:02x}")
}

impl Network {
    /// Creates the network.
    ///
    /// # Errors
    /// Returns an error if a command fails.
    pub(super) fn new(servers: u64) -> Result<Network, Exit> {
        let mut network = Network { keepers: Vec::new() };
        for command in [
            "link set lo up",
            "link add br0 type bridge",
            "addr add 10.77.0.254/24 dev br0",
            "link set br0 up",
        ] {
            run(Command::new("ip").args(command.split(' ')))?;
        }
        for id in 1..=servers {
            // It ends when its standard input closes, which is when this process ends.
            network.keepers.push(Process::spawn(Command::new("unshare").args(["--net", "cat"]))?);
            network.wait_for_namespace(id)?;
            let (cable, pid) = (format!("cable{id}"), network.pid(id));
            run(Command::new("ip")
                .args(format!("link add {cable} type veth peer name eth0 netns {pid}").split(' ')))?;
            run(Command::new("ip").args(format!("link set {cable} master br0 up").split(' ')))?;
            network.at(id, "link set lo up")?;
            network.at(id, &format!("link set eth0 address {} up", hardware(id)))?;
            network.at(id, &format!("addr add {}/24 dev eth0", ip(id)))?;
        }
        Ok(network)
    }

    fn pid(&self, id: u64) -> u32 {
        usize::try_from(id - 1).ok().and_then(|at| self.keepers.get(at)).map_or(0, Process::id)
    }

    /// Waits until the process has left this process's namespace.
    fn wait_for_namespace(&self, id: u64) -> Result<(), Exit> {
        let namespace = |pid: &str| std::fs::read_link(format!("/proc/{pid}/ns/net")).ok();
        let (own, pid) = (namespace("self"), self.pid(id).to_string());
        for _ in 0..1_000 {
            if namespace(&pid).is_some_and(|other| Some(other) != own) {
                return Ok(());
            }
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
        Err(Exit::failed("a namespace wasn't created in time"))
    }

    /// Returns the start of a command that runs a program at the place of this server.
    pub(super) fn starter(&self, id: u64) -> [String; 4] {
        ["nsenter", "--target", &self.pid(id).to_string(), "--net"].map(String::from)
    }

    fn command(&self, id: u64) -> Command {
        let [program, arguments @ ..] = self.starter(id);
        let mut command = Command::new(program);
        command.args(arguments);
        command
    }

    fn at(&self, id: u64, command: &str) -> Result<(), Exit> {
        run(self.command(id).arg("ip").args(command.split(' '))).map(drop)
    }

    /// Cuts the way from one server to another, or mends it. The way back isn't changed.
    ///
    /// # Errors
    /// Returns an error if a command fails.
    pub(super) fn set_cut(&self, from: u64, to: u64, cut: bool) -> Result<(), Exit> {
        let target = if cut { NOWHERE.to_owned() } else { hardware(to) };
        self.at(from, &format!("neigh replace {} lladdr {target} dev eth0 nud permanent", ip(to)))
    }

    /// Drops a server's packets of more than 1,400 bytes. The receivers do it, so the sender gets no error.
    pub(super) fn drop_large_packets(&self, from: u64) -> Result<(), Exit> {
        let chain = "add table ip large; add chain ip large in { type filter hook input priority 0; }";
        let rule = format!("add rule ip large in ip saddr {} meta length gt 1400 counter drop", ip(from));
        self.filter(&format!("{chain}; {rule}")).map(drop)
    }

    pub(super) fn has_dropped_large_packets(&self) -> Result<bool, Exit> {
        let rules = self.filter("list table ip large")?;
        Ok(rules.split("counter packets ").skip(1).any(|count| !count.starts_with('0')))
    }

    pub(super) fn pass_large_packets(&self) -> Result<(), Exit> {
        self.filter("delete table ip large").map(drop)
    }

    /// Runs a command of the packet filter in each server's namespace, and returns all output.
    fn filter(&self, command: &str) -> Result<String, Exit> {
        (1..=self.keepers.len() as u64).map(|id| run(self.command(id).args(["nft", command]))).collect()
    }
}
