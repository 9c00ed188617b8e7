//! The files of the page that shows a cluster at work, embedded in the program.
//!
//! They contain nothing about the cluster. The page gets its data from the server's API.

const INDEX: &str = include_str!("../index.html");

macro_rules! files {
    ($($name:literal)*) => {
        &[$(($name, include_str!(concat!("../", $name)))),*]
    };
}

/// The files of the page, by their names.
const FILES: &[(&str, &str)] = files!(
    "cluster.js" "dom.js" "experiment.js" "glossary.js" "headline.js" "health.js" "help.js" "icon.svg"
    "kinds.js" "lab-panel.js" "lab.js" "live.js" "logs.js" "main.js" "panel.js" "player.js" "run.js"
    "scene.js" "stage.js" "style.css" "timeline.js" "words-en.js" "words-mistakes.js" "words-server.js"
    "words-zh.js" "words.js"
);

/// Returns the page itself. `sources` are those that the server has, separated by spaces: `live`, `lab`. The
/// page opens the first one.
pub fn index(sources: &str) -> String {
    INDEX.replace("data-sources=\"live\"", &format!("data-sources=\"{sources}\""))
}

/// Returns the media type and the text of a file that the page loads from `/page/`, or `None` if there is no
/// such file.
pub fn file(name: &str) -> Option<(&'static str, &'static str)> {
    let (_, text) = FILES.iter().find(|(file, _)| *file == name)?;
    let kind = match name.rsplit_once('.') {
        Some((_, "css")) => "text/css; charset=utf-8",
        Some((_, "svg")) => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    Some((kind, text))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn every_file_of_the_page_is_embedded() {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR"));
        let names = std::fs::read_dir(directory).unwrap().map(|file| file.unwrap().file_name());
        let mut names: Vec<_> = names.map(|name| name.into_string().unwrap()).collect();
        // Editors and file managers leave other files here.
        names.retain(|name| [".css", ".html", ".js", ".svg"].iter().any(|end| name.ends_with(end)));
        names.sort();
        let mut embedded: Vec<_> = FILES.iter().map(|(name, _)| *name).chain(["index.html"]).collect();
        embedded.sort();
        assert_eq!(names, embedded);
    }
}
