//! A follower whose state is on disk returns after an outage.

use super::late_jobs::Database;
use super::*;
use crate::OnDisk;

struct Databases {
    dir: TempDir,
    all: [Database; 3],
}

impl Site<OnDisk<Database>> for Databases {}

impl Cluster<OnDisk<Database>, Databases> {
    fn settings(&self, node: u64) -> NodeSettings {
        let members = (1..=3).map(|it| (it, format!("node:{it}")));
        let mut settings = NodeSettings::new(node, self.site.dir.path().join(node.to_string()), members);
        (settings.log, settings.snapshot_every) = (logging::with(logging::Level::Error, |_, _| ()), 2_000);
        settings
    }

    fn start(&mut self, node: u64) {
        let database = self.site.all[node as usize - 1].clone();
        let machine = on_disk([], || Ok(database.clone()));
        self.nodes.insert(node, Node::start(self.settings(node), machine, self.now).unwrap());
    }

    /// Runs for so many seconds, in which this node gets 1,000 writes each.
    fn run(&mut self, seconds: u32, writer: Option<u64>) {
        for _ in 0..20 * seconds {
            if let Some(node) = writer.and_then(|it| self.nodes.get_mut(&it)) {
                (0..50).for_each(|_| node.handle(self.now, Input::Request(Request::write("a", drop))));
            }
            self.within(Duration::from_millis(50), |_| None::<()>);
        }
    }
}

#[test]
fn it_gets_the_missed_entries_instead_of_the_database() {
    let mut cluster = Cluster::on(Databases { dir: scratch(), all: Default::default() });
    for node in 1..=3 {
        cluster.settings(node).bootstrap().unwrap();
        cluster.start(node);
    }
    cluster.run(5, None);
    let leader = cluster.nodes[&1].view(FIRST).unwrap().leader.unwrap().get();
    let follower = leader % 3 + 1;
    cluster.nodes.remove(&follower);
    cluster.run(6, Some(leader));
    cluster.start(follower);
    cluster.run(5, None);
    // These databases can't be copied.
    let [ahead, returned] = [leader, follower].map(|node| cluster.nodes[&node].status(FIRST).unwrap());
    assert!(ahead.snapshot > 3_000, "{ahead:?}");
    assert_eq!(returned.applied, ahead.applied);
}
