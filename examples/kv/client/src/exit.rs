use std::fmt;

/// An error that ends a command.
#[derive(Debug)]
pub enum Exit {
    /// The command line is invalid or can't be carried out as given. Exit code 2.
    Usage(String),
    /// Something failed. Exit code 1.
    Failed(String),
    /// The key doesn't exist, or doesn't have the expected state. Exit code 3.
    No(String),
    /// Nothing was done, because the cluster can't serve the request now. Exit code 4.
    Unavailable(String),
    /// The request may have taken effect, or still may. Exit code 5.
    Unknown(String),
    /// The output isn't read any more, as in `raft-kv list | head`. Exit code 0, without a message.
    Unread,
}

impl Exit {
    /// Creates an [`Exit::Usage`].
    pub fn usage(message: impl fmt::Display) -> Exit {
        Exit::Usage(message.to_string())
    }

    /// Creates an [`Exit::Failed`].
    pub fn failed(message: impl fmt::Display) -> Exit {
        Exit::Failed(message.to_string())
    }

    /// Returns the exit code of the program.
    pub fn code(&self) -> u8 {
        match self {
            Exit::Unread => 0,
            Exit::Failed(_) => 1,
            Exit::Usage(_) => 2,
            Exit::No(_) => 3,
            Exit::Unavailable(_) => 4,
            Exit::Unknown(_) => 5,
        }
    }

    /// Returns the reason, for people.
    pub fn message(&self) -> &str {
        match self {
            Exit::Failed(message)
            | Exit::Usage(message)
            | Exit::No(message)
            | Exit::Unavailable(message)
            | Exit::Unknown(message) => message,
            Exit::Unread => "the output isn't read any more",
        }
    }
}
