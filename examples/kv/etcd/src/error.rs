//! The errors of etcd's protocol. Clients decide by their code and exact text.

use std::borrow::Cow;
use std::fmt;

/// A status code of gRPC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(i32)]
pub enum Code {
    /// The request was cancelled.
    Cancelled = 1,
    /// The error has no other code.
    Unknown = 2,
    /// The request is invalid, whatever the state of the store.
    InvalidArgument = 3,
    /// The lease or member doesn't exist.
    NotFound = 5,
    /// The client isn't allowed to do this.
    PermissionDenied = 7,
    /// A limit is exceeded.
    ResourceExhausted = 8,
    /// The state of the cluster forbids the request.
    FailedPrecondition = 9,
    /// The revision or duration is outside the valid range.
    OutOfRange = 11,
    /// The server doesn't support the request.
    Unimplemented = 12,
    /// The server has a fault.
    Internal = 13,
    /// The server can't answer now. For a write, this can also mean that the outcome is unknown.
    Unavailable = 14,
    /// Data was lost.
    DataLoss = 15,
    /// The client's credentials are missing or invalid.
    Unauthenticated = 16,
}

/// An error with its code and text. The constants are etcd's own errors.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Error {
    /// The status code.
    pub code: Code,
    /// The message.
    pub text: Cow<'static, str>,
}

macro_rules! errors {
    ($($(#[$doc:meta])* $name:ident = $code:ident $text:literal;)*) => {
        impl Error {
            $(
                $(#[$doc])*
                pub const $name: Error = Error::of(Code::$code, concat!("etcdserver: ", $text));
            )*
        }
    };
}

errors! {
    /// The request has no key.
    EMPTY_KEY = InvalidArgument "key is not provided";
    /// A put should keep the value or lease of a key that doesn't exist.
    KEY_NOT_FOUND = InvalidArgument "key not found";
    /// A put has a value, but should keep the old one.
    VALUE_PROVIDED = InvalidArgument "value is provided";
    /// A put has a lease, but should keep the old one.
    LEASE_PROVIDED = InvalidArgument "lease is provided";
    /// A transaction has too many operations.
    TOO_MANY_OPS = InvalidArgument "too many operations in txn request";
    /// A transaction changes a key twice.
    DUPLICATE_KEY = InvalidArgument "duplicate key given in txn request";
    /// The sort order or target is unknown.
    INVALID_SORT_OPTION = InvalidArgument "invalid sort option";
    /// The request exceeds the size limit.
    REQUEST_TOO_LARGE = InvalidArgument "request is too large";
    /// The revision was compacted.
    COMPACTED = OutOfRange "mvcc: required revision has been compacted";
    /// The revision doesn't exist yet.
    FUTURE_REVISION = OutOfRange "mvcc: required revision is a future revision";
    /// The store has reached its limit.
    NO_SPACE = ResourceExhausted "mvcc: database space exceeded";
    /// The server has too many requests in flight.
    TOO_MANY_REQUESTS = ResourceExhausted "too many requests";
    /// The lease doesn't exist.
    LEASE_NOT_FOUND = NotFound "requested lease not found";
    /// The id belongs to another lease.
    LEASE_EXISTS = FailedPrecondition "lease already exists";
    /// The lease would last too long.
    LEASE_TTL_TOO_LARGE = OutOfRange "too large lease TTL";
    /// The client isn't allowed to do this.
    PERMISSION_DENIED = PermissionDenied "permission denied";
    /// The user doesn't exist, or the password is wrong.
    AUTH_FAILED = InvalidArgument "authentication failed, invalid user ID or password";
    /// The client has sent no token.
    USER_EMPTY = InvalidArgument "user name is empty";
    /// The client's token is invalid.
    INVALID_AUTH_TOKEN = Unauthenticated "invalid auth token";
    /// The server has no users and roles.
    AUTH_NOT_ENABLED = FailedPrecondition "authentication is not enabled";
    /// There is no leader.
    NO_LEADER = Unavailable "no leader";
    /// The leader changed while it processed the request.
    LEADER_CHANGED = Unavailable "leader changed";
    /// The node isn't a member of the cluster.
    MEMBER_REMOVED = Unavailable "the member has been permanently removed from the cluster";
    /// The server is about to stop.
    STOPPED = Unavailable "server stopped";
    /// The request timed out. The outcome of a write is unknown.
    TIMEOUT = Unavailable "request timed out";
    /// The leader failed during the request. The outcome of a write is unknown.
    TIMEOUT_LEADER_FAILED = Unavailable "request timed out, possibly due to previous leader failure";
    /// The connection to the leader failed. The outcome of a write is unknown.
    TIMEOUT_CONNECTION_LOST = Unavailable "request timed out, possibly due to connection lost";
}

impl Error {
    /// The client's deadline has passed. The outcome of a write is unknown. Its [status](Error::status) is
    /// gRPC's `DEADLINE_EXCEEDED`, for which [`Code`] has no variant because programs match it exhaustively.
    pub const DEADLINE_EXCEEDED: Error = Error::of(Code::Cancelled, "context deadline exceeded");

    /// Returns the number of the status code that the client gets.
    pub fn status(&self) -> i32 {
        if *self == Error::DEADLINE_EXCEEDED { 4 } else { self.code as i32 }
    }

    /// Creates an error with a text of its own.
    pub fn new(code: Code, text: impl Into<Cow<'static, str>>) -> Error {
        Error { code, text: text.into() }
    }

    const fn of(code: Code, text: &'static str) -> Error {
        Error { code, text: Cow::Borrowed(text) }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for Error {}
