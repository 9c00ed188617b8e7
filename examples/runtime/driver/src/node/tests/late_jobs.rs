//! A node ends while a pool still has one of its jobs.

use std::sync::Mutex;

use std::sync::Arc;

use super::*;
use crate::disk::DiskError;
use crate::{Batch, DurableMachine, OnDisk, Record};

/// A database that several nodes can open at once. It holds only their records.
#[derive(Clone, Default)]
pub(super) struct Database(Arc<Mutex<BTreeMap<u32, Vec<u8>>>>);

impl DurableMachine for Database {
    type Output = ();

    fn has_data(&mut self) -> io::Result<bool> {
        Ok(false)
    }

    fn records(&mut self) -> io::Result<Vec<Record>> {
        Ok(self.0.lock().unwrap().clone().into_iter().map(|(key, value)| Record { key, value }).collect())
    }

    fn apply(&mut self, batch: &mut Batch<'_, ()>) -> io::Result<()> {
        let changed = batch.run(|_, _| Ok(()))?;
        self.0.lock().unwrap().extend(changed.into_iter().map(|record| (record.key, record.value)));
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn snapshot(&mut self) -> io::Result<WriteSnapshot> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn install(&mut self, _: &mut dyn Read) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

fn first_apply_job(node: &mut Node<OnDisk<Database>>) -> Job {
    node.handle(Duration::ZERO, Input::Request(Request::write("a", drop)));
    loop {
        let now = node.next_deadline();
        assert!(now.as_secs() < 60);
        match node.poll(now).unwrap() {
            Some(Action::Run(job)) if job.kind() == JobKind::Apply => return job,
            Some(Action::Run(job)) => node.handle(now, Input::Done(job.run())),
            _ => {}
        }
    }
}

#[test]
fn no_successor_starts_while_a_job_can_change_the_state_on_disk() {
    for end in ["stop", "drop", "restart"] {
        let (dir, database) = (scratch(), Database::default());
        let settings = NodeSettings::new(1, dir.path(), [(1, "node:1")]);
        settings.bootstrap().unwrap();
        let machine = || on_disk([], || Ok(database.clone()));
        let start = || Node::start(settings.clone(), machine(), Duration::ZERO);
        let mut node = start().unwrap();
        let late = first_apply_job(&mut node);
        match end {
            "stop" => node.stop().unwrap(),
            "drop" => drop(node),
            _ => assert!(node.restart(machine(), Duration::ZERO).is_err()),
        }
        assert!(matches!(start(), Err(StartError::Disk(DiskError::Locked { .. }))), "{end}");
        drop(late.run());
        start().unwrap();
    }
}
