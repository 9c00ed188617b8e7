//! Checks the lines that are typed or piped into a node.

use crate::tokens::tokens;

const INCOMPLETE: &str = "nothing was executed: write the SQL on one line, and end it with a semicolon";

/// Removes the white space around a line, and the byte order mark with which files from Windows may start.
pub(crate) fn trim(line: &str) -> &str {
    line.trim_start_matches('\u{feff}').trim()
}

/// Returns the SQL before its final semicolon. Without one, the statement may continue on the next line, and
/// its first part alone could do harm: a `DELETE` would lack its `WHERE`.
pub(crate) fn complete(sql: &str) -> Result<&str, &'static str> {
    match tokens(sql).last() {
        Some((offset, ";")) => Ok(&sql[..offset]),
        _ => Err(INCOMPLETE),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_final_semicolon_completes_a_statement() {
        for sql in ["SELECT 1", "SELECT 1; SELECT 'é'", "SELECT '--', 'it''s', [/*], \"'\" /* ' */"] {
            for end in [";", "; -- it's done", "; /* done */ "] {
                assert_eq!(complete(&format!("{sql}{end}")), Ok(sql));
            }
            for end in ["", " -- old;", " /* ; */", " /* ;", " ';", " \";", " `;", " [;", "; 'a'", "; /*"] {
                assert_eq!(complete(&format!("{sql}{end}")), Err(INCOMPLETE), "{sql}{end}");
            }
        }
    }
}
