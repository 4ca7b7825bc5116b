//! Links in the documents lead somewhere: to a file, and to a heading in it. Paths exist as written. Every alert is explained and tested.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

/// The Markdown files in a folder, and in its folders where it is `deep`.
fn documents(dir: &Path, deep: bool) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "md") {
            found.push(path);
        } else if deep && path.is_dir() {
            found.extend(documents(&path, deep));
        }
    }
    found
}

/// The lines that are not in code blocks.
fn prose(text: &str) -> impl Iterator<Item = &str> {
    let mut is_fenced = false;
    text.lines().filter(move |line| {
        let is_fence = line.trim_start().starts_with("```");
        is_fenced ^= is_fence;
        !is_fenced && !is_fence
    })
}

/// What a link calls a heading by.
fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    text.chars().filter(|c| c.is_alphanumeric() || matches!(c, '-' | '_')).collect()
}

fn leads_somewhere(document: &Path, link: &str) -> bool {
    let (path, heading) = link.split_once('#').unwrap_or((link, ""));
    let target = if path.is_empty() { document.to_owned() } else { document.with_file_name(path) };
    let has_heading =
        |text: String| prose(&text).any(|line| line.starts_with('#') && anchor(line) == heading);
    if heading.is_empty() { target.exists() } else { fs::read_to_string(target).is_ok_and(has_heading) }
}

#[test]
fn links_lead_somewhere() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut broken = Vec::new();
    for document in [documents(root, false), documents(&root.join("docs"), true)].concat() {
        let text = fs::read_to_string(&document).unwrap();
        let links = prose(&text).flat_map(|line| line.split("](").skip(1));
        for link in links.filter_map(|rest| rest.split(')').next()).filter(|link| !link.contains("://")) {
            if !leads_somewhere(&document, link) {
                broken.push(format!("{}: {link}", document.display()));
            }
        }
    }
    assert!(broken.is_empty(), "links that lead nowhere:\n{}", broken.join("\n"));
}

/// Whether a code span names a file or folder of the repository, be it by its whole path or not.
fn is_source_path(root: &Path, span: &str) -> bool {
    const TOP: [&str; 11] = [
        "benches",
        "clients",
        "configs",
        "docs",
        "examples",
        "loadgen",
        "packaging",
        "proto",
        "scripts",
        "src",
        "tests",
    ];
    // Patterns and placeholders such as COMMIT are no paths.
    if !span.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || "_-./".contains(c)) {
        return false;
    }
    let is_in_a_crate =
        || fs::read_dir(root.join("src")).unwrap().any(|dir| dir.unwrap().path().join(span).exists());
    match span.split_once('/') {
        _ if span.ends_with(".rs") || span.ends_with(".py") => true,
        Some((top, _)) if TOP.contains(&top) => true,
        // `index/` alone may be the folder of a data directory.
        Some((top, rest)) => !top.is_empty() && !rest.is_empty() && is_in_a_crate(),
        None => false,
    }
}

/// The paths in a document's code spans that exist neither from the top of the repository nor beside the document.
fn missing_paths<'a>(root: &Path, document: &Path, text: &'a str) -> Vec<&'a str> {
    let spans = prose(text).flat_map(|line| line.split('`').skip(1).step_by(2));
    let exists = |path: &str| root.join(path).exists() || document.with_file_name(path).exists();
    spans.filter(|span| is_source_path(root, span) && !exists(span)).collect()
}

#[test]
fn file_paths_exist_as_written() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let others = ["scripts", "clients/vectors"].map(|dir| root.join(dir).join("README.md")).to_vec();
    let mut missing = Vec::new();
    for document in [documents(root, false), documents(&root.join("docs"), true), others].concat() {
        // The changelog tells of earlier releases.
        if !document.ends_with("CHANGELOG.md") {
            let text = fs::read_to_string(&document).unwrap();
            let paths = missing_paths(root, &document, &text);
            missing.extend(paths.iter().map(|path| format!("{}: {path}", document.display())));
        }
    }
    assert!(missing.is_empty(), "write these from the top of the repository:\n{}", missing.join("\n"));
}

#[test]
fn a_shortened_or_outdated_path_is_found() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let text = "`src/store/wal/writer.rs`, `wal/writer.rs`, `read/search/`, `src/engine/raft/`, `text/plain`, `/tile/0`";
    let missing = missing_paths(root, &root.join("README.md"), text);
    assert_eq!(missing, ["wal/writer.rs", "read/search/", "src/engine/raft/"]);
}

#[test]
fn every_alert_has_a_row_a_case_and_a_scenario() {
    // The names of alerts that follow `before` in a file.
    let alerts = |file: &str, before: &str| -> BTreeSet<String> {
        let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(file)).unwrap();
        let names =
            text.split(before).skip(1).filter_map(|rest| rest.split(|c: char| !c.is_alphanumeric()).next());
        names.filter(|name| name.starts_with("Scribe")).map(String::from).collect()
    };
    let shipped = alerts("packaging/monitoring/alerts.yml", "- alert: ");
    assert!(shipped.contains("ScribeDown"));
    for (file, before) in [
        ("docs/troubleshooting.md", "\n| `"),
        ("packaging/monitoring/alerts.test.yml", "labels: 'ALERTS{alertname=\""),
        ("tests/e2e/alerting/scenarios.py", "\""),
    ] {
        let named = alerts(file, before);
        let differ: Vec<_> = shipped.symmetric_difference(&named).collect();
        assert!(differ.is_empty(), "only one of alerts.yml and {file} has {differ:?}");
    }
}

#[test]
fn the_clients_and_the_api_description_have_the_version_of_the_crate() {
    let version = env!("CARGO_PKG_VERSION");
    let (json, toml) = (format!("\"version\": \"{version}\","), format!("version = \"{version}\""));
    for (file, line) in [
        ("clients/js/package.json", &json),
        ("clients/js/package-lock.json", &json),
        ("clients/python/pyproject.toml", &toml),
        ("src/server/api/http/openapi.json", &json),
    ] {
        let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(file)).unwrap();
        let first =
            text.lines().map(str::trim).find(|line| line.trim_start_matches('"').starts_with("version"));
        assert_eq!(first, Some(line.as_str()), "{file}");
    }
}

fn words(document: &Path) -> usize {
    fs::read_to_string(document).unwrap().split_whitespace().count()
}

/// The targets of the links in a text, without their anchors.
fn linked(text: &str) -> impl Iterator<Item = &str> {
    text.split("](").skip(1).filter_map(|rest| rest.split([')', '#']).next())
}

#[test]
fn the_guide_is_short_and_readme_names_every_page() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let readme = fs::read_to_string(root.join("README.md")).unwrap();
    let section = |heading| readme.split("\n## ").find(|section| section.starts_with(heading)).unwrap();
    let guide = Vec::from_iter(linked(section("Guide")).map(|page| root.join(page)));
    assert!((1..=10).contains(&guide.len()), "{guide:?}");
    assert!(guide.iter().map(|page| words(page)).sum::<usize>() <= 16_000);

    let all = [documents(root, false), documents(&root.join("docs"), true)].concat();
    let total: usize = all.iter().map(|page| words(page)).sum();
    assert!(total <= 90_000, "the manual has {total} words: look for what it says twice");
    let indexed = BTreeSet::from_iter(linked(section("Manual")).map(|page| root.join(page)).chain(guide));
    let unlisted =
        Vec::from_iter(all.iter().filter(|page| !indexed.contains(*page) && !page.ends_with("README.md")));
    assert!(unlisted.is_empty(), "README's index lacks {unlisted:?}");
}

/// Programs and alert rules of earlier releases stay in use, so a line of the list never goes.
#[test]
fn pages_that_released_messages_name_are_still_there() {
    let readme = Path::new(env!("CARGO_MANIFEST_DIR")).join("README.md");
    let named = include_str!("released/named-pages.txt").lines();
    let broken = Vec::from_iter(named.filter(|link| !leads_somewhere(&readme, link)));
    assert!(broken.is_empty(), "{broken:?}");
}
