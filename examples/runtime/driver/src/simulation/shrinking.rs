//! Shortens the input of a failed run, and converts it to and from text.

use std::ops::Range;

use super::outcome::Failure;

/// The most runs that shrinking takes, and the bytes of their inputs after which it ends early.
const MAX_RUNS: usize = 60;
const MAX_BYTES: usize = 10_000;

/// A failed run.
pub(super) struct Failed {
    pub(super) failure: Failure,
    pub(super) data: Vec<u8>,
    /// The place of each action in the input, up to the one that has failed.
    pub(super) actions: Vec<Range<usize>>,
}

impl Failed {
    /// Returns the first words of the reason, without the numbers that differ between runs.
    fn kind(&self) -> Vec<&str> {
        self.failure.reason.split(' ').filter(|word| word.chars().all(char::is_alphabetic)).take(6).collect()
    }

    /// Returns the input without these actions, and without the bytes that the run hasn't reached.
    fn without(&self, actions: Range<usize>) -> Vec<u8> {
        let settings = 0..self.actions.first().map_or(self.data.len(), |first| first.start);
        let kept = self.actions.iter().enumerate().filter(|(at, _)| !actions.contains(at));
        let places = [settings].into_iter().chain(kept.map(|(_, place)| place.clone()));
        places.flat_map(|place| &self.data[place]).copied().collect()
    }

    /// Leaves out actions as long as `run` fails in the same way.
    pub(super) fn shrink(mut self, run: impl Fn(&[u8]) -> Option<Failed>) -> Failure {
        let (mut size, mut at, mut bytes) = (self.actions.len(), 0, 0);
        for _ in 0..MAX_RUNS {
            if at >= self.actions.len() {
                (size, at) = (size.min(self.actions.len() + 1) / 2, 0);
            }
            if size == 0 || bytes > MAX_BYTES {
                break;
            }
            let shorter = self.without(at..at + size);
            bytes += shorter.len();
            match run(&shorter).filter(|again| again.kind() == self.kind()) {
                Some(again) => self = again,
                None => at += size,
            }
        }
        Failure { plan: encode(&self.without(0..0)), ..self.failure }
    }
}

pub(super) fn encode(data: &[u8]) -> String {
    data.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Ignores white space, with which an editor may have wrapped the text.
pub(super) fn decode(plan: &str) -> Option<Vec<u8>> {
    let digits = plan.chars().filter(|it| !it.is_whitespace()).map(|it| Some(it.to_digit(16)? as u8));
    let digits: Vec<u8> = digits.collect::<Option<_>>()?;
    digits.chunks(2).map(|pair| Some(pair[0] << 4 | pair.get(1)?)).collect()
}
