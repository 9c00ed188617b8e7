//! The options of `raft-kv start` and `raft-kv bootstrap`.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use clap::Args;
use raft_kv_client::size;
use raft_proto::NodeId;

use super::{LogLevel, Members, Tuning, is_off, parse_host_and_port, parse_id};
use crate::access::Grant;

/// Options of `raft-kv start` and `raft-kv bootstrap`.
#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub(crate) struct ServeOptions {
    /// TOML configuration file, with lines such as `tick-ms = 100` for --tick-ms. Flags and environment
    /// variables override it.
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// Check the options and the files that they name, and exit.
    #[arg(long = "check")]
    pub(crate) only_check: bool,
    /// This node's id in --cluster. It can't change once the data directory exists.
    #[arg(long, value_parser = parse_id)]
    pub(crate) id: NodeId,
    /// Address to serve clients on.
    #[arg(long, value_name = "IP:PORT")]
    pub(crate) http_addr: SocketAddr,
    /// HTTP address advertised to clients and other nodes [default: --http-addr; for 0.0.0.0, this node's
    /// host in --cluster].
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_host_and_port)]
    pub(crate) advertise_http_addr: Option<String>,
    /// Address to serve etcd's clients on, usually with port 2379. Without it, there is only the HTTP API.
    #[arg(long, value_name = "IP:PORT")]
    pub(crate) etcd_addr: Option<SocketAddr>,
    /// Address advertised to etcd's clients [default: --etcd-addr; for 0.0.0.0, the host of the advertised
    /// HTTP address].
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_host_and_port, requires = "etcd_addr")]
    pub(crate) advertise_etcd_addr: Option<String>,
    /// TLS certificate for the etcd port [default: with --https, --raft-cert].
    #[arg(long, value_name = "FILE", requires_all = ["etcd_addr", "etcd_key"])]
    pub(crate) etcd_cert: Option<PathBuf>,
    /// Private key of this certificate.
    #[arg(long, value_name = "FILE", requires = "etcd_cert")]
    pub(crate) etcd_key: Option<PathBuf>,
    /// CA certificate for verifying etcd's clients, instead of --raft-ca. Clients then need a certificate or
    /// a token. Without --etcd-client, a certificate grants all permissions.
    #[arg(long, value_name = "FILE", requires = "etcd_addr")]
    pub(crate) etcd_client_ca: Option<PathBuf>,
    /// Permission for etcd's clients whose certificate has this common name, or `*` for any other
    /// (repeatable). For example: write:kube-apiserver-etcd-client.
    #[arg(long, value_name = "PERMISSION:NAME", requires = "etcd_addr")]
    pub(crate) etcd_client: Vec<Grant>,
    /// Refuse connections to --etcd-addr without a client certificate, including health probes.
    #[arg(long, requires = "etcd_addr")]
    pub(crate) etcd_require_cert: bool,
    /// Address to listen on for other nodes. They connect to the one that --cluster gives for this node.
    #[arg(long, value_name = "IP:PORT")]
    pub(crate) raft_addr: SocketAddr,
    /// Address at which other nodes reach this one [default: its address in --cluster]. With it, --cluster
    /// needn't list this node.
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_host_and_port)]
    pub(crate) advertise_raft_addr: Option<String>,
    /// CA certificate for verifying other nodes. Enables mutual TLS between nodes.
    #[arg(long, value_name = "FILE", requires_all = ["raft_cert", "raft_key"])]
    pub(crate) raft_ca: Option<PathBuf>,
    /// This node's certificate, valid for the name node-ID.raft.
    #[arg(long, value_name = "FILE", requires = "raft_ca")]
    pub(crate) raft_cert: Option<PathBuf>,
    /// Private key of this certificate.
    #[arg(long, value_name = "FILE", requires = "raft_ca")]
    pub(crate) raft_key: Option<PathBuf>,
    /// Allow unencrypted connections from nodes on other machines. Anyone who can reach --raft-addr can then
    /// control the cluster.
    #[arg(long, conflicts_with = "raft_ca")]
    pub(crate) plain_text: bool,
    /// All nodes, including this one: ID/HOST:PORT,ID/HOST:PORT,… The list of members matters only for
    /// `bootstrap`. After that, change it with `raft-kv member`.
    #[arg(long, value_name = "ID/HOST:PORT,…")]
    pub(crate) cluster: Members,
    /// Assert that the cluster is new, so that it can start even if one of its nodes is missing. Only a data
    /// directory that `bootstrap` has prepared vouches, so the flag does no harm after a lost disk.
    #[arg(long)]
    pub(crate) vouch: bool,
    /// Declare that the data directory was restored from a copy. The node sets its files aside, and has no
    /// vote until it has caught up. This happens once per label, so use a new label for each restore. Without
    /// a label, it happens at every start. A value such as `false`, `no` or `0` declares nothing.
    #[arg(long, value_name = "LABEL")]
    restored_copy: Option<Option<String>>,
    /// Leader priority. The voter with the highest priority becomes the leader once it has been healthy for
    /// ten seconds.
    #[arg(long, default_value_t = 0, value_name = "N", allow_negative_numbers = true)]
    pub(crate) leader_priority: i32,
    /// Name of the cluster. Nodes with different names refuse each other's connections and data directories.
    #[arg(long, default_value = "raft-kv", value_name = "NAME")]
    pub(crate) cluster_id: String,
    /// Data directory. It is created if it doesn't exist.
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: PathBuf,
    /// Disk space that the data directory may use, such as 20GiB. Set this under a file system quota, which
    /// the node can't see. It then keeps its log short enough, and warns as on a volume of this size.
    #[arg(long, value_name = "SIZE", value_parser = size::bytes(1 << 20..=u64::MAX))]
    pub(crate) max_disk_bytes: Option<u64>,
    /// Verify this much of the data directory per second, in the background. 0 turns that off.
    #[arg(long, default_value = "4MiB", value_name = "SIZE", value_parser = size::bytes(0..=u64::MAX))]
    pub(crate) verify_rate: u64,
    /// Serve clients over TLS, with the certificate in --raft-cert.
    #[arg(long, requires = "raft_cert")]
    pub(crate) https: bool,
    /// Allow unencrypted connections from clients on other machines, for example behind a proxy that
    /// terminates TLS.
    #[arg(long, conflicts_with = "https")]
    pub(crate) plain_http: bool,
    /// Serve only clients with a token from this file. Each line has a permission (`read`, `write` or
    /// `admin`), a space and a token of at least 16 characters.
    #[arg(long, value_name = "FILE")]
    pub(crate) tokens: Option<PathBuf>,
    /// Without --tokens, give all permissions to anyone who can reach --http-addr, also from other machines.
    #[arg(long)]
    pub(crate) anonymous: bool,
    /// Load the certificates and tokens again whenever their files change. Without it, the node logs such a
    /// change, and loads the files at the next SIGHUP.
    #[arg(long)]
    pub(crate) reload_credentials: bool,
    /// Another host name that clients use for this server, for example that of a load balancer (repeatable).
    /// IP addresses, `localhost` and the advertised name are always allowed.
    #[arg(long, value_name = "HOST")]
    pub(crate) allow_host: Vec<String>,
    /// Let `GET /set` write, so that a browser's address bar is enough to try the server. Works only with
    /// HTTPS or a loopback address, because pages of other sites could otherwise write, too.
    #[arg(long, default_value_if("talk", "true", "true"))]
    pub(crate) browser_writes: bool,
    /// Address of the process that started this server. Clients of this server can then inject faults through
    /// it. `raft-kv cluster` sets this.
    #[arg(long, value_name = "IP:PORT", requires = "stop_on_stdin_eof", hide = true)]
    pub(crate) supervisor: Option<SocketAddr>,
    /// Bootstrap an empty data directory, and print what the node does. The talk's command line sets this.
    #[arg(long, hide = true)]
    pub(crate) talk: bool,
    /// Stop when standard input closes, which happens when the parent process ends.
    #[arg(long)]
    pub(crate) stop_on_stdin_eof: bool,
    #[command(flatten)]
    pub(crate) tuning: Tuning,
}

/// Returns the host of `HOST:PORT`, unless it stands for all addresses, which no client can connect to.
fn host(addr: &str) -> Option<&str> {
    let (host, _) = addr.rsplit_once(':')?;
    ip(host).is_none_or(|ip| !ip.is_unspecified()).then_some(host)
}

fn ip(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).parse().ok()
}

/// Returns whether a host is `localhost` or a loopback address.
pub(crate) fn is_local(host: &str) -> bool {
    host == "localhost" || ip(host).is_some_and(|ip| ip.is_loopback())
}

impl ServeOptions {
    /// Returns the address to advertise. If it has no host of its own, it gets another one of this node, if
    /// possible one that other machines reach.
    fn advertise(&self, given: Option<&String>, listening: SocketAddr) -> String {
        let addr = given.cloned().unwrap_or_else(|| listening.to_string());
        if host(&addr).is_some() {
            return addr;
        }
        let (http, raft) = (self.http_addr.to_string(), self.raft_addr.to_string());
        let others = [self.advertise_http_addr.as_deref(), Some(&http), self.raft_advertised(), Some(&raft)];
        let host = others.into_iter().flatten().filter_map(host).min_by_key(|host| is_local(host));
        let port = addr.rsplit(':').next().unwrap_or_default();
        format!("{}:{port}", host.unwrap_or("localhost"))
    }

    /// Returns the HTTP address to advertise to clients and other nodes.
    pub(crate) fn advertised(&self) -> String {
        self.advertise(self.advertise_http_addr.as_ref(), self.http_addr)
    }

    /// Returns the address at which other nodes reach this one.
    pub(crate) fn raft_advertised(&self) -> Option<&str> {
        self.advertise_raft_addr.as_deref().or(self.cluster.addr(self.id))
    }

    /// Returns the declaration of a restored copy, with its label if it has one.
    pub(crate) fn restored_copy(&self) -> Option<Option<&str>> {
        self.restored_copy.as_ref().map(Option::as_deref).filter(|label| !label.is_some_and(is_off))
    }

    fn etcd_advertised(&self) -> Option<String> {
        Some(self.advertise(self.advertise_etcd_addr.as_ref(), self.etcd_addr?))
    }

    /// Returns the host to advertise to etcd's clients.
    pub(crate) fn etcd_host(&self) -> Option<String> {
        host(&self.etcd_advertised()?).map(str::to_owned)
    }

    /// Returns the URL to advertise to etcd's clients.
    pub(crate) fn etcd_url(&self) -> Option<String> {
        let scheme = if self.etcd_certificate().is_some() { "https" } else { "http" };
        Some(format!("{scheme}://{}", self.etcd_advertised()?))
    }

    /// Returns whether etcd's clients may be on other machines, but only a loopback address is known for
    /// them.
    pub(crate) fn lacks_etcd_host(&self) -> bool {
        self.etcd_addr.is_some_and(|addr| addr.ip().is_unspecified())
            && self.advertise_etcd_addr.as_deref().and_then(host).is_none()
            && self.etcd_host().is_some_and(|host| is_local(&host))
    }

    /// Returns the certificate and the key of etcd's port, if it is encrypted.
    pub(crate) fn etcd_certificate(&self) -> Option<(&Path, &Path)> {
        let of_node = self.raft_cert.as_deref().zip(self.raft_key.as_deref()).filter(|_| self.https);
        self.etcd_addr.and(self.etcd_cert.as_deref().zip(self.etcd_key.as_deref()).or(of_node))
    }

    /// Returns the host names that clients may use, in addition to that of the HTTP address.
    pub(crate) fn allowed_hosts(&self) -> Vec<String> {
        self.allow_host.iter().filter(|host| !is_off(host)).cloned().chain(self.etcd_host()).collect()
    }

    /// Checks that the options fit together.
    ///
    /// # Errors
    /// Returns a message for the user if they don't.
    pub(crate) fn validate(&self) -> Result<(), String> {
        if self.talk {
            self.check_talk()?;
        }
        if self.raft_advertised().is_none() || (self.vouch && self.cluster.addr(self.id).is_none()) {
            let ids: Vec<String> = self.cluster.iter().map(|(id, _)| id.to_string()).collect();
            return Err(format!("--id {} is not among the nodes of --cluster: {}", self.id, ids.join(", ")));
        }
        if self.vouch && self.restored_copy().is_some() {
            return Err("--vouch can't be used with --restored-copy, because a copy has lost data".to_owned());
        }
        if self.http_addr.port() == 0 {
            return Err(format!("--http-addr {} has no port; the other nodes need one", self.http_addr));
        }
        if self.http_addr == self.raft_addr {
            return Err(format!("--http-addr and --raft-addr are both {}", self.raft_addr));
        }
        if let Some(addr) = self.etcd_addr.filter(|addr| [self.http_addr, self.raft_addr].contains(addr)) {
            return Err(format!("--etcd-addr needs an address of its own, not {addr}"));
        }
        let encrypted = self.https || self.plain_http;
        let mut addrs =
            [Some(self.http_addr), self.etcd_addr.filter(|_| self.etcd_cert.is_none())].into_iter().flatten();
        if let Some(addr) = addrs.find(|addr| !encrypted && !addr.ip().is_loopback()) {
            let https = if addr == self.http_addr { "--https" } else { "--https or --etcd-cert" };
            return Err(format!(
                "clients' data would reach {addr} without encryption: use {https}, or --plain-http if you trust the network",
            ));
        }
        if self.raft_ca.is_none() && !self.plain_text && !self.raft_addr.ip().is_loopback() {
            return Err(format!(
                "everyone who can reach {} could control the node: give it certificates with --raft-ca, or use \
                 --plain-text if you trust the network",
                self.raft_addr
            ));
        }
        let certified = [
            ("--etcd-client-ca", self.etcd_client_ca.is_some()),
            ("--etcd-client", !self.etcd_client.is_empty()),
            ("--etcd-require-cert", self.etcd_require_cert),
        ];
        let certified = certified.into_iter().find_map(|(option, is_set)| is_set.then_some(option));
        if let Some(option) = certified {
            if self.etcd_certificate().is_none() {
                return Err(format!("{option} needs encryption: add --etcd-cert and --etcd-key, or --https"));
            }
            if self.etcd_client_ca.is_none() && self.raft_ca.is_none() {
                return Err(format!("{option} needs the authority of the clients: add --etcd-client-ca"));
            }
        }
        if let Some(opening) = self.opening(certified).filter(|_| self.tokens.is_none() && !self.anonymous) {
            return Err(format!(
                "{opening} could read and change all data: require tokens with --tokens, or use --anonymous \
                 if you trust all of them"
            ));
        }
        self.tuning.check()
    }

    /// Checks that the talk's cluster is on this machine, and that the node has addresses of its own.
    fn check_talk(&self) -> Result<(), String> {
        let ServeOptions { id, http_addr: http, raft_addr: raft, cluster, .. } = self;
        let advertised = self.advertise_raft_addr.as_deref().map(|addr| (id.get(), addr));
        if let Some((other, addr)) =
            cluster.iter().chain(advertised).find(|(_, addr)| !host(addr).is_some_and(is_local))
        {
            return Err(format!(
                "node {other} is at {addr}, but the talk's command line accepts only loopback addresses, because \
                 it creates a cluster in an empty directory. For several machines, run `raft-kv bootstrap` once \
                 on each node, and then `raft-kv start`. To keep this node's data, only start it, with \
                 `--data-dir={}`",
                self.data_dir.display()
            ));
        }
        let own = cluster
            .addr(*id)
            .ok_or_else(|| format!("--raft_id={id} is not among the nodes of --raft_cluster"))?;
        let is_elsewhere = match own.parse::<SocketAddr>() {
            Ok(own) if !raft.ip().is_unspecified() => own != *raft,
            _ => !own.ends_with(&format!(":{}", raft.port())),
        };
        if is_elsewhere {
            return Err(format!(
                "--raft_addr is {raft}, but --raft_cluster says that node {id} is at {own}; each node needs its \
                 own --raft_id, --raft_addr and --http_addr"
            ));
        }
        match cluster.iter().find(|(_, addr)| *addr == http.to_string()) {
            Some((other, _)) => Err(format!(
                "--http_addr needs a port of its own: {http} is the Raft address of node {other}"
            )),
            None => Ok(()),
        }
    }

    /// Describes the clients that must not get all permissions by accident. `certified` is an option that
    /// makes etcd's port demand certificates.
    fn opening(&self, certified: Option<&str>) -> Option<String> {
        let http = self.http_addr;
        if let Some(option) = certified {
            return Some(format!("{option} protects only --etcd-addr, so all clients of {http}"));
        }
        let remote = [Some(http), self.etcd_addr].into_iter().flatten().find(|addr| !addr.ip().is_loopback());
        // A name of another machine for a loopback port is that of a proxy.
        let advertised = self.advertise_http_addr.as_deref().and_then(host);
        let mut names =
            self.allow_host.iter().map(String::as_str).filter(|name| !is_off(name)).chain(advertised);
        let has_proxy = self.plain_http || names.any(|name| !is_local(name));
        let proxied = has_proxy.then(|| format!("all clients of the proxy before {http}"));
        remote.map(|addr| format!("all clients of {addr}")).or(proxied)
    }

    /// Returns the options without those that change while the server runs.
    pub(crate) fn without_live(&self) -> ServeOptions {
        let tuning = Tuning { log_level: LogLevel::Info, ..self.tuning.clone() };
        let (raft_ca, raft_cert, raft_key, tokens) = (None, None, None, None);
        let (etcd_cert, etcd_key, etcd_client_ca) = (None, None, None);
        let rest = ServeOptions {
            etcd_client: Vec::new(),
            etcd_require_cert: false,
            anonymous: false,
            reload_credentials: false,
            ..self.clone()
        };
        ServeOptions {
            raft_ca,
            raft_cert,
            raft_key,
            etcd_cert,
            etcd_key,
            etcd_client_ca,
            tokens,
            tuning,
            ..rest
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        options: ServeOptions,
    }

    #[test]
    fn only_a_local_node_serves_anonymous_clients_unasked() {
        let validate = |more: &str| {
            let line = format!("start --id 1 --data-dir d --raft-addr 127.0.0.1:2 --cluster 1/kv:2 {more}");
            Line::parse_from(line.split_whitespace()).options.validate()
        };
        let (local, https) = ("--http-addr 127.0.0.1:1", "--raft-ca a --raft-cert b --raft-key c --https");
        let etcd = "--etcd-cert d --etcd-key e --etcd-addr";
        for right in [
            local.to_owned(),
            format!("{local} --plain-text --advertise-http-addr localhost:9"),
            format!("{local} {https} --etcd-addr [::1]:3"),
        ] {
            assert_eq!(validate(&right), Ok(()), "{right}");
        }
        for (open, named) in [
            (format!("--http-addr 10.0.0.1:1 {https}"), "all clients of 10.0.0.1:1 could"),
            ("--http-addr [::]:1 --plain-http".to_owned(), "all clients of [::]:1 could"),
            (format!("{local} --plain-http"), "the proxy before 127.0.0.1:1"),
            (format!("{local} --allow-host kv.example"), "the proxy before 127.0.0.1:1"),
            (format!("{local} --advertise-http-addr 10.0.0.1:443"), "the proxy before 127.0.0.1:1"),
            (format!("{local} {etcd} 10.0.0.1:3"), "all clients of 10.0.0.1:3 could"),
            (format!("{local} {etcd} 127.0.0.1:3 --etcd-client-ca f"), "--etcd-client-ca protects only"),
            (format!("{local} {https} --etcd-addr [::1]:3 --etcd-require-cert"), "clients of 127.0.0.1:1"),
        ] {
            let error = validate(&open).unwrap_err();
            assert!(error.contains(named) && error.contains("--tokens"), "{open}: {error}");
            for remedy in ["--tokens t", "--anonymous", "--anonymous --tokens t"] {
                assert_eq!(validate(&format!("{open} {remedy}")), Ok(()), "{open} {remedy}");
            }
        }
        let error = validate("--http-addr 10.0.0.1:1 --tokens t --plain-text").unwrap_err();
        assert!(error.contains("--plain-http"), "{error}");
    }

    #[test]
    fn clients_are_never_told_to_use_all_addresses() {
        for (http, own, more, expected, is_warned) in [
            ("0.0.0.0:1", "kv-1", "", "kv-1:1 http://kv-1:3", false),
            ("127.0.0.1:1", "10.0.0.1", "", "127.0.0.1:1 http://10.0.0.1:3", false),
            ("10.1.0.1:1", "10.0.0.1", "", "10.1.0.1:1 http://10.1.0.1:3", false),
            ("[::]:1", "kv-1", "--advertise-http-addr=outer:9", "outer:9 http://outer:3", false),
            (
                "[::]:1",
                "[fd00::1]",
                "--advertise-etcd-addr=0.0.0.0:9",
                "[fd00::1]:1 http://[fd00::1]:9",
                false,
            ),
            ("0.0.0.0:1", "127.0.0.1", "", "127.0.0.1:1 http://127.0.0.1:3", true),
            (
                "0.0.0.0:1",
                "0.0.0.0",
                "--advertise-etcd-addr=localhost:9",
                "localhost:1 http://localhost:9",
                false,
            ),
        ] {
            let line = format!(
                "start --id 1 --data-dir d --http-addr {http} --raft-addr 0.0.0.0:2 --cluster 1/{own}:2 \
                 --etcd-addr 0.0.0.0:3 {more}"
            );
            let Line { options } = Line::parse_from(line.split_whitespace());
            let told = format!("{} {}", options.advertised(), options.etcd_url().unwrap());
            assert_eq!((told.as_str(), options.lacks_etcd_host()), (expected, is_warned), "{line}");
        }
    }
}
