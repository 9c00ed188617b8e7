//! Describes the steps that lead to a state, in plain text.

use super::reaction::{Action, Input};
use super::world::{State, World};

/// Returns a line for each step, with the state of the node afterwards, and a line for each message it sends.
/// If the cluster formed before the search, the first lines show its nodes.
pub(super) fn describe_steps(world: &World, start: &State, actions: &[Action]) -> Vec<String> {
    let mut state = start.to_vec();
    let mut next = Vec::new();
    let mut lines = Vec::new();
    if world.setup.forms_first() {
        let nodes = world.nodes_of(start).iter().map(|node| world.view(*node));
        lines.extend(nodes.map(|view| format!("{:<72}  {view}", format!("  0  node {}", view.id))));
    }
    for (at, action) in actions.iter().enumerate() {
        let effect = match action.input() {
            Some((node, input)) => world.react(state[node], input),
            None => Ok(None),
        };
        let mut line = format!("{:>3}  {}", at + 1, describe(world, *action));
        if let Ok(Some(effect)) = &effect {
            line = format!("{line:<72}  {}", world.view(effect.after));
        }
        lines.push(line);
        let Ok(effect) = effect else { break };
        for message in effect.iter().flat_map(|effect| &effect.sent) {
            lines.push(format!("       sends {}", world.message(*message)));
        }
        match world.follow(&state, *action, effect.as_ref(), &mut next) {
            Ok(true) => std::mem::swap(&mut state, &mut next),
            Ok(false) | Err(_) => break,
        }
    }
    lines
}

fn describe(world: &World, action: Action) -> String {
    let message = |number| world.message(number);
    match action {
        Action::Begin => "start".to_owned(),
        Action::Drop(id) => format!("lost: {}", message(id)),
        Action::DeliverAgain(_, id) => format!("delivered, and duplicated: {}", message(id)),
        Action::Echo(_, id) => format!("delivered again, from the past: {}", message(id)),
        Action::At(_, Input::Deliver(id)) => format!("delivered: {}", message(id)),
        Action::At(node, input) => {
            let what = match input {
                Input::Deliver(_) => "receives".to_owned(),
                Input::Timeout => "times out".to_owned(),
                Input::Heartbeat => "sends heartbeats".to_owned(),
                Input::Tick => "ticks".to_owned(),
                Input::Propose => "receives a proposal".to_owned(),
                Input::Change => "receives the membership change".to_owned(),
                Input::Read { floor } => format!("receives a read, with {floor} entries committed"),
                Input::Persist => "finishes its oldest write".to_owned(),
                Input::Apply => "applies what is committed".to_owned(),
                Input::Crash { survive: 0 } => "crashes and restarts".to_owned(),
                Input::Crash { survive } => {
                    format!("crashes and restarts; {survive} of its unfinished writes survive")
                }
                Input::Wipe { .. } => "loses its disk and starts with an empty one".to_owned(),
            };
            format!("node {} {what}", node + 1)
        }
    }
}
