//! Asks several servers the same question.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;

/// The time after which the next server is asked, too.
pub(super) const MOMENT: Duration = Duration::from_millis(500);

/// Asks one server after the other until an answer settles the question. The next one is asked when the
/// previous one has failed or refused, or has been silent for a `moment`. It can still answer then.
///
/// If no answer settles the question, returns the first one. Also returns the server that gave the answer.
///
/// # Errors
/// Returns the reason of each server if none gives an answer.
pub(super) async fn search<T, E, F>(
    servers: &[String],
    moment: Duration,
    ask: impl Fn(&str) -> F,
    settles: impl Fn(&T) -> bool,
) -> Result<(String, T), Vec<(String, E)>>
where
    T: Send + 'static,
    E: Send + 'static,
    F: Future<Output = Result<T, E>> + Send + 'static,
{
    let (mut next, mut asked) = (servers.iter(), JoinSet::new());
    let (mut unsettled, mut failures) = (None, Vec::new());
    loop {
        if let Some(server) = next.next() {
            let (server, answer) = (server.clone(), ask(server));
            asked.spawn(async move { (server, answer.await) });
        }
        let answered = tokio::select! {
            answered = asked.join_next() => answered,
            () = sleep(moment), if next.len() > 0 => continue,
        };
        match answered {
            Some(Ok((server, Ok(answer)))) if settles(&answer) => return Ok((server, answer)),
            Some(Ok((server, Ok(answer)))) => unsettled = unsettled.or(Some((server, answer))),
            Some(Ok((server, Err(why)))) => failures.push((server, why)),
            // The task can't panic or be cancelled.
            Some(Err(_)) => {}
            None => return unsettled.ok_or(failures),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    /// Asks servers whose names say what they do. Only `yes` settles the question.
    async fn ask(servers: &[&str], moment: Duration) -> Result<(String, String), Vec<(String, String)>> {
        let servers: Vec<String> = servers.iter().map(|server| (*server).to_owned()).collect();
        let answer = |server: &str| {
            let server = server.to_owned();
            async move {
                match server.as_str() {
                    "silent" => pending().await,
                    "down" => Err("refused".to_owned()),
                    _ => Ok(server),
                }
            }
        };
        search(&servers, moment, answer, |answer| answer == "yes").await
    }

    #[tokio::test]
    async fn a_silent_server_does_not_stop_the_search() {
        let (server, _) = ask(&["silent", "silent", "yes"], Duration::from_millis(1)).await.unwrap();
        assert_eq!(server, "yes");
    }

    #[tokio::test]
    async fn a_failure_or_a_refusal_leads_to_the_next_server_at_once() {
        let forever = Duration::from_secs(3600);
        for servers in [["down", "no", "yes"], ["no", "down", "yes"]] {
            assert_eq!(ask(&servers, forever).await.unwrap().0, "yes");
        }
        assert_eq!(ask(&["down", "no", "never"], forever).await.unwrap().0, "no");
        assert_eq!(ask(&["down", "down"], forever).await.unwrap_err().len(), 2);
        assert_eq!(ask(&[], forever).await, Err(Vec::new()));
    }
}
