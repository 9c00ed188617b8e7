//! `raft-kv recover`: a new cluster from the survivors of a lost one.

use std::ops::RangeInclusive;
use std::path::Path;
use std::time::SystemTime;

use raft_host::backup::{BackupError, NewCluster, Recovery};
use raft_host::disk::{Identity, Remains, withdraw_restored};
use raft_host::{GroupId, Index, NodeId};
use raft_kv::command::import::far_above;
use raft_kv::machine::Machine;
use serde_json::{Value, json};

use crate::Exit;
use crate::options::RecoverOptions;
use crate::output::{print, remark, show};

const GROUP: GroupId = GroupId::FIRST;

/// Runs `raft-kv withdraw-copy`.
///
/// # Errors
/// Returns an error if the node is running, or if there is nothing to withdraw.
pub(crate) fn withdraw_copy(dir: &Path) -> Result<(), Exit> {
    if !dir.is_dir() {
        return Err(Exit::usage(format!("{} is not a directory", dir.display())));
    }
    if withdraw_restored(dir).map_err(Exit::failed)? {
        return print(b"The declaration is withdrawn. Start the node without restored-copy.\n");
    }
    Err(Exit::usage(format!("{} isn't declared a copy, or its repair has moved the files", dir.display())))
}

/// Runs `raft-kv recover`.
///
/// # Errors
/// Returns an error if a survivor can't be read, if no recovery is necessary or confirmed, or if the new data
/// directory can't be created.
pub(crate) fn run(options: &RecoverOptions) -> Result<(), Exit> {
    let say = |text: &str| if options.json { Ok(()) } else { print(format!("{text}\n").as_bytes()) };
    let mut survivors = Vec::new();
    for dir in &options.survivors {
        let survivor = read(dir)?;
        say(&survivor.to_string())?;
        survivors.push(survivor);
    }
    let recovery = Recovery::merge(survivors).map_err(|error| match error {
        BackupError::Merge(why) => Exit::usage(why.to_string()),
        error => Exit::failed(error),
    })?;
    if recovery.is_unnecessary() {
        return Err(Exit::usage(format!(
            "nothing is lost, because a majority of the voters {} is here: start these nodes as usual. If these \
             are copies from different moments, recover from the one with the highest position alone",
            recovery.first().voters().iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
        )));
    }
    say(&format!("\n{recovery}"))?;
    let (merged, bounds) =
        (recovery.first().merged(), |it: &RangeInclusive<Index>| [it.start().get(), it.end().get()]);
    let mut result = json!({
        "survivors": recovery.remains().iter().map(to_json).collect::<Value>(),
        "index": merged.last().index.get(),
        "gaps": merged.gaps().iter().map(bounds).collect::<Vec<_>>(),
        "lost": merged.lost().as_ref().map(bounds),
        "complete": recovery.is_complete(),
    });
    let Some(to) = options.to.as_deref() else {
        say(
            "\nIf other nodes survived on other machines, run this command there, too. Continue where the\n\
             position is the highest: add --to with a new data directory. If files are damaged, copy all\n\
             directories to one machine, and name them together.",
        )?;
        return if options.json { show(true, &result, "") } else { Ok(()) };
    };
    if !options.yes {
        return Err(Exit::usage("nothing was changed; add --yes to accept this and begin a new cluster"));
    }
    let unnamed = NodeId::new(1).map(|node| Identity { node, cluster: "raft-kv".to_owned() });
    let (owner, old) = recovery
        .best()
        .or(unnamed.as_ref().zip(recovery.remains().first().map(Remains::path)))
        .ok_or_else(|| Exit::usage("name the data directory of a survivor"))?;
    if recovery.best().is_none() {
        say("No file IDENTITY is intact, so the new directory needs --id 1 --cluster-id raft-kv.")?;
    }
    let (mut keys, mut revision) = (0, 0);
    let adjust = |_, machine: &mut Machine| {
        let before = machine.view().map_or(0, |view| view.revision());
        let raised = (!options.keep_revision).then(|| far_above(before, SystemTime::now()));
        machine.begin_cluster(raised);
        (keys, revision) = (machine.len(), raised.unwrap_or(before));
    };
    // The survivor with the highest position needn't have the lowest id.
    let cluster = NewCluster::new(owner.node, to).name(&owner.cluster).check_first_start(false);
    let cluster = cluster.on_progress(|now| _ = say(&format!("copied {} MiB", now.bytes >> 20)));
    cluster.recover_with(&recovery, |_, _| Ok(Machine::new()), adjust).map_err(Exit::failed)?;
    for (name, value) in
        [("from", json!(old)), ("to", json!(to)), ("keys", json!(keys)), ("revision", json!(revision))]
    {
        result[name] = value;
    }
    show(options.json, &result, &next_steps(owner.node, old, to, keys, revision))
}

/// Reads a survivor, and shows the progress after every 256 MiB.
fn read(dir: &Path) -> Result<Remains, Exit> {
    let mut total = 0;
    let mut count = |bytes: u64| {
        total += bytes;
        if total % (256 << 20) < bytes {
            remark(format_args!("{}: read {} MiB", dir.display(), total >> 20));
        }
    };
    Remains::read_with(dir, &mut count).map_err(Exit::failed)
}

fn to_json(survivor: &Remains) -> Value {
    let (last, state) = (survivor.last(GROUP), survivor.hard_state(GROUP));
    json!({
        "dir": survivor.path(),
        "node": survivor.identity().map(|owner| owner.node.get()),
        "term": last.term.get(),
        "index": last.index.get(),
        "confirmed": state.commit.get(),
        "complete": !state.catching_up,
        "damage": survivor.damage().iter().map(ToString::to_string).collect::<Value>(),
    })
}

fn next_steps(id: NodeId, old: &Path, new: &Path, keys: usize, revision: i64) -> String {
    let (old, new) = (old.display(), new.display());
    format!(
        "
Created {new} with {keys} keys, at revision {revision}. {old} is unchanged.

1. Start node {id} as before, but without --restored-copy, and with --data-dir {new}
   It is a cluster of its own. It exits if another node in its settings still has a cluster.
2. Start each other node with `raft-kv start` and an empty data directory, and add it:
   raft-kv member add --url URL --id ID --raft-addr HOST:PORT
3. Don't start any node with its old data directory. Keep {old} until you have checked the data."
    )
}
