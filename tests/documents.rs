//! Links in the documents lead somewhere: to a file, and to a heading in it. Every alert is explained and tested.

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
        ("scripts/lib/alert_scenarios.py", "\""),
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
