//! Decides how long `member add` waits, and what it says meanwhile.

use std::time::Duration;

use crate::Exit;

/// The time for a new node to respond at all.
const ABSENT: Duration = Duration::from_secs(8);
/// The longest time without any progress.
const STUCK: Duration = Duration::from_secs(60);

/// What an unfinished request has done to the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Effect {
    #[default]
    None,
    /// The node is a learner.
    Learner,
    /// It may be a learner or a voter, or still become one.
    Unknown,
}

/// The cluster's response to an unfinished request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Unfinished {
    /// The reason.
    pub(super) why: String,
    pub(super) effect: Effect,
    /// Whether the new node responds.
    pub(super) responds: bool,
}

/// A request to add a member.
#[derive(Debug, Default)]
pub(super) struct Adding {
    /// That of the last attempt that had any.
    effect: Effect,
    responded: bool,
    /// The last news, and their time.
    news: Option<(String, Duration)>,
}

impl Adding {
    /// Takes the result of an attempt, `now` after the first one began. Returns the reason for waiting, if it
    /// is a new one.
    ///
    /// # Errors
    /// Returns the error with which to give up. It says what the request leaves behind.
    pub(super) fn after(&mut self, attempt: Unfinished, now: Duration) -> Result<Option<String>, Exit> {
        let Unfinished { why, effect, responds } = attempt;
        if effect != Effect::None {
            self.effect = effect;
        }
        self.responded |= responds;
        if !self.responded && now >= ABSENT {
            let left = match self.effect {
                Effect::None => "Nothing was changed",
                Effect::Learner => "It stays a learner until `raft-kv member remove`",
                Effect::Unknown => return Err(self.give_up(why)),
            };
            let advice = "Start the node with `raft-kv start` unless it runs, then repeat the command";
            return Err(Exit::Unavailable(format!("{why}. {left}. {advice}")));
        }
        match &self.news {
            Some((known, since)) if *known == why => {
                if now.saturating_sub(*since) >= STUCK {
                    Err(self.give_up(why))
                } else {
                    Ok(None)
                }
            }
            _ => {
                self.news = Some((why.clone(), now));
                Ok(Some(why))
            }
        }
    }

    /// Returns the error of a request that the cluster can't serve now, given its earlier attempts.
    pub(super) fn give_up(&self, why: String) -> Exit {
        match self.effect {
            Effect::None => Exit::Unavailable(why),
            Effect::Learner => Exit::Unavailable(format!("{why}. The node stays a learner")),
            Effect::Unknown => Exit::Unknown(format!(
                "{why}. An earlier attempt may have taken effect, or still may: repeat the command"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(adding: &mut Adding, unfinished: Unfinished, seconds: u64) -> Result<Option<String>, String> {
        adding.after(unfinished, Duration::from_secs(seconds)).map_err(|exit| match exit {
            Exit::Unavailable(why) => why,
            exit => panic!("{}", exit.message()),
        })
    }

    #[test]
    fn a_node_that_never_responds_is_given_up_soon() {
        for (effect, left) in [(Effect::None, "Nothing was changed"), (Effect::Learner, "It stays a learner")]
        {
            let absent = || Unfinished { why: "no response".to_owned(), effect, responds: false };
            let mut adding = Adding::default();
            assert_eq!(after(&mut adding, absent(), 3), Ok(Some("no response".to_owned())));
            assert_eq!(after(&mut adding, absent(), 6), Ok(None), "it is said once");
            let why = after(&mut adding, absent(), 8).unwrap_err();
            assert!(why.starts_with(&format!("no response. {left}")), "{why}");
        }
    }

    #[test]
    fn a_learner_has_time_as_long_as_it_makes_progress() {
        let has = |entry: u64| Unfinished {
            why: format!("entry {entry}"),
            effect: Effect::Learner,
            responds: true,
        };
        let mut adding = Adding::default();
        for minute in 0..10 {
            assert!(after(&mut adding, has(minute), 60 * minute).unwrap().is_some());
            assert_eq!(after(&mut adding, has(minute), 60 * minute + 30), Ok(None));
        }
        let no_leader = Unfinished { why: "no leader".to_owned(), ..Unfinished::default() };
        assert_eq!(after(&mut adding, no_leader, 590), Ok(Some("no leader".to_owned())), "an election");
        assert!(after(&mut adding, has(10), 600).unwrap().is_some());
        assert_eq!(after(&mut adding, has(10), 660).unwrap_err(), "entry 10. The node stays a learner");
    }

    #[test]
    fn an_unknown_outcome_counts_until_the_cluster_tells_the_role() {
        let attempt = |effect| Unfinished { why: "no".to_owned(), effect, responds: false };
        let mut adding = Adding::default();
        for (effect, code) in
            [(Effect::None, 4), (Effect::Unknown, 5), (Effect::None, 5), (Effect::Learner, 4)]
        {
            assert_eq!(adding.after(attempt(effect), ABSENT).unwrap_err().code(), code);
            assert_eq!(adding.give_up("unreachable".to_owned()).code(), code);
        }
    }
}
