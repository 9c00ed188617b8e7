//! Arguments that choose a node: `raft-kv member remove 2` or `--id 2`, and `raft-kv fault kill 2`.

use std::fmt;

use clap::error::ErrorKind;
use clap::{ArgMatches, Args, Command, FromArgMatches, Id};
use raft_kv_client::time;
use raft_proto::NodeId;

use super::parse_id;
use crate::faults::{Action, LONGEST, Order};

/// The node to remove.
#[derive(Clone, Copy, Debug, Args)]
#[group(required = true, multiple = false)]
pub(crate) struct Chosen {
    /// Id of the node.
    #[arg(value_name = "ID", value_parser = parse_id)]
    node: Option<NodeId>,
    /// Id of the node (alternative form).
    #[arg(long = "id", value_name = "ID", value_parser = parse_id, hide = true)]
    flag: Option<NodeId>,
}

impl fmt::Display for Chosen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // clap requires one of the arguments.
        self.node.or(self.flag).map_or(0, NodeId::get).fmt(f)
    }
}

/// The arguments of `raft-kv fault`.
#[derive(Debug, Args)]
struct Typed {
    /// Fault to inject or undo.
    #[arg(value_name = "ACTION", required = false)]
    action: Action,
    /// Id of the node. For links: all links from and to it.
    #[arg(value_name = "ID")]
    node: Option<u64>,
    /// Sending node of the affected links [default: all nodes].
    #[arg(long, value_name = "ID")]
    from: Option<u64>,
    /// Receiving node of the affected links [default: all nodes].
    #[arg(long, value_name = "ID")]
    to: Option<u64>,
    /// Delay of each message, for the fault `delay`.
    #[arg(long, value_name = "MS", value_parser = time::millis(1..=LONGEST))]
    ms: Option<u64>,
}

impl Typed {
    /// Converts the arguments to the body of a request.
    ///
    /// # Errors
    /// Returns an error with an example if something is missing.
    fn order(self) -> Result<Order, clap::Error> {
        let Typed { action, node, from, to, ms } = self;
        let missing = match action {
            Action::Delay if ms.is_none() => "how long? For example: raft-kv fault delay 2 --ms 200\n",
            Action::Add | Action::Cut | Action::Heal | Action::Delay | Action::Timeout => "",
            _ if node.is_none() => "which node? For example: raft-kv fault kill 2\n",
            _ => "",
        };
        if missing.is_empty() {
            Ok(Order { action, node, from, to, ms })
        } else {
            Err(clap::Error::raw(ErrorKind::MissingRequiredArgument, missing))
        }
    }
}

impl FromArgMatches for Order {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Order, clap::Error> {
        Typed::from_arg_matches(matches)?.order()
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Order::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for Order {
    fn group_id() -> Option<Id> {
        Typed::group_id()
    }

    fn augment_args(command: Command) -> Command {
        Typed::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Typed::augment_args_for_update(command)
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use serde_json::json;

    use crate::options::{Cli, Command, MemberCommand};

    fn parse(line: &str) -> Result<Command, String> {
        let parsed = Cli::try_parse_from(line.split(' ')).map(|cli| cli.command);
        parsed.map_err(|error| error.to_string())
    }

    #[test]
    fn a_node_is_chosen_by_its_id() {
        let Ok(Command::Transfer(options)) = parse("raft-kv transfer 2") else { panic!("no transfer") };
        assert_eq!(options.to.get(), 2);
        for line in ["raft-kv member remove 2 --force", "raft-kv member remove --force --id 2"] {
            let Ok(Command::Member(MemberCommand::Remove { id, .. })) = parse(line) else { panic!("{line}") };
            assert_eq!(id.to_string(), "2");
        }
        let Ok(Command::Fault(options)) = parse("raft-kv fault kill 2") else { panic!("no fault") };
        let order = json!({ "do": "kill", "node": 2, "from": null, "to": null, "ms": null });
        assert_eq!(json!(options.order), order);
        let Ok(Command::Fault(options)) = parse("raft-kv fault") else { panic!("no list") };
        assert!(options.order.is_none());
    }

    #[test]
    fn a_missing_node_or_time_is_named_with_an_example() {
        for (line, reason) in [
            ("raft-kv transfer", "<ID"),
            ("raft-kv member remove 2 --id 3", "cannot be used"),
            ("raft-kv transfer 0", "at least 1"),
            ("raft-kv fault kill", "raft-kv fault kill 2"),
            ("raft-kv fault delay 2", "--ms 200"),
            ("raft-kv fault delay 2 --ms 11s", "from 1 to 10000 ms"),
        ] {
            let error = parse(line).map(drop).unwrap_err();
            assert!(error.contains(reason), "{line}: {error}");
        }
        assert!(parse("raft-kv fault cut").is_ok());
    }
}
