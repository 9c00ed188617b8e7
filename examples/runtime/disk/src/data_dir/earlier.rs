//! Recognises data directories whose log is in the database redb. They would look corrupt otherwise.

use std::path::Path;

use crate::error::DiskError;

/// The file that contains such a log.
const REDB_LOG: &str = "log.redb";

/// Checks that the directory has no log in redb.
pub(super) fn refuse(dir: &Path) -> Result<(), DiskError> {
    if dir.join(REDB_LOG).exists() { Err(DiskError::Redb { dir: dir.to_path_buf() }) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use raft_proto::NodeId;

    use crate::{Disk, Identity, Options};

    #[test]
    fn data_in_redb_is_recognised_and_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let identity = "raft-kv data folder\nformat 1\nnode 1\ncluster raft-kv\nchecksum 0123456789abcdef\n";
        let files = [("IDENTITY", identity), ("log.redb", "redb"), ("ACKNOWLEDGED", "1")];
        for (name, content) in files {
            fs::write(dir.path().join(name), content).unwrap();
        }
        let owner = Identity { node: NodeId::new(1).unwrap(), cluster: "raft-kv".to_owned() };
        let errors = [
            Disk::open(dir.path(), &owner, Options::default()).unwrap_err(),
            Disk::open_existing(dir.path()).unwrap_err(),
        ];
        for error in errors.map(|error| error.to_string()) {
            assert!(error.contains("data of an early version") && error.contains("Keep it"), "{error}");
        }
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), files.len());
        for (name, content) in files {
            assert_eq!(fs::read_to_string(dir.path().join(name)).unwrap(), content);
        }
    }
}
