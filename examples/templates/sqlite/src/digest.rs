//! Describes the contents of a database, regardless of the layout of its file.

use std::error::Error;
use std::io::Write;

use rusqlite::Connection;
use rusqlite::fallible_iterator::FallibleIterator;
use rusqlite::types::ValueRef;

type Written = Result<(), Box<dyn Error + Send + Sync>>;

/// Writes the schema, and the rows of the clients' tables.
pub(crate) fn write(db: &Connection, to: &mut dyn Write) -> Written {
    write_rows(db, "SELECT sql FROM sqlite_schema WHERE name != 'raft_records' ORDER BY type, name", to)?;
    let list = "SELECT name FROM sqlite_schema WHERE type = 'table' AND name != 'raft_records' ORDER BY name";
    let tables: Vec<String> = db.prepare(list)?.query([])?.map(|row| row.get(0)).collect()?;
    for table in tables {
        // Virtual columns aren't stored, and computing them can fail.
        let mut stored = Vec::new();
        db.pragma(None, "table_xinfo", &table, |column| {
            let name: String = column.get("name")?;
            stored.extend((column.get::<_, u8>("hidden")? != 2).then(|| quoted(&name)));
            Ok(())
        })?;
        // The order of a scan depends only on the schema and the keys, as writes with `SELECT` also assume.
        write_rows(db, &format!("SELECT {} FROM {} NOT INDEXED", stored.join(","), quoted(&table)), to)?;
    }
    Ok(())
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

fn write_rows(db: &Connection, select: &str, to: &mut dyn Write) -> Written {
    let mut statement = db.prepare(select)?;
    let (columns, mut rows) = (statement.column_count(), statement.query([])?);
    while let Some(row) = rows.next()? {
        for at in 0..columns {
            let (kind, number, bytes): (u8, u64, &[u8]) = match row.get_ref(at)? {
                ValueRef::Null => (b'n', 0, &[]),
                ValueRef::Integer(number) => (b'i', number.cast_unsigned(), &[]),
                ValueRef::Real(number) => (b'r', number.to_bits(), &[]),
                ValueRef::Text(text) => (b't', text.len() as u64, text),
                ValueRef::Blob(blob) => (b'b', blob.len() as u64, blob),
            };
            [&[kind][..], &number.to_be_bytes(), bytes].iter().try_for_each(|part| to.write_all(part))?;
        }
    }
    Ok(to.write_all(b"e")?)
}
