//! Events, jobs on the leader, and the moment from which a cluster can lose a node.

use std::pin::pin;

use raft_host::{Event, LinkFault, Term, WriteOptions};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::*;

/// The time for which a test watches that something doesn't happen.
const WATCHED: Duration = Duration::from_millis(300);

#[tokio::test]
async fn the_events_end_with_the_node_which_then_no_longer_leads() {
    let site = Site::new(1).await;
    let node = site.run::<InMemory>().await.remove(0);
    let mut events = node.events();
    assert!(matches!(events.next().await, Some(Event::View(view)) if view.role == RoleKind::Leader));
    assert!(matches!(events.next().await, Some(Event::Members(members)) if members.voters == [id(1)]));
    assert!(matches!(events.next().await, Some(Event::Applied(_))));
    let written = node.write_with("+1", WriteOptions::new()).await.unwrap();
    assert_eq!(events.next().await, Some(Event::Applied(written.index)));

    node.stop().await.unwrap();
    let view = node.view();
    assert_eq!((view.role, view.leader), (RoleKind::Follower, None));
    assert_eq!([events.next().await, events.next().await], [Some(Event::View(view)), None]);
    assert_eq!(node.while_leading(|_, _| async {}).await, None);
    assert_eq!(soon(node.ready()).await, Err("the node has stopped".to_owned()));
}

/// Reports that a job has ended.
struct Running(mpsc::UnboundedSender<String>, usize);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.send(format!("{} ends", self.1)).unwrap();
    }
}

#[tokio::test]
async fn a_job_follows_the_leadership_and_waits_for_the_earlier_entries() {
    let (site, nodes) = cluster::<InMemory>(3).await;
    let (log, mut lines) = mpsc::unbounded_channel();
    let jobs: Vec<_> = (1..)
        .zip(nodes.clone())
        .map(|(number, node)| {
            let log = log.clone();
            tokio::spawn(async move {
                let job = |_, _: Term| {
                    log.send(format!("{number} begins at {}", node.read_stale(InMemory::count))).unwrap();
                    let running = Running(log.clone(), number);
                    async move {
                        std::future::pending::<()>().await;
                        drop(running)
                    }
                };
                node.while_leading(job).await
            })
        })
        .collect();
    assert_eq!(lines.recv().await.unwrap(), "1 begins at 0");
    site.places[1].applying.set_closed(true);
    nodes[0].write("+1").await.unwrap();
    nodes[0].transfer(Some(id(2)), deadline()).await.unwrap();
    assert_eq!(lines.recv().await.unwrap(), "1 ends");
    assert!(timeout(WATCHED, lines.recv()).await.is_err());
    site.places[1].applying.set_closed(false);
    assert_eq!(soon(lines.recv()).await.unwrap(), "2 begins at 1");
    stop(nodes).await;
    assert_eq!(lines.recv().await.unwrap(), "2 ends");
    for job in jobs {
        assert_eq!(job.await.unwrap(), None);
    }
}

#[tokio::test]
async fn a_cluster_of_three_is_ready_only_once_all_have_caught_up() {
    let (site, mut nodes) = cluster::<InMemory>(3).await;
    // The third node returns with an empty disk, and can't catch up.
    stop(nodes.pop()).await;
    fs::remove_dir_all(site.data_dir(3)).unwrap();
    nodes[0].set_link_faults([((id(1), id(3)), LinkFault::Cut)].into());
    let written = nodes[0].write_with("+1", WriteOptions::new()).await.unwrap();
    nodes.push(site.start(3).await);
    until("the connections", async || nodes[0].links().iter().all(|link| link.connected)).await;
    {
        let mut ready = pin!(nodes[1].ready());
        assert!(timeout(WATCHED, &mut ready).await.is_err());
        nodes[0].set_link_faults([].into());
        soon(ready).await.unwrap();
    }
    let returned = status(&nodes[2]).await;
    assert_eq!(returned.standing, "full");
    assert!(returned.commit >= written.index.get());
    stop(nodes).await;
}
