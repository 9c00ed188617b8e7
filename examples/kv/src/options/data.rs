//! Options of the commands that read and write data.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;
use raft_kv_client::client::ReadConsistency;

use super::Urls;

/// Options of `raft-kv get`.
#[derive(Clone, Debug, Args)]
pub(crate) struct GetOptions {
    #[command(flatten)]
    pub(crate) server: Server,
    #[command(flatten)]
    pub(crate) key: Key,
    #[command(flatten)]
    pub(crate) read: Read,
}

/// Options of `raft-kv put`.
#[derive(Clone, Debug, Args)]
pub(crate) struct PutOptions {
    #[command(flatten)]
    pub(crate) server: Server,
    #[command(flatten)]
    pub(crate) key: Key,
    /// New value. Without it, the value is read from standard input.
    #[arg(allow_negative_numbers = true)]
    pub(crate) value: Option<OsString>,
    /// Set the key only if this is its value.
    #[arg(long, value_name = "VALUE", allow_negative_numbers = true)]
    pub(crate) expect: Option<OsString>,
    /// Set the key only if it doesn't exist.
    #[arg(long, conflicts_with = "expect")]
    pub(crate) expect_absent: bool,
}

/// Options of `raft-kv delete`.
#[derive(Clone, Debug, Args)]
pub(crate) struct DeleteOptions {
    #[command(flatten)]
    pub(crate) server: Server,
    #[command(flatten)]
    pub(crate) key: Key,
    /// Remove the key only if this is its value.
    #[arg(long, value_name = "VALUE", allow_negative_numbers = true)]
    pub(crate) expect: Option<OsString>,
}

/// Options of `raft-kv list`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ListOptions {
    #[command(flatten)]
    pub(crate) server: Server,
    /// List only the keys that start with this text.
    #[arg(default_value = "", hide_default_value = true, allow_negative_numbers = true)]
    pub(crate) prefix: OsString,
    #[command(flatten)]
    pub(crate) read: Read,
}

/// Options of `raft-kv backup`.
#[derive(Clone, Debug, Args)]
pub(crate) struct BackupOptions {
    #[command(flatten)]
    pub(crate) server: Server,
    /// File to create, or - for standard output.
    pub(crate) file: PathBuf,
    /// Back up this node's local data without contacting a majority. Acknowledged writes may be missing.
    #[arg(long)]
    pub(crate) stale: bool,
}

/// Options of `raft-kv restore`.
#[derive(Clone, Debug, Args)]
pub(crate) struct RestoreOptions {
    #[command(flatten)]
    pub(crate) server: Server,
    /// Backup to read, or - for standard input.
    pub(crate) file: PathBuf,
    /// Merge the backup into a cluster that has keys. Keys that aren't in the backup remain unchanged, and so
    /// do locks (keys that have a lease in both the cluster and the backup). Exits with 3 if that skips any
    /// key.
    #[arg(long)]
    pub(crate) merge: bool,
    /// Continue just above the backup's revision, instead of far above it. Clients that have seen a later
    /// revision then miss changes without an error.
    #[arg(long)]
    pub(crate) keep_revision: bool,
}

/// Options of `raft-kv import`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ImportOptions {
    #[command(flatten)]
    pub(crate) server: Server,
    #[command(flatten)]
    pub(crate) etcd: EtcdOptions,
    /// Continue just above etcd's revision, instead of far above it. Clients that have seen a later revision
    /// then miss changes without an error.
    #[arg(long)]
    pub(crate) keep_revision: bool,
}

/// Options of `raft-kv export`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ExportOptions {
    #[command(flatten)]
    pub(crate) server: Server,
    #[command(flatten)]
    pub(crate) etcd: EtcdOptions,
    /// Export even if etcd's revision is below this cluster's. You must then restart all clients that cache
    /// revisions.
    #[arg(long)]
    pub(crate) allow_lower_revision: bool,
}

/// Options for connecting to etcd.
#[derive(Clone, Debug, Args)]
pub(crate) struct EtcdOptions {
    /// Client URLs of etcd's members, separated by commas. If one fails, the next is tried.
    #[arg(long, required = true, value_delimiter = ',', value_name = "http://HOST:PORT,…")]
    pub(crate) etcd: Vec<String>,
    /// CA certificate for verifying etcd.
    #[arg(long, value_name = "FILE")]
    pub(crate) etcd_ca: Option<PathBuf>,
    /// Client certificate to present to etcd.
    #[arg(long, value_name = "FILE", requires = "etcd_key", requires = "etcd_ca")]
    pub(crate) etcd_cert: Option<PathBuf>,
    /// Private key of this certificate.
    #[arg(long, value_name = "FILE", requires = "etcd_cert")]
    pub(crate) etcd_key: Option<PathBuf>,
    /// Name of an etcd user with access to all keys.
    #[arg(long, value_name = "NAME", requires = "etcd_password_file")]
    pub(crate) etcd_user: Option<String>,
    /// File with this user's password.
    #[arg(long, value_name = "FILE", requires = "etcd_user")]
    pub(crate) etcd_password_file: Option<PathBuf>,
}

/// Options of `raft-kv recover`.
#[derive(Clone, Debug, Args)]
pub(crate) struct RecoverOptions {
    /// Data directories of the nodes that survived, even if they are damaged or were set aside. Their intact
    /// parts are merged. Stop these nodes first.
    #[arg(required = true, value_name = "DIR")]
    pub(crate) survivors: Vec<PathBuf>,
    /// Data directory to create. Without it, the command only reports the survivors' log positions and
    /// damage.
    #[arg(long, value_name = "NEW-DIR")]
    pub(crate) to: Option<PathBuf>,
    /// Accept that acknowledged writes can be missing.
    #[arg(long, requires = "to")]
    pub(crate) yes: bool,
    /// Continue at the survivor's revision, instead of far above it. Clients that have seen a later revision
    /// then miss changes without an error.
    #[arg(long, requires = "to")]
    pub(crate) keep_revision: bool,
    /// Print the result, or the error, as one JSON object.
    #[arg(long)]
    pub(crate) json: bool,
}

/// A key, which can have any bytes.
#[derive(Clone, Debug, Args)]
pub(crate) struct Key {
    /// Name of the key.
    #[arg(allow_negative_numbers = true)]
    pub(crate) key: OsString,
    /// KEY is in base64, like `key_base64` in the output of `list --json`.
    #[arg(long)]
    pub(crate) key_base64: bool,
}

/// The servers to ask.
#[derive(Clone, Debug, Args)]
pub(crate) struct Server {
    /// URLs of nodes, separated by commas. If one doesn't respond, the next is tried [default: the nodes of
    /// your running `raft-kv cluster`, or else http://127.0.0.1:7001].
    #[arg(
        long,
        env = "RAFT_KV_URL",
        default_value = "",
        hide_default_value = true,
        value_name = "http://IP:PORT,…"
    )]
    pub(crate) url: Urls,
    /// Print the result, or the error, as one JSON object.
    #[arg(long)]
    pub(crate) json: bool,
}

/// How to read.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Read {
    /// Consistency of the read.
    #[arg(long, default_value = "linearizable", value_name = "HOW")]
    pub(crate) consistency: ReadConsistency,
}
