//! The structured log: one JSON object per line, written by its own thread.
//!
//! Every line has `ts` (milliseconds since 1970, with a fraction), `level` and `msg`, which is a fixed
//! string. Further keys hold the data. Logging never blocks a node: if the disk can't keep up, lines are
//! dropped, and a later line gives their number.
//!
//! It doesn't use slog-async and slog-json, because the first waits without a limit for its last lines, so
//! that a stalled pipe would keep a node from exiting, and the second repeats a key that two loggers set.

use std::fmt;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use raft_driver::internal::platform::private_file;
use slog::{Drain, KV, Key, Level, Logger, Never, OwnedKVList, Record, Serializer};

/// The maximum number of lines that wait to be written.
const QUEUE: usize = 16_384;
/// Timeout for writing the last lines. The reader of a pipe may have stalled.
const FINISH_TIMEOUT: Duration = Duration::from_secs(3);

/// Changes the level of a log while it is in use.
#[derive(Clone, Debug)]
pub struct LevelSwitch(Arc<AtomicUsize>);

impl LevelSwitch {
    fn new(level: Level) -> LevelSwitch {
        LevelSwitch(Arc::new(AtomicUsize::new(level.as_usize())))
    }

    /// Logs only what has at least this level.
    pub fn set(&self, level: Level) {
        self.0.store(level.as_usize(), Ordering::Relaxed);
    }

    /// Returns the current level.
    pub fn get(&self) -> Level {
        Level::from_usize(self.0.load(Ordering::Relaxed)).unwrap_or(Level::Info)
    }
}

/// The thread that writes the log. Keep it: dropping it [finishes](LogWriter::finish) the log.
#[derive(Debug)]
pub struct LogWriter {
    queue: SyncSender<Line>,
    thread: JoinHandle<()>,
}

enum Line {
    Text(Vec<u8>),
    Finish,
}

/// The size at which a log file is rotated, in bytes.
const FILE_BYTES: u64 = 64 << 20;

/// Creates a log in a file. At 64 MiB the file is renamed to `NAME.1`, replacing the previous one.
///
/// # Errors
/// Returns an error if the file can't be opened or the thread can't be started.
pub fn to_file(path: &Path, level: Level) -> io::Result<(Logger, LevelSwitch, LogWriter)> {
    start(LogFile::open(path, FILE_BYTES)?, level)
}

/// A file that is rotated at a size limit.
struct LogFile {
    path: PathBuf,
    file: File,
    bytes: u64,
    limit: u64,
}

impl LogFile {
    fn open(path: &Path, limit: u64) -> io::Result<LogFile> {
        let file = private_file().create(true).append(true).open(path)?;
        let bytes = file.metadata()?.len();
        Ok(LogFile { path: path.to_path_buf(), file, bytes, limit })
    }
}

impl Write for LogFile {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        let written = self.file.write(lines)?;
        self.bytes = self.bytes.saturating_add(written as u64);
        Ok(written)
    }

    /// Called between lines, so this is where the file is rotated.
    fn flush(&mut self) -> io::Result<()> {
        if self.bytes >= self.limit {
            let mut before = self.path.clone().into_os_string();
            before.push(".1");
            std::fs::rename(&self.path, before)?;
            *self = LogFile::open(&self.path, self.limit)?;
        }
        Ok(())
    }
}

/// Creates a log on standard error.
///
/// # Errors
/// Returns an error if the thread can't be started.
pub fn to_stderr(level: Level) -> io::Result<(Logger, LevelSwitch, LogWriter)> {
    start(io::stderr(), level)
}

fn start(sink: impl Write + Send + 'static, level: Level) -> io::Result<(Logger, LevelSwitch, LogWriter)> {
    let (queue, lines) = sync_channel(QUEUE);
    let dropped = Arc::new(AtomicU64::new(0));
    let level = LevelSwitch::new(level);
    let drain = JsonLines { queue: queue.clone(), dropped: dropped.clone(), level: level.clone() };
    let thread =
        std::thread::Builder::new().name("log".into()).spawn(move || write_lines(sink, &lines, &dropped))?;
    let writer = LogWriter { queue, thread };
    Ok((Logger::root(drain, slog::o!()), level, writer))
}

fn write_lines(mut sink: impl Write, lines: &Receiver<Line>, dropped: &AtomicU64) {
    let mut buffer = Vec::new();
    while let Ok(line) = lines.recv() {
        let mut next = Some(line);
        let mut finish = false;
        while let Some(line) = next {
            match line {
                Line::Text(text) => buffer.extend_from_slice(&text),
                Line::Finish => finish = true,
            }
            next = if buffer.len() < 1 << 18 { lines.try_recv().ok() } else { None };
        }
        let lost = dropped.swap(0, Ordering::Relaxed);
        if lost > 0 {
            let _ = writeln!(
                buffer,
                "{{\"ts\":{},\"level\":\"WARNING\",\"msg\":\"log lines were dropped\",\"lines\":{lost},\
                 \"remedy\":\"choose a less verbose log level, or check the disk\"}}",
                Millis::now()
            );
        }
        // A log that can't be written must not stop the server.
        let _ = sink.write_all(&buffer);
        let _ = sink.flush();
        buffer.clear();
        if finish {
            return;
        }
    }
}

impl LogWriter {
    /// Writes all waiting lines and stops, or gives up after three seconds. Lines logged later are lost.
    pub fn finish(self) {}
}

impl Drop for LogWriter {
    fn drop(&mut self) {
        let start = Instant::now();
        while !self.thread.is_finished() && start.elapsed() < FINISH_TIMEOUT {
            // Fails while the queue is full.
            let _ = self.queue.try_send(Line::Finish);
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

/// A time in milliseconds since 1970, with microsecond precision.
struct Millis(u128);

impl Millis {
    fn now() -> Millis {
        Millis(SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros()))
    }
}

impl fmt::Display for Millis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:03}", self.0 / 1_000, self.0 % 1_000)
    }
}

struct JsonLines {
    queue: SyncSender<Line>,
    dropped: Arc<AtomicU64>,
    level: LevelSwitch,
}

impl Drain for JsonLines {
    type Ok = ();
    type Err = Never;

    fn log(&self, record: &Record<'_>, values: &OwnedKVList) -> Result<(), Never> {
        if !record.level().is_at_least(self.level.get()) {
            return Ok(());
        }
        if self.queue.try_send(Line::Text(line(record, values))).is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    fn is_enabled(&self, level: Level) -> bool {
        level.is_at_least(self.level.get())
    }
}

fn line(record: &Record<'_>, values: &OwnedKVList) -> Vec<u8> {
    // The line's own values come first, because the first value of a key wins. Serializing can't fail here.
    let mut fields = Fields(Vec::new());
    let _ = record.kv().serialize(record, &mut fields);
    // slog passes them in reverse order.
    fields.0.reverse();
    let _ = values.serialize(record, &mut fields);
    let level = Quoted(record.level().as_str());
    let mut text =
        format!("{{\"ts\":{},\"level\":{level},\"msg\":{}", Millis::now(), Quoted(&record.msg().to_string()));
    for (key, value) in fields.0 {
        // With slog's feature `dynamic-keys`, a key isn't a `&str`.
        text.push_str(&format!(",{}:{value}", Quoted(AsRef::<str>::as_ref(&key))));
    }
    text.push_str("}\n");
    text.into_bytes()
}

/// Formats a string as JSON.
struct Quoted<'a>(&'a str);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&serde_json::to_string(self.0).unwrap_or_default())
    }
}

/// Keys with their values in JSON.
struct Fields(Vec<(Key, String)>);

impl Fields {
    fn emit(&mut self, key: Key, value: &dyn fmt::Display) -> slog::Result {
        if !self.0.iter().any(|(known, _)| *known == key) {
            self.0.push((key, value.to_string()));
        }
        Ok(())
    }
}

impl Serializer for Fields {
    fn emit_arguments(&mut self, key: Key, value: &fmt::Arguments<'_>) -> slog::Result {
        self.emit(key, &Quoted(&value.to_string()))
    }

    fn emit_str(&mut self, key: Key, value: &str) -> slog::Result {
        self.emit(key, &Quoted(value))
    }

    fn emit_bool(&mut self, key: Key, value: bool) -> slog::Result {
        self.emit(key, &value)
    }

    fn emit_none(&mut self, key: Key) -> slog::Result {
        self.emit(key, &"null")
    }

    fn emit_unit(&mut self, key: Key) -> slog::Result {
        self.emit(key, &"null")
    }

    fn emit_u8(&mut self, key: Key, value: u8) -> slog::Result {
        self.emit(key, &value)
    }

    fn emit_u16(&mut self, key: Key, value: u16) -> slog::Result {
        self.emit(key, &value)
    }

    fn emit_u32(&mut self, key: Key, value: u32) -> slog::Result {
        self.emit(key, &value)
    }

    fn emit_u64(&mut self, key: Key, value: u64) -> slog::Result {
        self.emit(key, &value)
    }

    fn emit_usize(&mut self, key: Key, value: usize) -> slog::Result {
        self.emit(key, &value)
    }

    fn emit_i32(&mut self, key: Key, value: i32) -> slog::Result {
        self.emit(key, &value)
    }

    fn emit_i64(&mut self, key: Key, value: i64) -> slog::Result {
        self.emit(key, &value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_file_is_rotated() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log.jsonl");
        std::fs::write(&path, "0123456\n").unwrap();
        let mut log = LogFile::open(&path, 16).unwrap();
        for line in ["a23456\n", "b23456\n", "c23456\n", "d2345678901234567\n", "e\n"] {
            log.write_all(line.as_bytes()).unwrap();
            log.flush().unwrap();
        }
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "e\n");
        let before = std::fs::read_to_string(dir.path().join("log.jsonl.1")).unwrap();
        assert_eq!(before, "c23456\nd2345678901234567\n");
        #[cfg(unix)]
        assert_eq!(std::os::unix::fs::MetadataExt::mode(&path.metadata().unwrap()) & 0o077, 0);
    }

    #[test]
    fn all_lines_are_written_as_json() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log.jsonl");
        let (logger, level, writer) = to_file(&path, Level::Info).unwrap();
        let node = logger.new(slog::o!("node" => 1_u64, "term" => 9_u64));
        slog::info!(node, "a \"quoted\" line"; "term" => 2_u64, "path" => "a\nb", "up" => true);
        slog::debug!(node, "not this one");
        level.set(Level::Warning);
        slog::info!(node, "nor this");
        slog::warn!(node, "another");
        writer.finish();
        let text = std::fs::read_to_string(&path).unwrap();
        let lines: Vec<serde_json::Value> =
            text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!(lines.len(), 2);
        assert_eq!(lines[0]["msg"], "a \"quoted\" line");
        assert_eq!(lines[0]["level"], "INFO");
        assert_eq!(lines[0]["node"], 1);
        assert_eq!(lines[0]["term"], 2, "the line's own value wins");
        assert_eq!(lines[0]["path"], "a\nb");
        assert_eq!(lines[0]["up"], true);
        assert!(lines[0]["ts"].as_f64().unwrap() > 1.6e12);
        assert_eq!(lines[1]["level"], "WARNING");
    }

    #[test]
    fn a_pipe_that_is_not_read_does_not_prevent_the_end() {
        let (_reader, pipe) = io::pipe().unwrap();
        let (logger, _, writer) = start(pipe, Level::Info).unwrap();
        slog::info!(logger, "{}", "x".repeat(2 << 20));
        writer.finish();
    }
}
