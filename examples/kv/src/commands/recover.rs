//! `raft-kv recover`: a new cluster from the survivors of a lost one.

use std::fmt::Write;
use std::path::Path;
use std::time::SystemTime;

use raft_host::{NodeId, Survivor};
use raft_kv::command::import::far_above;
use raft_kv::machine::Machine;
use serde_json::{Value, json};

use crate::Exit;
use crate::options::RecoverOptions;
use crate::output::{print, show};

const WARNING: &str = "\
ACKNOWLEDGED WRITES CAN BE MISSING: those that only the lost nodes had are gone for good.
Writes that were never confirmed can appear.";

/// Runs `raft-kv recover`.
///
/// # Errors
/// Returns an error if a survivor can't be read, if no recovery is necessary or confirmed, or if the new data
/// directory can't be created.
pub(crate) fn run(options: &RecoverOptions) -> Result<(), Exit> {
    let say = |text: &str| if options.json { Ok(()) } else { print(format!("{text}\n").as_bytes()) };
    let mut survivors = Vec::new();
    for dir in &options.survivors {
        let survivor = Survivor::open(dir).map_err(Exit::failed)?;
        say(&describe(&survivor, dir))?;
        survivors.push((survivor, dir));
    }
    let ids: Vec<NodeId> =
        survivors.iter().filter(|(node, _)| !node.is_incomplete()).map(|(node, _)| node.id()).collect();
    let best = survivors.iter().max_by_key(|(survivor, _)| survivor.last());
    let Some((best, old)) = best else { return Err(Exit::usage("name the data directory of a survivor")) };
    if let Some((other, _)) = survivors.iter().find(|(other, _)| other.cluster() != best.cluster()) {
        let (one, other) = (best.cluster(), other.cluster());
        return Err(Exit::usage(format!("the survivors are of different clusters: {one} and {other}")));
    }
    if best.is_majority(&ids) {
        return Err(Exit::usage(format!(
            "nothing is lost, because a majority of the voters {} is here: start these nodes as usual",
            list(best.voters())
        )));
    }
    say(&format!("\nNode {} has the most. The voters were {}.\n{WARNING}", best.id(), list(best.voters())))?;
    let found: Vec<Value> = survivors.iter().map(|(node, dir)| to_json(node, dir)).collect();
    let Some(to) = options.to.as_deref() else {
        say(
            "\nIf other nodes survived on other machines, run this command there, too. Continue where the\n\
             position is the highest: add --to with a new data directory.",
        )?;
        return if options.json { show(true, &json!({ "survivors": found }), "") } else { Ok(()) };
    };
    if !options.yes {
        return Err(Exit::usage("nothing was changed; add --yes to accept this and begin a new cluster"));
    }
    let mut machine = best.state_machine(Machine::new()).map_err(Exit::failed)?;
    let before = machine.view().map_or(0, |view| view.revision());
    let revision = (!options.keep_revision).then(|| far_above(before, SystemTime::now()));
    machine.begin_cluster(revision);
    best.begin_cluster(&mut machine, to).map_err(Exit::failed)?;
    let (keys, revision) = (machine.len(), revision.unwrap_or(before));
    let result = json!({ "survivors": found, "from": old, "to": to, "keys": keys, "revision": revision });
    show(options.json, &result, &next_steps(best, old, to, keys, revision))
}

fn to_json(survivor: &Survivor, dir: &Path) -> Value {
    let last = survivor.last();
    json!({
        "dir": dir,
        "node": survivor.id().get(),
        "term": last.term.get(),
        "index": last.index.get(),
        "confirmed": survivor.commit().get(),
        "complete": !survivor.is_incomplete(),
    })
}

fn list(ids: &[NodeId]) -> String {
    let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
    ids.join(", ")
}

fn describe(survivor: &Survivor, dir: &Path) -> String {
    let last = survivor.last();
    let mut text = format!("node {}: position {}/{}", survivor.id(), last.term, last.index);
    let open = last.index.get().saturating_sub(survivor.commit().get());
    if open > 0 {
        // Writing to a string can't fail.
        let _ = write!(text, ", the last {open} entries unconfirmed");
    }
    if survivor.is_incomplete() {
        text.push_str(", INCOMPLETE: it was receiving lost data again");
    }
    format!("{text} ({})", dir.display())
}

fn next_steps(node: &Survivor, old: &Path, new: &Path, keys: usize, revision: i64) -> String {
    let (id, old, new) = (node.id(), old.display(), new.display());
    format!(
        "
Created {new} with {keys} keys, at revision {revision}. {old} is unchanged.

1. Start node {id} as before, but with --data-dir {new}
   It is a cluster of its own and serves clients at once.
2. Start each other node with --join and an empty data directory, and add it:
   raft-kv member add --url http://IP:PORT --id ID --raft-addr HOST:PORT
3. Don't start any node with its old data directory. Keep {old} until you have checked the data."
    )
}
