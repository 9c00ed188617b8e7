//! `raft-kv recover`: a new cluster from the survivors of a lost one.

use std::fmt::Write;
use std::ops::RangeInclusive;
use std::path::Path;
use std::time::SystemTime;

use raft_host::disk::{Identity, Marks, Remains};
use raft_host::{GroupId, Index, NodeId, Recovery, StartError};
use raft_kv::command::import::far_above;
use raft_kv::machine::Machine;
use serde_json::{Value, json};

use crate::Exit;
use crate::options::RecoverOptions;
use crate::output::{print, show};

const GROUP: GroupId = GroupId::FIRST;

const WARNING: &str = "\
ACKNOWLEDGED WRITES CAN BE MISSING: those that only the lost nodes had are gone for good.
Writes that were never confirmed can appear.";
const COMPLETE: &str = "\
No acknowledged write is lost, unless a directory is an older copy.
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
        let survivor = Remains::read(dir).map_err(Exit::failed)?;
        say(&describe(&survivor))?;
        survivors.push(survivor);
    }
    let recovery = Recovery::merge(survivors).map_err(|error| match error {
        StartError::Options(why) => Exit::usage(why),
        error => Exit::failed(error),
    })?;
    if recovery.is_unnecessary() {
        return Err(Exit::usage(format!(
            "nothing is lost, because a majority of the voters {} is here: start these nodes as usual",
            list(recovery.voters())
        )));
    }
    say(&outcome(&recovery))?;
    let (merged, bounds) =
        (recovery.merged(), |it: &RangeInclusive<Index>| [it.start().get(), it.end().get()]);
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
    let mut machine = recovery.state_machine(Machine::new()).map_err(Exit::failed)?;
    let before = machine.view().map_or(0, |view| view.revision());
    let revision = (!options.keep_revision).then(|| far_above(before, SystemTime::now()));
    machine.begin_cluster(revision);
    recovery.begin_cluster(owner, &mut machine, to).map_err(Exit::failed)?;
    let (keys, revision) = (machine.len(), revision.unwrap_or(before));
    for (name, value) in
        [("from", json!(old)), ("to", json!(to)), ("keys", json!(keys)), ("revision", json!(revision))]
    {
        result[name] = value;
    }
    show(options.json, &result, &next_steps(owner.node, old, to, keys, revision))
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

/// Says what the merged data has, and what is lost.
fn outcome(recovery: &Recovery) -> String {
    let (merged, last) = (recovery.merged(), recovery.merged().last());
    let voters = if recovery.voters().is_empty() { "unknown".to_owned() } else { list(recovery.voters()) };
    let mut text = format!(
        "\nThe intact data reaches position {}/{}. The voters were {voters}.\n",
        last.term, last.index
    );
    if let Some(lost) = merged.lost() {
        let gaps: Vec<String> = merged.gaps().iter().map(entries).collect();
        // Writing to a string can't fail.
        let _ = writeln!(
            text,
            "LOST: {}, of which {} are known to be committed. There is no usable copy of {}.",
            entries(&lost),
            merged.commit().get().saturating_sub(last.index.get()),
            gaps.join(", ")
        );
    }
    text + if recovery.is_complete() { COMPLETE } else { WARNING }
}

fn entries(range: &RangeInclusive<Index>) -> String {
    let (first, last) = (range.start(), range.end());
    if first == last { format!("entry {first}") } else { format!("entries {first} to {last}") }
}

fn list(ids: &[NodeId]) -> String {
    let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
    ids.join(", ")
}

fn describe(survivor: &Remains) -> String {
    let (last, state) = (survivor.last(GROUP), survivor.hard_state(GROUP));
    let id = survivor.identity().map_or("?".to_owned(), |owner| owner.node.to_string());
    let mut text = format!("node {id}: position {}/{}", last.term, last.index);
    let open = last.index.get().saturating_sub(state.commit.get());
    if open > 0 {
        // Writing to a string can't fail.
        let _ = write!(text, ", the last {open} entries unconfirmed");
    }
    if state.catching_up {
        text.push_str(", INCOMPLETE: it was receiving lost data again");
    }
    let _ = write!(text, " ({})", survivor.path().display());
    for damage in survivor.damage() {
        let _ = write!(text, "\n  {damage}");
    }
    if !survivor.has_end(GROUP) {
        text.push_str("\n  its last writes are unreadable, and may have had more entries");
    }
    if Marks::of(survivor.path()).set_aside().count > 0 {
        text.push_str(
            "\n  its subdirectories set-aside-* have earlier data, which counts only if you name them",
        );
    }
    text
}

fn next_steps(id: NodeId, old: &Path, new: &Path, keys: usize, revision: i64) -> String {
    let (old, new) = (old.display(), new.display());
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
