//! One measurement: a new cluster, one fault, and the way back to health.

use std::collections::BTreeSet;
use std::time::Duration;

use raft_kv_client::Exit;
use raft_live::machines::{Condition, Damage};
use tokio::time::Instant;

use crate::clients::NODES;
use crate::cluster::Cluster;
use crate::table::{Case, Fault, Outcome, Role, System};

/// The duration of a fault that ends.
const FAULT_TIME: Duration = Duration::from_secs(20);
/// The time that a node gets to become healthy before an operator steps in.
const RECOVERY_TIME: Duration = Duration::from_secs(20);
/// The time that a restored copy gets to form a majority with a stale node.
const TIME_ALONE: Duration = Duration::from_secs(12);

struct Trial<'a> {
    cluster: &'a mut Cluster,
    case: Case,
    /// The node with the fault.
    victim: u64,
    /// The leader, unless the victim leads.
    witness: u64,
    /// A follower. Some faults only do harm if it has missed writes.
    third: u64,
    /// The time from which pauses count.
    began: Instant,
    outcome: Outcome,
}

pub(crate) async fn run(cluster: &mut Cluster, case: Case) -> Result<Outcome, Exit> {
    let created = Instant::now();
    NODES.into_iter().try_for_each(|id| cluster.start(id))?;
    cluster.serve(&NODES).await?;
    if case.fault == Fault::FullDisk {
        NODES.into_iter().try_for_each(|id| cluster.machines.set_small_disk(id, true))?;
        NODES.into_iter().try_for_each(|id| cluster.start(id))?;
        cluster.serve(&NODES).await?;
    }
    let leader = cluster.leader(&NODES).await?;
    let (witness, third, outcome) = (leader % 3 + 1, (leader + 1) % 3 + 1, Outcome::default());
    let mut trial = Trial { cluster, case, victim: leader, witness, third, began: Instant::now(), outcome };
    trial.choose_victim(leader);
    trial.inject(created).await?;
    trial.recover().await
}

impl Trial<'_> {
    /// Swaps the victim and the witness, one of which leads, if the victim has the wrong role.
    fn choose_victim(&mut self, leader: u64) {
        if (self.victim == leader) != (self.case.role == Role::Leader) {
            std::mem::swap(&mut self.victim, &mut self.witness);
        }
    }

    async fn inject(&mut self, created: Instant) -> Result<(), Exit> {
        let victim = self.victim;
        match self.case.fault {
            Fault::FlippedBit => self.flip_bit().await,
            Fault::DamagedFile => self.restart_with(Damage::Flipped, created),
            Fault::TruncatedFile => self.restart_with(Damage::Truncated, created),
            Fault::MissingFile => self.restart_with(Damage::Missing, created),
            Fault::SlowSyncs => self.endure(Condition::SlowSyncs).await,
            Fault::HungMachine => self.hang().await,
            Fault::DeclaredCopy | Fault::UndeclaredCopy => self.restore_copy().await,
            Fault::WipedDisk => self.cluster.machines.wipe(victim).and_then(|()| self.cluster.start(victim)),
            Fault::FullDisk => self.endure(Condition::FullDisk).await,
            Fault::Pause => self.endure(Condition::Paused).await,
            Fault::OneWayOut => self.cut(&|from, _| from == victim).await,
            Fault::OneWayIn => self.cut(&|_, to| to == victim).await,
            Fault::LargePackets => self.endure(Condition::LargePacketsLost).await,
        }
    }

    /// Flips a bit in an entry that the third node needs when it returns.
    async fn flip_bit(&mut self) -> Result<(), Exit> {
        self.cluster.machines.kill(self.third);
        let (missed, pair) = (Instant::now(), [self.victim, self.witness]);
        self.cluster.serve(&pair).await?;
        // A restart empties caches, as many more writes would.
        pair.into_iter().try_for_each(|id| self.cluster.start(id))?;
        self.cluster.serve(&pair).await?;
        let leader = self.cluster.leader(&pair).await?;
        self.choose_victim(leader);
        self.cluster.damage(self.victim, Damage::Flipped, missed)?;
        self.began = Instant::now();
        self.cluster.start(self.third)?;
        self.hold().await?;
        // Damage that is still unnoticed shows at the next start.
        self.cluster.start(self.victim)
    }

    fn restart_with(&mut self, damage: Damage, created: Instant) -> Result<(), Exit> {
        self.cluster.machines.kill(self.victim);
        self.cluster.damage(self.victim, damage, created)?;
        self.cluster.start(self.victim)
    }

    async fn hang(&mut self) -> Result<(), Exit> {
        match self.case.system {
            System::RaftKv => {
                self.cluster.machines.hang(self.victim, FAULT_TIME)?;
                self.hold().await?;
            }
            // etcd applies nothing while its database commits. Its log goes on.
            System::Etcd => self.endure(Condition::StuckSyncs("member/snap/db")).await?,
        }
        self.check_victim_stalled()
    }

    /// Lets the victim forget writes that only the witness has too, and meet the third node first.
    async fn restore_copy(&mut self) -> Result<(), Exit> {
        let Trial { victim, witness, third, .. } = *self;
        self.cluster.machines.copy(victim)?;
        self.cluster.machines.kill(third);
        self.cluster.serve(&[victim, witness]).await?;
        self.cluster.machines.kill(witness);
        self.cluster.machines.restore(victim)?;
        if self.case.fault == Fault::DeclaredCopy {
            self.cluster.machines.cluster[victim].add_flag("--restored-copy=once");
        }
        self.cluster.start(victim)?;
        self.cluster.start(third)?;
        if self.case.fault == Fault::DeclaredCopy {
            self.cluster.supervise(TIME_ALONE).await?;
        } else {
            // The new history grows longer than the old one, so its length doesn't give it away.
            for _ in 0..3 {
                self.cluster.serve(&[victim, third]).await?;
            }
            check_effect(self.cluster.clients.lost(third).await.is_some_and(|lost| !lost.is_empty()))?;
        }
        // No system can serve safely before the witness returns.
        self.began = Instant::now();
        self.cluster.start(witness)
    }

    async fn cut(&mut self, chosen: &dyn Fn(u64, u64) -> bool) -> Result<(), Exit> {
        self.cluster.machines.cut(true, chosen)?;
        self.hold().await?;
        self.cluster.machines.cut(false, chosen)?;
        self.check_victim_stalled()
    }

    async fn endure(&mut self, condition: Condition) -> Result<(), Exit> {
        self.cluster.machines.begin(self.victim, condition)?;
        if condition == Condition::FullDisk {
            tokio::spawn(self.cluster.clients.clone().use_up_reserves(self.witness));
        }
        self.hold().await?;
        check_effect(self.cluster.machines.has_effect(self.victim, condition)?)?;
        self.cluster.machines.end(self.victim, condition)
    }

    /// Lets a fault last, and notes when a slow or stuck leader is replaced.
    async fn hold(&mut self) -> Result<(), Exit> {
        while self.began.elapsed() < FAULT_TIME {
            self.cluster.supervise(Duration::from_millis(400)).await?;
            if self.case.needs_successor()
                && self.outcome.succession.is_none()
                && self.cluster.clients.leader(&[self.witness, self.third]).await.is_some()
            {
                self.outcome.succession = Some(self.began.elapsed().as_secs_f64());
            }
        }
        Ok(())
    }

    fn check_victim_stalled(&self) -> Result<(), Exit> {
        check_effect(
            self.cluster.clients.pause(self.victim, &(self.began..Instant::now())) > FAULT_TIME * 3 / 4,
        )
    }

    /// Waits for health, replaces the nodes that don't regain it, and counts the cost.
    async fn recover(self) -> Result<Outcome, Exit> {
        let Trial { cluster, case, witness, third, began, mut outcome, .. } = self;
        let unhealthy = cluster.unhealthy(&NODES, 5, RECOVERY_TIME).await?;
        let mut others = vec![third, witness];
        if case.fault == Fault::UndeclaredCopy {
            let has_stopped =
                unhealthy.contains(&witness) && cluster.clients.since(witness, began).is_empty();
            outcome.detected = Some(has_stopped && cluster.reports_divergence(witness));
            // The witness must not serve.
            others.pop();
        }
        let period = began..Instant::now();
        let pause = others.iter().map(|id| cluster.clients.pause(*id, &period)).max();
        outcome.pause = pause.unwrap_or_default().as_secs_f64();
        let healthy = NODES.into_iter().find(|id| !unhealthy.contains(id));
        let healthy = healthy.ok_or_else(|| Exit::failed("no node has recovered"))?;
        for id in unhealthy {
            outcome.manual_steps += cluster.replace(id, healthy).await?;
        }
        let mut lost = BTreeSet::new();
        for id in NODES {
            let keys = cluster.clients.lost(id).await;
            lost.extend(keys.ok_or_else(|| Exit::failed(format!("the keys of node {id} can't be read")))?);
        }
        Ok(Outcome { lost: lost.len(), ..outcome })
    }
}

fn check_effect(has_effect: bool) -> Result<(), Exit> {
    if has_effect { Ok(()) } else { Err(Exit::failed("the fault had no effect")) }
}
