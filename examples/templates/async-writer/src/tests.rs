use std::collections::BTreeMap;

use raft_core::{Entry, HardState, RawNode, Storage, Term};

use super::*;

fn node(id: u64) -> NodeId {
    NodeId::new(id).unwrap()
}

fn open(directory: &Path, storage: &mut MemoryStorage) -> LogFile<PathBuf> {
    LogFile::open(directory.to_owned(), "log".to_owned(), storage).unwrap()
}

/// Reads a copy, because opening a log replaces its file.
fn read(path: &Path) -> MemoryStorage {
    let mut storage = MemoryStorage::new_cluster((1..=3).map(node));
    let directory = tempfile::tempdir().unwrap();
    std::fs::copy(path, directory.path().join("log")).unwrap();
    open(directory.path(), &mut storage);
    storage
}

fn job(number: u64, index: u64) -> Ready {
    let (term, index) = (Term::new(1), Index::new(index));
    let mut write = Ready::default();
    (write.number, write.must_sync) = (number, true);
    write.entries = vec![Entry::normal(term, index, format!("command {index}").into())].into();
    write.hard_state =
        Some(HardState { term, vote: Some(node(2)), commit: index.prev(), catching_up: false });
    write
}

/// All servers apply every command once and in the same order, and a second run continues from the files.
#[test]
fn a_restarted_cluster_continues_from_its_files() {
    let directory = tempfile::tempdir().unwrap();
    assert!(run(directory.path(), 200).unwrap_err().to_string().contains("bootstrap a new directory"));
    bootstrap(directory.path()).unwrap();
    for run_number in 1..=2 {
        assert!(bootstrap(directory.path()).unwrap_err().to_string().contains("just start it"));
        let outcome = run(directory.path(), 200).unwrap();
        assert_eq!(outcome.len(), 3);
        let (_, first, _) = &outcome[0];
        let mut times = BTreeMap::new();
        for command in first {
            *times.entry(command.clone()).or_insert(0) += 1;
        }
        assert_eq!(times.len(), 200);
        assert!(times.values().all(|count| *count == run_number), "{times:?}");
        for (id, applied, _) in &outcome {
            assert_eq!(applied, first, "node {id}");
        }
        for id in 1..=3 {
            let stored = read(&directory.path().join(format!("node-{id}.log")));
            let commands = stored.all_entries().filter_map(Entry::data);
            assert!(commands.eq(first), "node {id}");
        }
    }
}

#[test]
fn a_damaged_file_is_refused_and_its_node_rejoins_without_bootstrapping() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("node-2.log");
    bootstrap(directory.path()).unwrap();
    run(directory.path(), 20).unwrap();
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[50] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    assert!(run(directory.path(), 20).unwrap_err().to_string().contains("node-2.log is damaged"));

    std::fs::remove_file(&path).unwrap();
    drop(open_disks(directory.path()).unwrap());
    assert_eq!(read(&path).initial_state().unwrap().conf_state, ConfState::default());
    for total in [40, 60] {
        let outcome = run(directory.path(), 20).unwrap();
        assert!(outcome.iter().all(|(_, applied, _)| applied.len() == total && *applied == outcome[0].1));
    }
}

/// The writer writes all queued jobs with one sync, and reports them only once they can be read back.
#[test]
fn one_sync_covers_all_queued_jobs() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("log");
    let file = open(directory.path(), &mut MemoryStorage::default());
    let (jobs, queue) = mpsc::sync_channel(QUEUE);
    let (reporter, reports) = mpsc::channel();
    for number in 1..=5 {
        jobs.send(job(number, number)).unwrap();
    }
    let writer = thread::spawn(move || writer::run(node(1), file, &queue, &reporter));
    assert_eq!(reports.recv().unwrap().unwrap().1.last().unwrap().number, 5);
    assert_eq!(read(&path).last_index().unwrap(), Index::new(5));
    jobs.send(job(6, 6)).unwrap();
    assert_eq!(reports.recv().unwrap().unwrap().1.last().unwrap().number, 6);
    assert_eq!(read(&path).last_index().unwrap(), Index::new(6));
    drop(jobs);
    assert_eq!(writer.join().unwrap().0, [5, 1]);
}

/// Wherever a crash cuts the file, all complete frames remain and a node can start from them.
#[test]
fn a_torn_tail_is_cut_off() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("log");
    let mut file = open(directory.path(), &mut MemoryStorage::default());
    let mut ends = vec![0];
    for number in 1..=3 {
        file.write(&[job(number, number)]).unwrap();
        ends.push(std::fs::metadata(&path).unwrap().len());
    }
    let bytes = std::fs::read(&path).unwrap();
    for length in 0..=bytes.len() {
        let whole = ends.iter().rposition(|end| *end <= length as u64).unwrap();
        let mut torn = bytes[..length].to_vec();
        // The file system may have extended the file before it wrote the data.
        torn.resize(bytes.len(), 0);
        for torn in [&bytes[..length], &torn] {
            std::fs::write(&path, torn).unwrap();
            let mut storage = MemoryStorage::new_cluster([node(2)]);
            drop(open(directory.path(), &mut storage));
            assert_eq!(storage.last_index().unwrap(), Index::new(whole as u64), "cut at {length}");
            assert_eq!(std::fs::metadata(&path).unwrap().len(), ends[whole]);
            RawNode::builder(Config::new(node(2), 0)).start(storage).unwrap();
        }
    }
}
