use tempfile::TempDir;

use super::*;

/// Returns a database in which `sql` has run.
fn database(sql: &str) -> (Database, TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let mut database = Database::open(directory.path()).unwrap();
    execute(&mut database, sql).unwrap();
    (database, directory)
}

/// Runs the commands in one transaction, as `apply` does.
fn batch(database: &mut Database, commands: &[&str]) -> io::Result<Vec<Outcome>> {
    database.db.execute_batch("BEGIN").unwrap();
    let mut done = Vec::new();
    let outcomes =
        commands.iter().map(|sql| database.execute(&[sql::VERSION_3, sql].concat().into(), &mut done));
    let outcomes = outcomes.collect::<io::Result<_>>()?;
    database.commit().unwrap();
    Ok(outcomes)
}

fn execute(database: &mut Database, sql: &str) -> Outcome {
    batch(database, &[sql]).unwrap().remove(0)
}

fn select(database: &Database, sql: &str) -> String {
    query(&database.location, sql).unwrap().unwrap()
}

/// Checks that each command fails for this reason, and undoes a statement that comes before it.
#[track_caller]
fn assert_refused(reason: &str, commands: &[&str]) {
    let (mut database, _directory) = database("CREATE TABLE t(a)");
    let state = |database: &Database| select(database, "SELECT * FROM t; SELECT sql FROM sqlite_schema");
    let before = state(&database);
    for sql in commands {
        let outcome = execute(&mut database, &format!("INSERT INTO t VALUES (1); {sql}"));
        assert!(outcome.as_ref().is_err_and(|error| error.contains(reason)), "{sql}: {outcome:?}");
        assert_eq!(state(&database), before, "{sql}");
    }
}

/// Returns a statement that inserts `rows` rows of 1,000 bytes into `t`.
fn fill(rows: u32) -> String {
    format!(
        "WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < {rows})
        INSERT INTO t SELECT zeroblob(1000) FROM n"
    )
}

#[test]
fn ordinary_sql_works() {
    let (mut database, _directory) = database(
        "CREATE TABLE t(id INTEGER PRIMARY KEY, day UNIQUE, note DEFAULT 'now', year AS (strftime('%Y', day)));
        CREATE INDEX by_day ON t(unixepoch(day));
        CREATE TABLE copy AS SELECT id FROM t;
        CREATE VIEW v AS SELECT id, year FROM t;
        CREATE TRIGGER copying AFTER INSERT ON t BEGIN INSERT INTO copy VALUES (new.id); END",
    );
    for (sql, rows) in [
        (
            "INSERT INTO t(day) VALUES (date('2024-02-28', '+2 days')) RETURNING id, day",
            r#"[[1,"2024-03-01"]]"#,
        ),
        ("SELECT * FROM v; SELECT count(*), sum(id) OVER () FROM copy", r#"[[1,"2024"],[1,1]]"#),
        ("SELECT NULL, 0.5, x'01ff', 'random()', '[7]' ->> 0", r#"[[null,0.5,"01ff","random()",7]]"#),
        ("SELECT time(0, 'unixepoch', 'subsec'), date(NULL)", r#"[["00:00:00.000",null]]"#),
        ("SELECT value FROM json_each('[1, 2]') WHERE value LIKE '2'", "[[2]]"),
        ("SELECT rootpage FROM sqlite_schema WHERE name = 't'", "[[null]]"),
        ("ALTER TABLE t ADD b; ALTER TABLE t RENAME b TO c; ALTER TABLE t DROP c; REINDEX t", "[]"),
        ("ALTER TABLE t RENAME TO u; UPDATE u SET note = 1; DELETE FROM u -- comment", "[]"),
        ("DROP TRIGGER copying; DROP VIEW v; DROP INDEX by_day; DROP TABLE u", "[]"),
    ] {
        assert_eq!(execute(&mut database, sql).as_deref(), Ok(rows), "{sql}");
    }
}

#[test]
fn impure_expressions_are_refused_wherever_they_are() {
    #[rustfmt::skip]
    let expressions = [
        "random()", "\"RANDOM\"()", "randomblob(4)", "changes()", "total_changes()", "last_insert_rowid()",
        "sqlite_version()", "sqlite_compileoption_get(0)", "CURRENT_TIME", "CURRENT_DATE", "current_timestamp",
        "date()", "time('now')", "datetime('N' || 'ow')", "julianday(x'6e6f77')", "unixepoch('subsec')",
        "date('now' || char(0) || 'x')", "strftime('%s')", "timediff('2000-01-01', 'now')",
        "datetime(0, 'localtime')", "datetime('2000-01-01', 'utc')",
    ];
    for value in expressions {
        let trigger = format!("CREATE TRIGGER r AFTER DELETE ON t BEGIN SELECT {value}; END; DELETE FROM t");
        let commands = [
            &format!("INSERT INTO t VALUES ({value})"),
            &format!("CREATE TABLE u(a DEFAULT ({value})); INSERT INTO u DEFAULT VALUES"),
            &format!("CREATE TABLE u(a CHECK ({value} != a)); INSERT INTO u VALUES (1)"),
            &format!("CREATE VIEW v AS SELECT {value}; INSERT INTO t SELECT * FROM v"),
            &trigger,
        ];
        assert_refused("would differ between nodes", &commands.map(String::as_str));
    }
}

#[test]
fn state_outside_the_replicated_tables_is_refused() {
    assert_refused(
        "not authorized",
        &[
            "ATTACH ':memory:' AS other",
            "PRAGMA foreign_keys = ON",
            "SELECT * FROM pragma_page_count",
            "CREATE TEMP TABLE u(a)",
            "CREATE TABLE temp.u(a)",
            "CREATE VIEW temp.v AS SELECT 1",
            "CREATE TRIGGER temp.r AFTER INSERT ON t BEGIN SELECT 1; END",
            "CREATE VIRTUAL TABLE u USING fts5(a)",
            "CREATE TABLE u(id INTEGER PRIMARY KEY AUTOINCREMENT)",
            "ANALYZE",
            "BEGIN",
            "COMMIT",
            "ROLLBACK",
            "SAVEPOINT s",
            "RELEASE command",
        ],
    );
    assert_refused("cannot VACUUM", &["VACUUM"]);
    assert_refused("may not be modified", &["DELETE FROM sqlite_schema"]);
    assert_refused("would differ between nodes", &["EXPLAIN SELECT * FROM t"]);
}

#[test]
fn tables_that_differ_between_nodes_are_out_of_reach() {
    assert_refused(
        "differ between nodes",
        &["SELECT pageno FROM dbstat", "UPDATE t SET a = (SELECT value FROM raft_records)"],
    );
    assert_refused(
        "not authorized",
        &[
            "SELECT count(*) FROM DBSTAT",
            "SELECT count(*) FROM main.RAFT_records",
            "DELETE FROM raft_records",
            "DROP TABLE raft_records",
            "ALTER TABLE raft_records RENAME TO u",
            "CREATE UNIQUE INDEX i ON raft_records(value)",
            "CREATE TRIGGER r AFTER INSERT ON raft_records BEGIN SELECT 1; END",
        ],
    );
    assert_refused(
        "internal table",
        &[
            "SELECT count(*) FROM (SELECT x'00' AS value) JOIN raft_records USING (value)",
            "SELECT count(*) FROM (SELECT 1 AS pageno) NATURAL JOIN dbstat",
        ],
    );
}

#[test]
fn random_choices_of_sqlite_are_refused() {
    assert_refused(
        "is reserved",
        &[
            "INSERT INTO t(rowid) VALUES (9223372036854775807), (NULL)",
            "UPDATE t SET rowid = 9223372036854775807",
        ],
    );
    assert_refused("same name", &["CREATE TABLE u AS SELECT a, a, a, a, a, a FROM t"]);
}

#[test]
fn mistakes_and_excesses_are_outcomes() {
    let endless = "WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i FROM n) SELECT count(*) FROM n";
    assert_refused("steps", &[endless, &format!("INSERT INTO t {endless}")]);
    assert_refused("too big", &["INSERT INTO t VALUES (zeroblob(20000000))"]);
    assert_refused("select fewer", &["SELECT hex(zeroblob(600000))"]);
    assert_refused("syntax error", &["SELECT FROM"]);
    assert_refused("mismatch", &["UPDATE t SET rowid = 'a'"]);
    assert_refused("parameters", &["SELECT ?"]);
}

#[test]
fn only_text_is_proposed() {
    let (database, _directory) = database("");
    let is_accepted = |command: &'static [u8]| database.check(&command.into()).is_ok();
    assert!(
        is_accepted(b"SELECT 1")
            && !is_accepted(b"SELECT '\xff'")
            && !is_accepted(b"DELETE FROM t\0 WHERE a")
    );
}

#[test]
fn a_failed_command_undoes_only_itself_wherever_the_batch_ends() {
    let commands = [
        "CREATE TABLE t(a UNIQUE); INSERT INTO t VALUES (1)",
        "INSERT OR ROLLBACK INTO t VALUES (2), (1)",
        "CREATE TRIGGER r AFTER INSERT ON t WHEN new.a = 4 BEGIN SELECT RAISE(ROLLBACK, 'no'); END",
        "INSERT OR FAIL INTO t VALUES (3), (1)",
        "UPDATE t SET a = a + 10",
        "INSERT INTO t VALUES (4)",
        "CREATE TABLE u(a REFERENCES t(a)); INSERT INTO u VALUES (9)",
        "CREATE TABLE big(a); WITH n(i) AS (VALUES (1) UNION ALL SELECT i FROM n LIMIT 99)
        INSERT INTO big SELECT zeroblob(9000) FROM n; INSERT INTO t VALUES (5)",
    ];
    for size in 1..=commands.len() {
        let (mut database, _directory) = database("");
        let outcomes = commands.chunks(size).flat_map(|commands| batch(&mut database, commands).unwrap());
        let succeeded: Vec<bool> = outcomes.map(|outcome| outcome.is_ok()).collect();
        assert_eq!(succeeded, [true, false, true, false, true, false, false, true]);
        assert_eq!(select(&database, "SELECT rowid, a FROM t ORDER BY rowid"), "[[1,11],[2,5]]");
    }
}

#[test]
fn a_full_disk_is_an_error_and_no_outcome() {
    let (mut database, _directory) = database("CREATE TABLE t(a)");
    database.db.execute_batch("PRAGMA max_page_count = 10").unwrap();
    let error = batch(&mut database, &[&fill(1), &fill(100)]).unwrap_err();
    assert!(error.to_string().contains("disk is full"), "{error}");
    assert_eq!(select(&database, "SELECT count(*) FROM t"), "[[0]]");
}

#[test]
fn a_query_may_read_the_clock_but_not_write() {
    let (database, _directory) = database("CREATE TABLE t(a)");
    assert_eq!(select(&database, "SELECT date() > '2000', typeof(random())"), r#"[[1,"integer"]]"#);
    assert!(!matches!(query(&database.location, &fill(1)), Ok(Ok(_))));
    assert_eq!(select(&database, "SELECT count(*) FROM t"), "[[0]]");
}

/// The first snapshot keeps SQLite from emptying the WAL, so the later ones must include it.
#[test]
fn snapshots_keep_their_state_while_writes_continue() {
    let (mut sender, _directory) = database("CREATE TABLE t(a)");
    let mut snapshots = Vec::new();
    for round in 1..=3 {
        // More than the 1,000 pages after which SQLite tries a checkpoint.
        execute(&mut sender, &fill(5_000)).unwrap();
        sender.db.execute("REPLACE INTO raft_records VALUES (1, ?)", [[round]]).unwrap();
        snapshots.push((round, sender.snapshot().unwrap()));
    }
    let (mut receiver, directory) = database("CREATE TABLE old(a)");
    for (round, snapshot) in snapshots {
        execute(&mut sender, "UPDATE t SET a = zeroblob(length(a) - 1)").unwrap();
        let expected = format!("[[{},1000]]", u32::from(round) * 5_000);
        let mut bytes = Vec::new();
        snapshot(&mut bytes).unwrap();
        assert_eq!(bytes[..8] == [0; 8], round == 1);
        receiver.install(&mut &bytes[..]).unwrap();
        receiver.sync().unwrap();
        assert_eq!(select(&receiver, "SELECT count(*), min(length(a)) FROM t"), expected);
        assert_eq!(receiver.records().unwrap()[0].value, [round]);
        let check = receiver.db.query_row("PRAGMA integrity_check", [], |row| row.get::<_, String>(0));
        assert_eq!(check.unwrap(), "ok");
        assert!(execute(&mut receiver, "SELECT random()").is_err());
        execute(&mut receiver, &fill(1)).unwrap();
    }
    drop(receiver);
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
}

#[test]
fn an_interrupted_install_leaves_the_old_state() {
    struct Broken;
    impl Read for Broken {
        fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
            Err(io::ErrorKind::ConnectionReset.into())
        }
    }
    let (mut sender, _directory) = database(&format!("CREATE TABLE t(a); {}", fill(100)));
    let mut bytes = Vec::new();
    sender.snapshot().unwrap()(&mut bytes).unwrap();
    let (mut receiver, directory) = database("CREATE TABLE t(a); INSERT INTO t VALUES (1)");
    receiver.install(&mut bytes[..bytes.len() / 2].chain(Broken)).unwrap_err();
    drop(receiver);

    let mut receiver = Database::open(directory.path()).unwrap();
    assert_eq!(select(&receiver, "SELECT * FROM t"), "[[1]]");
    receiver.install(&mut &bytes[..]).unwrap();
    assert_eq!(select(&receiver, "SELECT count(*) FROM t"), "[[100]]");
}

#[test]
fn a_digest_depends_only_on_the_contents_at_its_start() {
    let digest = |sql: &str| {
        let (mut database, _directory) = database("CREATE TABLE 't\"'(a); INSERT INTO 't\"' VALUES (1)");
        database.db.execute_batch(sql).unwrap();
        let (write, mut bytes) = (database.digest().unwrap().unwrap(), Vec::new());
        execute(&mut database, "DROP TABLE 't\"'").unwrap();
        write(&mut bytes).unwrap();
        bytes
    };
    let local = format!("INSERT INTO raft_records VALUES (0, x'01'); CREATE TABLE t(a); {}", fill(50));
    assert_eq!(digest(&format!("{local}; DROP TABLE t")), digest(""));
    for change in ["UPDATE 't\"' SET a = '1'", "DELETE FROM 't\"'", "CREATE VIEW v AS SELECT 1"] {
        assert_ne!(digest(change), digest(""), "{change}");
    }
}

#[test]
fn a_refusal_says_why() {
    assert_refused("INTEGER PRIMARY KEY alone", &["CREATE TABLE u(id INTEGER PRIMARY KEY AUTOINCREMENT)"]);
    assert_refused("a transaction already", &["BEGIN", "SAVEPOINT s"]);
    assert_refused("PRAGMA would", &["PRAGMA table_info(t)", "ALTER TABLE t ADD b; PRAGMA quick_check"]);
    assert_refused("temporary", &["CREATE TEMP TABLE u(a)"]);
}

#[test]
fn an_added_constraint_holds_for_old_and_new_rows() {
    let commands = [
        "ALTER TABLE t ADD d DEFAULT 0 CHECK (d > 0)",
        "ALTER TABLE t ADD d CHECK (d > 0); UPDATE t SET d = 0",
    ];
    assert_refused("CHECK constraint failed", &commands);
    database(
        "CREATE TABLE t(a); INSERT INTO t VALUES (1); ALTER TABLE t ADD d CHECK (d); UPDATE t SET d = 1",
    );
}

const WRONG_CALLS: [&str; 4] = [
    "CREATE TABLE e(a, d AS (timediff(a)))",
    "CREATE TABLE e(a CHECK (timediff(a, a, a)))",
    "CREATE TABLE e(a); CREATE INDEX i ON E(timediff(a))",
    "CREATE TABLE e(a); INSERT INTO e VALUES (1); ALTER TABLE E ADD d AS (timediff(a))",
];

#[test]
fn no_function_leaves_a_schema_that_sqlite_rejects() {
    assert_refused("wrong number of arguments", &WRONG_CALLS);
    let ((mut database, directory), mut calls) = (database(""), Vec::new());
    let note = |row: &rusqlite::Row| {
        let (name, arity): (String, i8) = (row.get("name")?, row.get("narg")?);
        calls.push(format!("\"{name}\"({})", vec!["a"; arity.unsigned_abs().into()].join(",")));
        Ok(())
    };
    database.db.pragma_query(None, "function_list", note).unwrap();
    for call in calls {
        let _ = execute(&mut database, &format!("DROP TABLE IF EXISTS e; CREATE TABLE e(a CHECK ({call}))"));
        sql::load_schema(&Connection::open(&database.path).unwrap()).expect(&call);
    }
    execute(&mut database, "CREATE TABLE pragma_function_list(a)").unwrap();
    drop(database);
    let db = &Database::open(directory.path()).unwrap().db;
    assert_eq!(db.query_row("PRAGMA fullfsync", [], |row| row.get(0)), Ok(true));
}

#[test]
fn commands_of_version_1_keep_their_effect_and_their_schema_opens() {
    for sql in WRONG_CALLS {
        let (mut old, directory) = database("CREATE TABLE t(a)");
        let mut apply = |sql: &'static str| old.execute(&sql.into(), &mut Vec::new()).unwrap();
        assert_eq!(apply("ALTER TABLE t ADD d CHECK (d > 0)").unwrap_err(), "not authorized");
        apply(sql).unwrap();
        drop(old);
        let (mut database, mut bytes) = (Database::open(directory.path()).unwrap(), Vec::new());
        execute(&mut database, "CREATE TABLE u(a); INSERT INTO t VALUES (1)").unwrap();
        database.digest().unwrap().unwrap()(&mut io::sink()).unwrap();
        database.snapshot().unwrap()(&mut bytes).unwrap();
        database.install(&mut &bytes[..]).unwrap();
        assert_eq!(select(&database, "SELECT * FROM t"), "[[1]]");
        execute(&mut database, "DROP TABLE e").unwrap();
        sql::load_schema(&Connection::open(&database.path).unwrap()).unwrap();
    }
}

#[test]
fn expensive_steps_count_as_more_work() {
    let rounds = |count: u32, next: &str| {
        format!(
            "WITH RECURSIVE n(i, s) AS (VALUES (1, '') UNION ALL SELECT i + 1, {next} FROM n WHERE i < {count})
            INSERT INTO t SELECT length(s) FROM n"
        )
    };
    database(&format!("CREATE TABLE t(a); {}", rounds(5_000, "s")));
    assert_refused("recursion", &[&rounds(5_000, "s || '/node'"), &rounds(5_000, "date(i)")]);
    let many = "INSERT INTO t SELECT a FROM t;".repeat(8);
    assert_refused("split it", &[&(many + "SELECT count(zeroblob(400000 + t.a)) FROM t, t u")]);
}

#[test]
fn long_values_have_the_same_result_as_without_attempts() {
    #[rustfmt::skip]
    let expressions = [
        "a || a", "printf('%s%s', a, a)", "format('%9000d', 1)", "printf('%.9000c', 'x')", "hex(a)",
        "quote(CAST(a AS BLOB))", "replace(a, '0', '00')", "concat(a, a)", "concat_ws(a, a, a)",
        "group_concat(a)", "group_concat(a) OVER ()", "json_array(a, a)", "jsonb_array(a, a)",
        "json_group_array(a)", "json_set('{}', '$.a', a, '$.b', a)", "json_pretty('[[1]]', a)", "trim(a, a)",
        "strftime(replace(a, '00', '%F'), 0)", "unistr_quote(replace(a, '0', char(1)))",
        "json_patch(json_object('a', a), json_object('b', a))", "jsonb_set('{}', '$.a', a, '$.b', a)",
        "json_group_object(a, a)", "jsonb_group_array(a)", "json_quote(replace(a, '0', char(1)))",
        "printf('%.9000f', 1)", "printf('%.9000d', 1)", "quote(replace(a, '0', char(39)))",
        "(SELECT max(fullkey) FROM json_tree(json_object(a, json_object(a, 1))))",
    ];
    let fill = "CREATE TABLE t(a); INSERT INTO t VALUES (hex(zeroblob(1500))), (hex(zeroblob(1500)))";
    let (mut database, _directory) = database(&format!("{fill}; CREATE TABLE u(a DEFAULT '{:9000}')", ""));
    for value in expressions {
        let sql = format!("SELECT length({value}) FROM t");
        let expected = database.execute(&sql.clone().into(), &mut Vec::new()).unwrap().unwrap();
        assert_eq!(select(&database, &sql), expected, "{value}");
        let outcome = execute(&mut database, &format!("INSERT INTO u VALUES (1); {sql}"));
        assert_eq!(outcome, Ok(expected), "{value}");
    }
    execute(&mut database, "ALTER TABLE u RENAME TO v").unwrap();
    assert_eq!(select(&database, "SELECT count(*) FROM v"), format!("[[{}]]", expressions.len()));
}

/// Returns an expression for a text of this many zeros.
fn zeros(bytes: u32) -> String {
    format!("hex(zeroblob({}))", bytes / 2)
}

#[test]
fn a_search_pays_for_its_worst_case_wherever_it_is() {
    let (text, wanted) = (zeros(400_000), zeros(200_000));
    for name in ["instr", "replace", "trim", "ltrim", "rtrim", "unhex", "json_patch", "jsonb_patch"] {
        let call = format!("{name}({text}, {wanted} || a{})", if name == "replace" { ", ''" } else { "" });
        let commands = [
            &format!("UPDATE t SET a = {call}"),
            &format!("CREATE INDEX i ON t({call})"),
            &format!("ALTER TABLE t ADD b CHECK ({call})"),
        ];
        assert_refused("searches in text", &commands.map(String::as_str));
    }
    database(&format!("SELECT instr({text}, 'a short text')"));
}

#[test]
fn searches_have_the_results_and_errors_of_sqlite_in_both_versions() {
    let ((mut database, _directory), mut plain) = (database(""), Connection::open_in_memory().unwrap());
    #[rustfmt::skip]
    let values = [
        "NULL", "10", "1.0", "''", "x''", "'1ä1'", "x'31ff'", "CAST(x'ff0031' AS TEXT)", "json('{a:1}')",
        "jsonb('{b:2}')",
    ];
    for name in ["instr", "replace", "trim", "ltrim", "rtrim", "unhex", "json_patch", "jsonb_patch"] {
        for (a, b) in values.iter().flat_map(|a| values.map(|b| (a, b))) {
            let call = format!("{name}({a}, {b}{})", if name == "replace" { ", 'x'" } else { "" });
            let sql = format!("SELECT hex({call}), typeof({call}), subtype({call})");
            let expected = sql::outcome(sql::run(&mut plain, &sql, None)).unwrap();
            assert_eq!(execute(&mut database, &sql), expected, "{call}");
            assert_eq!(database.execute(&sql.into(), &mut Vec::new()).unwrap(), expected, "{call}");
        }
    }
}

#[test]
fn longer_patterns_get_fewer_steps_except_in_version_1() {
    let (mut database, _directory) = database(&format!("CREATE TABLE t(a); {}", fill(3_000)));
    for operator in ["LIKE", "GLOB"] {
        let count = |bytes| format!("SELECT count(*) FROM t WHERE hex(a) {operator} {}", zeros(bytes));
        assert_eq!(execute(&mut database, &count(100)).unwrap(), "[[0]]");
        assert_eq!(execute(&mut database, &(count(2_000) + " AND rowid = 1")).unwrap(), "[[1]]");
        assert!(execute(&mut database, &count(2_000)).unwrap_err().contains("patterns of 8192"));
        assert_eq!(database.execute(&count(2_000).into(), &mut Vec::new()).unwrap().unwrap(), "[[3000]]");
        assert_eq!(select(&database, &count(2_000)), "[[3000]]");
        assert_refused("shorten it", &[&format!("SELECT {} {operator} {}", zeros(40_000), zeros(2_000))]);
    }
}

#[test]
fn the_statements_of_a_command_share_its_limit() {
    let statement = "SELECT length(zeroblob(3000000));";
    database(statement);
    assert_refused("split it", &[&statement.repeat(200)]);
}

#[test]
fn changes_of_the_schema_have_a_limit() {
    let (mut database, _directory) = database(&format!("CREATE TABLE t(a); {}", fill(2_000)));
    for change in ["CREATE INDEX i ON t", "ALTER TABLE t ADD b CHECK ", "ALTER TABLE t ADD CHECK "] {
        for value in ["length(zeroblob(400000 + length(a)))", "hex(a) LIKE hex(a)"] {
            let error = execute(&mut database, &format!("{change}({value})")).unwrap_err();
            assert!(error.ends_with("copy the rows in parts"), "{change}({value}): {error}");
        }
        execute(&mut database, &format!("{change}(length(a))")).unwrap();
    }
    let long = "n".repeat(5_000);
    execute(&mut database, &format!("ALTER TABLE t DROP b; ALTER TABLE t RENAME a TO {long}")).unwrap();
    assert_refused("NULL value", &["ALTER TABLE t ADD b AS (nullif(a, 1)) NOT NULL"]);
}

#[test]
fn the_work_depends_neither_on_the_layout_of_the_file_nor_on_restarts() {
    let setup = format!("CREATE TABLE t(a, z); {}", fill(600).replace("INTO t", "INTO t(a)"));
    let ((mut running, _directory), (mut restarted, directory)) = (database(&setup), database(&setup));
    restarted.db.execute_batch("PRAGMA journal_mode = DELETE; PRAGMA page_size = 512; VACUUM").unwrap();
    for sql in [
        "ALTER TABLE t RENAME z TO y",
        "ALTER TABLE t ADD b CHECK (length(zeroblob(40000 + length(a))))",
        "CREATE INDEX i ON t(instr(a, 'x')); CREATE VIEW v AS SELECT a FROM t",
        "ALTER TABLE t DROP y",
        "SELECT count(*) FROM v WHERE a LIKE '%x'",
        "DROP VIEW v; ALTER TABLE t RENAME TO u",
        "DROP TABLE u",
    ] {
        drop(restarted);
        restarted = Database::open(directory.path()).unwrap();
        let spent = [&mut running, &mut restarted].map(|database| {
            execute(database, sql).expect(sql);
            crate::work::WORK.take().spent
        });
        assert!(spent[0] > 0 && spent[0] == spent[1], "{sql}: {spent:?}");
    }
}

#[test]
fn definitions_near_the_first_limit_on_values_work() {
    let (mut database, _directory) = database("CREATE TABLE t(a)");
    for name in (1_990..2_060).step_by(7).map(|bytes| "'".repeat(bytes)) {
        for sql in [
            format!("CREATE INDEX [{name}] ON t(a); DROP INDEX [{name}]"),
            format!("CREATE TRIGGER [{name}] INSERT ON t BEGIN SELECT 1; END; DROP TRIGGER [{name}]"),
            format!("CREATE VIEW [{name}] AS SELECT 1; DROP VIEW [{name}]"),
            format!("ALTER TABLE t ADD [{name}{name}]; ALTER TABLE t DROP [{name}{name}]"),
        ] {
            execute(&mut database, &sql).unwrap();
        }
    }
}

#[test]
fn calls_with_many_arguments_get_fewer_steps_except_in_version_1() {
    let sum = |arguments| format!("SELECT sum(max(1{})) FROM t", ", 1".repeat(arguments));
    let (mut database, _directory) = database(&format!("CREATE TABLE t(a); CREATE VIEW v AS {}", sum(900)));
    let changes = "ALTER TABLE t ADD b; ALTER TABLE t DROP b; INSERT INTO t VALUES (1); SELECT * FROM v";
    assert_eq!(execute(&mut database, changes).unwrap(), "[[1]]");
    execute(&mut database, &"INSERT INTO t SELECT a FROM t;".repeat(14)).unwrap();
    assert_eq!(execute(&mut database, &sum(100)).unwrap(), "[[16384]]");
    assert!(execute(&mut database, &sum(900)).unwrap_err().contains("wide calls"));
    assert_eq!(database.execute(&sum(900).into(), &mut Vec::new()).unwrap().unwrap(), "[[16384]]");
    assert_refused("too many arguments", &[&sum(1000)]);
}

#[test]
fn a_commit_reports_the_error_of_its_checkpoint() {
    let (mut database, _directory) = database("CREATE TABLE t(a)");
    assert!(database.file.metadata().unwrap().len() <= 4096, "a short WAL needs no checkpoint");
    database.db.execute_batch(&format!("BEGIN; {}", fill(12_000))).unwrap();
    database.commit().unwrap();
    assert!(database.file.metadata().unwrap().len() > 12_000_000, "a checkpoint has copied the rows");
    // The new table is in the WAL, so only a checkpoint notices the damage.
    database.db.execute_batch("ALTER TABLE t RENAME TO old; CREATE TABLE t(a)").unwrap();
    File::options().write(true).open(&database.path).unwrap().set_len(4096).unwrap();
    database.db.execute_batch(&format!("BEGIN; {}", fill(5_000))).unwrap();
    let error = database.commit().unwrap_err();
    assert_eq!(error.sqlite_error_code(), Some(ErrorCode::DatabaseCorrupt));

    assert!(database.snapshot().is_err());
    assert!(database.sync().unwrap_err().to_string().contains("restart the node"));
}

const SHOP: &str = "CREATE TABLE users(id INTEGER PRIMARY KEY);
    CREATE TABLE cards(user REFERENCES users ON DELETE CASCADE);
    INSERT INTO users VALUES (1), (2); INSERT INTO cards VALUES (1), (2)";

#[test]
fn foreign_keys_hold_for_each_command_of_a_batch() {
    let (mut database, _directory) = database(SHOP);
    let commands = [
        "DELETE FROM users WHERE id = 1",
        "INSERT INTO cards VALUES (3)",
        "INSERT OR ROLLBACK INTO users VALUES (2)",
    ];
    let outcomes = batch(&mut database, &commands).unwrap();
    assert_eq!(outcomes[1], Err("FOREIGN KEY constraint failed".to_owned()));
    assert_eq!(select(&database, "SELECT * FROM cards"), "[[2]]");
}

#[test]
fn a_table_that_others_refer_to_can_be_rebuilt() {
    let (mut database, _directory) = database(SHOP);
    let rebuild = "CREATE TABLE new(id INTEGER PRIMARY KEY, name); INSERT INTO new SELECT id, '' FROM users;
        DROP TABLE users; ALTER TABLE new RENAME TO users; DELETE FROM users WHERE id = 1";
    execute(&mut database, rebuild).unwrap();
    assert_eq!(select(&database, "SELECT * FROM cards"), "[[2]]");
}

#[test]
fn deferred_keys_are_refused_but_not_their_words() {
    for gap in [" ", "\n\t", "\u{feff}", "/* very */", " -- very\n", "/*/ deferrable */", "/**/ /**/"] {
        let key = format!("REFERENCES t DEFERRABLE {gap}INITIALLY {gap}deferred");
        assert_refused(
            "deferred",
            &[&format!("CREATE TABLE u(a {key})"), &format!("ALTER TABLE t ADD b {key}")],
        );
    }
    let deferred = "CREATE TABLE u(a REFERENCES t DEFERRABLE INITIALLY DEFERRED)";
    for before in
        ["'/*'", "'--'", "'it''s'", "1 AS \"'\"", "1 AS [']", "1 AS `'`", "1 /* ' */", "1 -- '\n", "1-1/1"]
    {
        assert_refused("deferred", &[&format!("SELECT {before}; {deferred}")]);
    }
    // Only in the name of a parameter does a quote start no string.
    assert_refused("parameter", &[&format!("SELECT $a('); {deferred}")]);
    let (mut database, _directory) = database("CREATE TABLE t(deferred PRIMARY KEY, is_deferrable)");
    let words = "deferrable initially deferred";
    let sql = format!("CREATE TABLE words([{words}] DEFAULT '{words}' /* {words} */, é{words} -- {words}\n)");
    execute(&mut database, &sql).unwrap();
    execute(&mut database, "CREATE TABLE u(a REFERENCES t DEFERRABLE INITIALLY IMMEDIATE)").unwrap();
    execute(&mut database, "ALTER TABLE t ADD parent REFERENCES t NOT DEFERRABLE /* nor deferred */")
        .unwrap();
    execute(&mut database, "INSERT INTO t VALUES ('create', 'deferrable -- x', NULL)").unwrap();
    assert!(execute(&mut database, "INSERT INTO u VALUES (1)").is_err());
}

#[test]
fn commands_of_version_2_keep_their_results_and_their_deferred_keys_stop_no_batch() {
    let (mut database, _directory) = database(SHOP);
    let earlier = "DELETE FROM users; CREATE TABLE late(user REFERENCES users DEFERRABLE INITIALLY DEFERRED)";
    database.execute(&[sql::VERSION_2, earlier].concat().into(), &mut Vec::new()).unwrap().unwrap();
    assert_eq!(select(&database, "SELECT * FROM cards"), "[[1],[2]]");
    execute(&mut database, "INSERT INTO late VALUES (3)").unwrap();
    execute(&mut database, "DROP TABLE late").unwrap();
    assert!(execute(&mut database, "INSERT INTO cards VALUES (3)").is_err());
}

#[test]
fn deferred_keys_are_found_in_another_schema_with_the_same_version() {
    let orphan = "INSERT INTO cards VALUES (3)";
    let late = "CREATE TABLE late(user REFERENCES users DEFERRABLE INITIALLY DEFERRED)";
    let (mut sender, _directory) = database(SHOP);
    sender.db.execute_batch("BEGIN").unwrap();
    let mut done = Vec::new();
    for sql in ["CREATE TABLE other(a)", "SELECT 1"] {
        sender.execute(&[sql::VERSION_3, sql].concat().into(), &mut done).unwrap().unwrap();
    }
    sender.db.execute_batch("ROLLBACK").unwrap();
    sender.execute(&[sql::VERSION_2, late].concat().into(), &mut Vec::new()).unwrap().unwrap();
    execute(&mut sender, orphan).unwrap();

    let (mut receiver, _directory) = database(&format!("{SHOP}; CREATE TABLE other(a)"));
    assert!(execute(&mut receiver, orphan).is_err());
    let mut snapshot = Vec::new();
    sender.snapshot().unwrap()(&mut snapshot).unwrap();
    receiver.install(&mut &snapshot[..]).unwrap();
    execute(&mut receiver, orphan).unwrap();
}

#[test]
fn a_write_takes_no_more_steps_with_many_tables() {
    let steps = [1, 100].map(|tables| {
        let (mut database, _directory) =
            database(&String::from_iter((0..tables).map(|it| format!("CREATE TABLE t{it}(a);"))));
        execute(&mut database, "INSERT INTO t0 VALUES (1)").unwrap();
        // Counts until the command sets its own handler.
        let (step, steps) = std::sync::mpsc::channel();
        database.db.progress_handler(1, Some(move || step.send(()).is_err())).unwrap();
        execute(&mut database, "INSERT INTO t0 VALUES (2)").unwrap();
        steps.try_iter().count()
    });
    assert_eq!(steps[0], steps[1]);
}
