//! A simulated cluster to watch, to break, and to take back in time.
//!
//! The nodes are real ones of the core. Their clocks, disks and network are those of `raft_sim`.
//!
//! * [`world`]: passes events to the nodes, and describes each moment
//! * [`network`], [`node`], [`machine`], [`clients`], [`operator`]: what their names say
//! * [`run`]: a run as a short text, made of [`settings`] and [`intervention`]s
//! * [`replay`]: any moment of a run, as frames or as [`details`] of a node
//! * [`seed`]: runs of the simulator, to watch how a seed fails
//! * [`tours`]: runs with explanations

mod clients;
mod details;
mod intervention;
mod machine;
mod network;
mod node;
mod operator;
mod replay;
mod run;
mod seed;
mod settings;
mod tours;
mod words;
mod world;

use raft_proto::NodeId;
use serde_json::{Value, json};

/// Answers questions about runs, which the page asks.
///
/// A run is a short text. Each question names it, and the lab replays it up to the moment in question. So
/// going back and taking another path only changes the text. The lab remembers the latest run, to continue
/// it.
///
/// ```
/// let frames = raft_lab::Lab::default().frames("nodes=5;1:kill=2", "0.5", "1.5")?;
/// assert_eq!(frames["frames"][0]["at"], 0.5);
/// # Ok::<(), String>(())
/// ```
#[derive(Debug, Default)]
pub struct Lab(replay::Replay);

impl Lab {
    /// Checks the text of a run, or of a link to a tour.
    ///
    /// # Errors
    /// Returns a sentence for the user: where the problem is, and what to do.
    pub fn check(run: &str) -> Result<(), String> {
        replay::check(run)
    }

    /// Returns all options and interventions that a run can contain.
    pub fn options() -> Value {
        json!({ "options": settings::describe(), "interventions": intervention::FORMS })
    }

    /// Returns runs with explanations.
    pub fn tours() -> Value {
        json!({ "tours": tours::all() })
    }

    /// Returns the [frames](crate::view) from one time to another, in seconds: `{"frames": [...], "error":
    /// null}`. The error is the reason if the run ends early.
    ///
    /// # Errors
    /// Returns a sentence for the user if the run or the times are invalid.
    pub fn frames(&mut self, run: &str, from: &str, to: &str) -> Result<Value, String> {
        let (frames, error) = self.0.frames(run, time("from", from)?, time("to", to)?)?;
        Ok(json!({ "frames": frames, "error": error }))
    }

    /// Returns a node's log, its data and its latest `Ready`s at a time in seconds.
    ///
    /// # Errors
    /// Returns a sentence for the user if the run doesn't reach this time, or has no such node then.
    pub fn node(&mut self, run: &str, at: &str, node: &str) -> Result<Value, String> {
        let id = node.parse().ok().and_then(NodeId::new).ok_or("`node` must be the number of a node")?;
        let details = self.0.details(run, time("at", at)?, id)?;
        details.map(|details| json!(details)).ok_or_else(|| format!("there is no node {id} at {at} s"))
    }
}

fn time(name: &str, text: &str) -> Result<u64, String> {
    run::millis(text).map_err(|problem| format!("`{name}`: {problem}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_are_replayed_and_mistakes_explained() {
        let mut lab = Lab::default();
        let body = lab.frames("nodes=5;1:kill=2", "0.5", "1.5").unwrap();
        let frames = body["frames"].as_array().unwrap();
        assert_eq!((&body["error"], &frames[0]["at"]), (&Value::Null, &0.5.into()));
        assert_eq!(frames.last().unwrap()["nodes"][1]["state"], "stopped");
        let error = lab.frames("nodes=5;1:kill=20", "0", "1").unwrap_err();
        assert!(error.starts_with("character 9, `1:kill=20`: "), "{error}");

        let node = lab.node("nodes=1;2:write=a,b", "3", "1").unwrap();
        assert_eq!((&node["entries"][1]["text"], &node["values"]["a"]), (&"a=b".into(), &"b".into()));
        assert!(node["readies"][0]["fields"].as_array().is_some_and(|fields| !fields.is_empty()), "{node}");
        assert_eq!(lab.node("", "3", "4").unwrap_err(), "there is no node 4 at 3 s");

        let options = Lab::options();
        assert_eq!(
            (&options["options"][0]["name"], &options["options"][0]["default"]),
            (&"nodes".into(), &3.into())
        );
        assert_eq!(Lab::tours()["tours"][0]["id"], "write");
    }

    #[test]
    fn keys_and_values_are_kept_as_they_are_written() {
        let writes = r#"3:write=颜色,蓝色;3:write=a b,;3:write="=",~2C~3B~0A~7E=\"#;
        let values = json!({ "颜色": "蓝色", "a b": "", "\"=\"": ",;\n~=\\" });
        // The restarted node gets them from its snapshot.
        let run = format!("nodes=1,snapshot_every=1;{writes};4:restart=1");
        for at in ["3.9", "4"] {
            assert_eq!(Lab::default().node(&run, at, "1").unwrap()["values"], values, "at {at} s");
        }
    }

    fn nodes_at_the_end(run: &str) -> Vec<Value> {
        Lab::default().frames(run, "20", "20").unwrap()["frames"][0]["nodes"].as_array().unwrap().clone()
    }

    #[test]
    fn erased_disks_never_bootstrap_a_second_cluster() {
        for run in [
            "3:wipe=1;3:wipe=2;3:wipe=3;4:restart=1;4:restart=2;4:restart=3",
            "3:wipe=1;3:wipe=2;3:kill=3;4:restart=1;4:restart=2;5:wipe=3;6:restart=3;7:add",
        ] {
            for node in nodes_at_the_end(&format!("0:spread;{run}")) {
                assert_eq!((&node["state"], &node["last"]), (&json!("running"), &json!(0)), "{run}");
                assert_eq!(node["conf_state"]["voters"], json!([]), "{run}");
            }
        }
    }

    #[test]
    fn the_last_voter_is_not_removed() {
        for run in ["nodes=1;4:remove=1", "nodes=2;4:remove=2;4:remove=1"] {
            let frames = Lab::default().frames(run, "0", "10").unwrap().to_string();
            assert_eq!(frames.matches("node 1 can't be removed").count(), 1, "{run}");
            assert!(nodes_at_the_end(run)[0]["last"].as_u64().unwrap() < 5, "{run}");
        }
    }
}
