//! Settings, tokens and variables in the forms in which people save them.

use std::fs::{self, Permissions};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;

use raft_live::launcher::Process;

use crate::harness::{Cluster, program, signal, wait_for, wait_until};

/// Writes a file in another form.
type Form = fn(&str) -> Vec<u8>;

const SETTINGS: &str = "\
# The first node
id = 1
http-addr = '192.0.2.1:7001'
raft-addr = '127.0.0.1:7101'
cluster = ['1/127.0.0.1:7101']
data-dir = 'data'
tokens = 'tokens'
";
const TOKENS: &str = "# ours\nadmin 0123456789abcdef # alice\n";

/// Checks these files. Returns the error, if there is one.
fn check(settings: &[u8], tokens: &[u8], variables: &[(&str, &str)]) -> Option<String> {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("node.toml"), settings).unwrap();
    fs::write(dir.path().join("tokens"), tokens).unwrap();
    let mut start = program();
    let start = start.args(["start", "--config", "node.toml", "--check"]).current_dir(dir.path());
    let output = start.envs(variables.iter().copied()).output().unwrap();
    (!output.status.success()).then(|| String::from_utf8(output.stderr).unwrap())
}

#[test]
fn files_are_accepted_in_all_forms_or_the_form_is_named() {
    let forms: [(&str, Form); 6] = [
        ("as written", |text| text.into()),
        ("with a byte order mark", |text| format!("\u{feff}{text}").into()),
        ("with the line ends of Windows", |text| text.replace('\n', "\r\n").into()),
        // As `>` writes it in PowerShell.
        ("in UTF-16", |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()),
        ("without the last line end", |text| text.trim_end().into()),
        ("with spaces", |text| text.replace('\n', " \t\n").into()),
    ];
    let trusted = [("RAFT_KV_PLAIN_HTTP", "true")];
    for (name, form) in forms {
        assert_eq!(check(&form(SETTINGS), &form(TOKENS), &trusted), None, "{name}");
    }
    let in_latin_1 = |text: &str| [text.as_bytes(), b"# J\xfcrgen"].concat();
    let (settings, tokens) = (in_latin_1(SETTINGS), in_latin_1(TOKENS));
    for (settings, tokens, file) in [
        (&settings[..], TOKENS.as_bytes(), "node.toml: line 8"),
        (SETTINGS.as_bytes(), &tokens, "tokens: line 3"),
    ] {
        let error = check(settings, tokens, &trusted).unwrap();
        assert!(error.contains(file) && error.contains("save the file as UTF-8"), "{error}");
    }
}

#[test]
fn the_check_refuses_an_open_raft_port_as_the_start_does() {
    let settings = SETTINGS.replace("127.0.0.1", "192.0.2.1");
    let error = check(settings.as_bytes(), TOKENS.as_bytes(), &[("RAFT_KV_PLAIN_HTTP", "true")]).unwrap();
    assert!(error.contains("--plain-text"), "{error}");
    let trusted = [("RAFT_KV_PLAIN_TEXT", "true"), ("RAFT_KV_PLAIN_HTTP", "true")];
    assert_eq!(check(settings.as_bytes(), TOKENS.as_bytes(), &trusted), None);
}

#[test]
fn a_forgotten_line_for_tokens_is_refused_unless_a_variable_allows_it() {
    let settings = SETTINGS.replace("tokens = 'tokens'", "");
    let variables = [("RAFT_KV_PLAIN_HTTP", "true"), ("RAFT_KV_ANONYMOUS", "true")];
    let error = check(settings.as_bytes(), b"", &variables[..1]).unwrap();
    assert!(error.contains("all clients of 192.0.2.1:7001") && error.contains("--anonymous"), "{error}");
    assert_eq!(check(settings.as_bytes(), b"", &variables), None);
}

#[test]
fn a_reload_drops_the_tokens_only_on_request() {
    let dir = tempfile::tempdir().unwrap();
    let (settings, tokens) = (dir.path().join("node.toml"), dir.path().join("tokens"));
    fs::write(&tokens, TOKENS).unwrap();
    fs::write(&settings, format!("tokens = '{}'", tokens.display())).unwrap();
    let mut cluster = Cluster::new(1, &["--config", settings.to_str().unwrap()]);
    let node = &mut cluster.nodes[0];
    node.start();
    let status = || node.get("/backup").map(|response| response.status).ok();
    wait_until("the node demands a token", || status() == Some(401));
    fs::write(&settings, "").unwrap();
    signal("HUP", node.pid());
    node.wait_log(&["without `tokens`, all clients could read"]);
    assert_eq!(status(), Some(401));
    fs::write(&settings, "anonymous = true").unwrap();
    signal("HUP", node.pid());
    wait_until("the node serves anyone", || status() == Some(200));
}

#[test]
fn flags_can_be_set_by_variables() {
    for (value, is_set) in [
        ("1", true),
        ("yes", true),
        ("true", true),
        ("0", false),
        ("no", false),
        ("false", false),
        ("", false),
    ] {
        // A flag that is off neither needs nor excludes another one.
        let variables = [("RAFT_KV_PLAIN_HTTP", value), ("RAFT_KV_HTTPS", "off"), ("RAFT_KV_TICK_MS", "")];
        let error = check(SETTINGS.as_bytes(), TOKENS.as_bytes(), &variables);
        // Without the flag, this address needs encryption.
        let is_refused = error.as_ref().is_some_and(|error| error.contains("--plain-http"));
        assert_eq!((is_refused, error.is_none()), (!is_set, is_set), "{value:?}: {error:?}");
    }
    let error = check(SETTINGS.as_bytes(), TOKENS.as_bytes(), &[("RAFT_KV_PLAIN_HTTP", "maybe")]);
    assert!(error.as_ref().is_some_and(|error| error.contains("maybe")), "{error:?}");
}

#[test]
fn nobody_needs_to_read_the_warnings() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("node.toml"), SETTINGS).unwrap();
    // The server warns that others can read the file.
    fs::write(dir.path().join("tokens"), TOKENS).unwrap();
    fs::set_permissions(dir.path().join("tokens"), Permissions::from_mode(0o644)).unwrap();
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut start = program();
    start.args(["start", "--config", "node.toml", "--plain-http", "--check"]).current_dir(dir.path());
    assert_eq!(start.stderr(writer).output().unwrap().status.code(), Some(0));
}

#[test]
fn a_log_that_is_not_read_prevents_neither_a_stop_nor_a_failure() {
    for fails in [false, true] {
        let cluster = Cluster::new(1, &["--log-to", "stderr", "--log-level", "debug"]);
        let (node, (_reader, mut pipe)) = (&cluster.nodes[0], std::io::pipe().unwrap());
        let mut server =
            Process::spawn(program().args(&node.arguments).stderr(pipe.try_clone().unwrap())).unwrap();
        std::thread::spawn(move || while pipe.write_all(&[b'\n'; 4096]).is_ok() {});
        wait_until("the node serves", || node.put("/kv/k", "v").is_ok_and(|it| it.status == 204));
        if fails {
            fs::remove_file(node.dir.join("LOCK")).unwrap();
            wait_until("the node fails", || !node.put("/kv/k", "v").is_ok_and(|it| it.status == 204));
        } else {
            server.stop();
        }
        assert_eq!(wait_for("the exit", || server.exit_status()).code(), Some(fails.into()));
    }
}
