//! The options of `raft-kv lab`.

use std::fmt;
use std::str::FromStr;

use clap::Args;

use crate::web::text;

/// Options of `raft-kv lab`.
#[derive(Clone, Debug, Args)]
pub(crate) struct LabOptions {
    /// Port on this machine; 0 picks a free one [default: 7070, or a free one if that is in use].
    #[arg(long)]
    pub(crate) port: Option<u16>,
    /// The run to open, or a link that was copied in the lab.
    #[arg(default_value = "", hide_default_value = true)]
    pub(crate) run: Link,
}

/// A run, and the moment to show. The page understands it after `#lab/` in its address.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Link {
    pub(crate) run: String,
    /// The moment in seconds.
    at: Option<f64>,
}

impl FromStr for Link {
    type Err = String;

    fn from_str(link: &str) -> Result<Link, String> {
        // Browsers encode some characters of an address.
        let link = text::decode(link.trim(), false).map_err(|error| error.to_string())?;
        let link = String::from_utf8(link).map_err(|error| error.to_string())?;
        let link = link.split_once("#lab/").map_or(link.as_str(), |(_, run)| run);
        let (run, at) = link.split_once('@').map_or((link, None), |(run, at)| (run, Some(at)));
        let seconds = |at: &str| {
            let seconds = at.parse().ok().filter(|at: &f64| at.is_finite() && *at >= 0.0);
            seconds.ok_or_else(|| format!("`@{at}` must be a time in seconds, such as `@3.5`"))
        };
        Ok(Link { run: run.to_owned(), at: at.map(seconds).transpose()? })
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.run)?;
        // The lab counts in milliseconds.
        self.at.map_or(Ok(()), |at| write!(f, "@{}", (at * 1e3).round() / 1e3))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copied_link_opens_the_same_moment() {
        for (link, expected) in [
            ("", ""),
            ("nodes=5;1:kill=1", "nodes=5;1:kill=1"),
            ("nodes=5;1:kill=1@3.5", "nodes=5;1:kill=1@3.5"),
            ("#lab/nodes=5@1.6234199999996464", "nodes=5@1.623"),
            ("http://127.0.0.1:7070/#lab/nodes=5%3B1:kill=1@12", "nodes=5;1:kill=1@12"),
            ("http://127.0.0.1:7070/#lab/", ""),
        ] {
            assert_eq!(link.parse::<Link>().unwrap().to_string(), expected, "{link}");
        }
        for link in ["nodes=5@", "nodes=5@x", "@-1", "@inf"] {
            assert!(link.parse::<Link>().unwrap_err().contains("must be a time"), "{link}");
        }
    }
}
