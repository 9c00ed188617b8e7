//! The limit, the alarm and the members' URLs.

use super::*;
use crate::command::settings::{MAX_URL, Setting};

impl At {
    pub(super) fn answer(&mut self, command: &Bytes) -> Answer {
        self.1 += 1;
        self.0.answer(Index::new(self.1), command)
    }

    fn change(&mut self, setting: Setting) {
        assert_eq!(self.answer(&setting.encode()), Answer::Plain(Outcome::Done));
    }

    /// Returns whether each protocol accepts a put.
    fn accepts(&mut self) -> [bool; 2] {
        [self.set("a", "").is_ok(), self.answer(&command(put("a", ""))) != Answer::Full]
    }
}

#[test]
fn a_limit_that_was_set_holds_for_both_protocols() {
    let mut at = At(Machine::new(), 0);
    assert_eq!((at.0.space().limit, at.0.space().is_set), (2 << 30, false));
    at.set("large", &"v".repeat(1_000)).unwrap();
    at.change(Setting::Limit(1_000));
    at.0 = restored(&mut at.0);
    assert_eq!(at.accepts(), [false; 2]);
    at.change(Setting::Limit(2_000));
    assert_eq!(at.accepts(), [true; 2]);
    at.change(Setting::Limit(1_000));
    let swap = |new| Operation::CompareAndSet { key: bytes("a"), expected: Some(bytes("")), new };
    assert_eq!(at.answer(&command(swap(Some(bytes("b"))))), Answer::Full);
    assert_eq!(at.apply(&command(swap(None))), Outcome::Swapped);
    assert_eq!(
        at.apply(&command(Operation::Delete { key: bytes("large") })),
        Outcome::Deleted { existed: true }
    );
    assert_eq!(at.accepts(), [true; 2]);
}

#[test]
fn a_full_store_recognises_retries_and_remembers_no_refusal() {
    let mut at = At(Machine::new(), 0);
    let write = |serial| in_session("me", serial, put("a", ""));
    at.apply(&write(1));
    at.change(Setting::Raise(1));
    assert_eq!([1, 2].map(|serial| at.answer(&write(serial))), [Answer::Plain(Outcome::Done), Answer::Full]);
    at.change(Setting::Disarm(1));
    at.apply(&write(2));
    assert_eq!(at.0.get(b"a").unwrap().modified, at.0.applied());
}

#[test]
fn an_alarm_stops_puts_until_all_are_disarmed() {
    let mut at = At(Machine::new(), 0);
    (0..1_000).for_each(|member| at.change(Setting::Raise(member)));
    at.0 = restored(&mut at.0);
    assert_eq!(at.0.settings().alarms.len(), MAX_ALARMS);
    (1..1_000).for_each(|member| at.change(Setting::Disarm(member)));
    assert_eq!(at.accepts(), [false; 2]);
    at.change(Setting::Disarm(0));
    assert_eq!(at.accepts(), [true; 2]);
}

#[test]
fn urls_outlast_a_snapshot_which_earlier_versions_read_only_without_settings() {
    let mut at = At(Machine::new(), 0);
    let version = |at: &mut At| snapshot(&mut at.0)[8];
    let url = |member, url: &str| Setting::ClientUrl(member, url.to_owned());
    at.apply(&command(put("a", "")));
    assert_eq!(version(&mut at), 3);
    for setting in [url(1, "http://old"), url(2, "http://b"), url(1, &"a".repeat(MAX_URL)), url(2, "")] {
        at.change(setting);
    }
    assert_eq!(at.apply(&url(3, &"a".repeat(MAX_URL + 1)).encode()), Outcome::Malformed);
    assert_eq!(restored(&mut at.0).settings().client_urls, [(1, "a".repeat(MAX_URL))].into());
    assert_eq!(version(&mut at), 5);
}

#[test]
fn a_node_stops_at_a_setting_that_it_does_not_know() {
    let mut command = Setting::Limit(1).encode().to_vec();
    assert_eq!(Machine::new().check(&command.clone().into()), Ok(()));
    command[2] = b'?';
    assert!(Machine::new().check(&command.into()).is_err());
}
