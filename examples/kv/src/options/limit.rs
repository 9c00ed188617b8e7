//! The options of `raft-kv limit`.

use clap::Args;

use super::Server;

/// Options of `raft-kv limit`.
#[derive(Clone, Debug, Args)]
pub(crate) struct LimitOptions {
    #[command(flatten)]
    pub(crate) server: Server,
    /// New quota for both protocols, such as 8GiB or 500MB. Each node needs more memory than that. Without
    /// it, the current quota and size are shown.
    #[arg(value_parser = parse_size)]
    pub(crate) size: Option<u64>,
}

/// Parses a number of bytes, with or without a unit.
pub(super) fn parse_size(text: &str) -> Result<u64, String> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let factor = match unit.to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "mb" => 1_000_000,
        "gb" => 1_000_000_000,
        "tb" => 1_000_000_000_000,
        "m" | "mi" | "mib" => 1 << 20,
        "g" | "gi" | "gib" => 1 << 30,
        "t" | "ti" | "tib" => 1_u64 << 40,
        _ => 0,
    };
    let bytes = number.trim().parse::<f64>().unwrap_or(0.0) * factor as f64;
    match bytes >= f64::from(1 << 20) {
        true => Ok(bytes as u64),
        false => Err("expected a size of at least 1MiB, such as 512MiB or 8GiB".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_needs_its_unit() {
        let valid = ["8GiB", "1.5 g", "500MB", "1048576"].map(|text| parse_size(text).unwrap());
        assert_eq!(valid, [8 << 30, 3 << 29, 500_000_000, 1 << 20]);
        for text in ["8", "", "GiB", "-1GiB", "8 gigs", "nan", "1e9"] {
            assert!(parse_size(text).is_err(), "{text}");
        }
    }
}
