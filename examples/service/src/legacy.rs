//! Keeps the command line of 0.1.1 working: `ID [--join] DIRECTORY ID=ADDRESS...`. Don't copy this.

use std::env::args;
use std::error::Error;

use raft_host::{Host, Machine, Settings};

type Response = Result<String, Box<dyn Error>>;

fn is_used() -> bool {
    args().nth(1).is_some_and(|first| !first.starts_with(char::is_alphabetic))
}

/// Returns the arguments in today's form.
pub(crate) fn arguments() -> Vec<String> {
    let command = is_used().then(|| "start".to_owned());
    command.into_iter().chain(args().skip(1).filter(|argument| argument != "--join")).collect()
}

/// Bootstraps if the old command line lacks `--join`. The start reports every error that matters.
pub(crate) async fn bootstrap(settings: &Settings) {
    if is_used() && args().all(|argument| argument != "--join") {
        let _ = settings.bootstrap().await;
    }
}

/// Gives the old command line its old responses.
pub(crate) async fn respond_or<M: Machine>(
    node: &Host<M>,
    line: &str,
    respond: impl AsyncFn(&Host<M>, &str) -> Response,
) -> Response {
    match line.split(' ').collect::<Vec<_>>()[..] {
        _ if !is_used() => respond(node, line).await,
        ["status"] => Ok(format!("{:?}", node.inspect().await.ok_or("the node is busy")?.status)),
        ["add", id, addr] => Ok(format!("voters: {:?}", node.add_voter(id.parse()?, addr).await?.now.voters)),
        ["remove", id] => Ok(format!("voters: {:?}", node.remove(id.parse()?).await?.now.voters)),
        _ => respond(node, line).await,
    }
}
