//! Sizes on the command line: `8GiB`, `500MB`, or only a number of bytes.

use std::ops::RangeInclusive;

use bytesize::ByteSize;

/// Creates the parser of a size with these limits, in bytes.
pub fn bytes(
    limits: RangeInclusive<u64>,
) -> impl Fn(&str) -> Result<u64, String> + Clone + Send + Sync + 'static {
    move |text| match text.parse() {
        // Some programs take these for powers of 1,000, and others for powers of 1,024.
        Ok(_) if text.ends_with(|unit: char| "kmgtpe".contains(unit.to_ascii_lowercase())) => Err(format!(
            "`{text}` is ambiguous: write {0}iB for powers of 1,024, or {0}B for powers of 1,000",
            text.to_uppercase()
        )),
        Ok(ByteSize(bytes)) if bytes < *limits.start() => {
            Err(format!("must be at least {}", ByteSize(*limits.start())))
        }
        Ok(ByteSize(bytes)) if bytes > *limits.end() => {
            Err(format!("must not exceed {}", ByteSize(*limits.end())))
        }
        Ok(ByteSize(bytes)) => Ok(bytes),
        Err(_) => Err(format!("`{text}` is not of the form 8GiB, 500MB or 4096")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_has_a_unit_or_counts_bytes() {
        let parse = bytes(1 << 10..=1 << 40);
        let valid = ["8GiB", "1.5 gi", "500MB", "2GB", "64KiB", "1048576"].map(|text| parse(text).unwrap());
        assert_eq!(valid, [8 << 30, 3 << 29, 500_000_000, 2_000_000_000, 64 << 10, 1 << 20]);
        for text in ["", "GiB", "-1GiB", "8 gigs", "nan", "1e9", "1,5GiB"] {
            assert_eq!(parse(text), Err(format!("`{text}` is not of the form 8GiB, 500MB or 4096")));
        }
        assert!(parse("2G").unwrap_err().contains("write 2GiB for powers of 1,024, or 2GB for"));
        assert_eq!(parse("8"), Err("must be at least 1.0 KiB".to_owned()));
        assert_eq!(parse("99999999999EiB"), Err("must not exceed 1.0 TiB".to_owned()));
    }
}
