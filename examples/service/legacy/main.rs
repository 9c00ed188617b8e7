//! Runs the template, and keeps its command line of 0.1.1 working: `ID [--join] DIRECTORY ID=ADDRESS...`.
//! Don't copy this file: a service must not bootstrap at each start.

#[path = "../src/main.rs"]
mod template;

use std::env::args;
use std::error::Error;
use std::io::stdin;
use std::process::ExitCode;

use raft_host::Host;
use template::Counter;

async fn respond(node: &Host<Counter>, line: &str) -> Result<String, Box<dyn Error>> {
    match line.split(' ').collect::<Vec<_>>()[..] {
        ["status"] => Ok(format!("{:?}", node.inspect().await.ok_or("the node is busy")?.status)),
        ["add", id, addr] => Ok(format!("voters: {:?}", node.add_voter(id.parse()?, addr).await?.now.voters)),
        ["remove", id] => Ok(format!("voters: {:?}", node.remove(id.parse()?).await?.now.voters)),
        _ => template::respond(node, line).await,
    }
}

async fn run() -> Result<(), Box<dyn Error>> {
    let (joins, arguments): (Vec<_>, Vec<_>) = args().skip(1).partition(|argument| argument == "--join");
    let settings = template::settings(&arguments)?;
    if joins.is_empty() {
        // The start reports every error that matters.
        let _ = settings.bootstrap().await;
    }
    let node = settings.start(Counter::default()).await?;
    tokio::spawn(node.clone().supervise());
    for line in stdin().lines() {
        println!("{}", respond(&node, &line?).await.unwrap_or_else(|error| format!("error: {error}")));
    }
    Ok(node.stop().await?)
}

fn main() -> std::io::Result<ExitCode> {
    if args().nth(1).is_some_and(|first| !first.starts_with(char::is_alphabetic)) {
        return template::exit_code(run());
    }
    if args().any(|argument| argument == "--join") {
        return template::exit_code(template::run(args().skip(1).filter(|it| it != "--join").collect()));
    }
    template::main()
}
