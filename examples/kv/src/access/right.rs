//! The rights of clients.

use std::str::FromStr;

use clap::ValueEnum;

/// A right, which includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Right {
    /// Read keys, values and the state of the cluster.
    Read,
    /// Also change keys.
    Write,
    /// Also administer the cluster: members, leader, quota and alarms.
    Admin,
}

/// The reason why a client may not make a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Denied {
    NoToken,
    UnknownToken,
    /// The client is known, but lacks the right.
    Insufficient,
}

impl Right {
    /// Checks that this right includes another one.
    pub(crate) fn allows(self, needed: Right) -> Result<(), Denied> {
        if self >= needed { Ok(()) } else { Err(Denied::Insufficient) }
    }

    /// Returns the name that a client's certificate has to have for this right.
    pub(crate) fn host(self) -> &'static str {
        match self {
            Right::Read => "read.raft",
            Right::Write => "write.raft",
            Right::Admin => "admin.raft",
        }
    }
}

/// The right of the certificates with a common name: `RIGHT:NAME`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Grant {
    pub(super) right: Right,
    /// The common name, or `*` for all others.
    pub(super) name: String,
}

impl FromStr for Grant {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Grant, &'static str> {
        let parsed = text.split_once(':').and_then(|(right, name)| {
            // openssl prints `CN=name`.
            let name = name.trim().trim_start_matches("CN=").to_owned();
            Some(Grant { right: Right::from_str(right.trim(), false).ok()?, name })
        });
        parsed.filter(|grant| !grant.name.is_empty()).ok_or(
            "expected `read`, `write` or `admin`, a colon and a common name: write:kube-apiserver-etcd-client",
        )
    }
}
