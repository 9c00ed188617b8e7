//! Runs a command to its end, and checks what it has printed.

use std::process::Command;

/// The exit code and the text of a command that has ended.
#[derive(Debug)]
pub(crate) struct Output {
    pub(crate) code: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Output {
    pub(crate) fn text(&self) -> String {
        format!("{}{}", self.stdout, self.stderr)
    }
}

pub(crate) trait Run {
    fn run(&mut self) -> Output;

    /// Checks that the command succeeds, and returns its standard output.
    #[track_caller]
    fn succeeds(&mut self) -> String {
        let output = self.run();
        assert_eq!(output.code, 0, "{output:?}");
        output.stdout
    }

    /// Checks that the command ends with this code, and that its standard error contains this text.
    #[track_caller]
    fn reports(&mut self, code: i32, text: &str) {
        let output = self.run();
        assert!(output.code == code && output.stderr.contains(text), "expected {code}, `{text}`: {output:?}");
    }
}

impl Run for Command {
    fn run(&mut self) -> Output {
        let output = self.output().unwrap();
        let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        Output { code: output.status.code().expect("no signal ends the command"), stdout, stderr }
    }
}
