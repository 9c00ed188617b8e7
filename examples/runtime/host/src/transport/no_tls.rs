//! Takes the place of `tls` in a build without encryption.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;

use raft_proto::NodeId;
use slog::Logger;
use tokio::sync::watch;

use super::stream::{Connection, Stream};
use crate::files::{CertificateError, TlsFiles};

pub(crate) type PeerCertificate = Infallible;

/// Has no value, because certificates can't be loaded.
pub(crate) enum Tls {}

impl Tls {
    /// # Errors
    /// Always returns an error, which names the missing feature.
    pub(crate) fn load(_: &TlsFiles) -> Result<Tls, String> {
        Err("this program can't use certificates: build raft-host with its feature `aws-lc-rs` or `ring`"
            .to_owned())
    }

    pub(crate) fn check(&self, _: NodeId) -> Result<(), CertificateError> {
        match *self {}
    }

    pub(crate) fn expires(&self) -> Option<u64> {
        match *self {}
    }

    pub(crate) async fn connect(&self, _: impl Connection, _: NodeId) -> io::Result<Stream> {
        match *self {}
    }

    pub(crate) async fn accept(&self, _: impl Connection) -> io::Result<(Stream, PeerCertificate)> {
        match *self {}
    }
}

pub(crate) fn belongs_to(cert: &PeerCertificate, _: NodeId) -> bool {
    match *cert {}
}

pub(crate) async fn remind(_: NodeId, _: watch::Receiver<Option<Arc<Tls>>>, _: Logger) {}
