//! The rules of the architecture that the compiler does not check. It holds the order of the crates, and these tests the
//! order within each. A rule broken here is a design change, not a detail.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// The layers of each crate that has several modules, top first. A module may use the modules below it and, within its
/// own line, nothing but itself.
const LAYERS: &[(&str, &[&[&str]])] = &[
    ("server", &[&["member"], &["server"], &["api"], &["metrics"]]),
    (
        "engine",
        &[
            &["simple"],
            &["ledger"],
            &["membership"],
            &["node"],
            &["witness"],
            // Another crate, which nothing below this line may use.
            &["client"],
            &["retention", "scrub", "conversion"],
            &["read", "archiver"],
            &["crypto", "jobs"],
        ],
    ),
    ("replication", &[&["transfer"], &["pipeline"], &["cluster"], &["raft"]]),
    ("input", &[&["files"], &["decode"], &["events"]]),
    ("search", &[&["piece_filter", "table"], &["query"], &["bits"]]),
    ("store", &[&["state", "tree"], &["sealed"], &["archive"], &["wal", "segment", "index", "key_map"]]),
    (
        "base",
        &[
            &["sim"],
            &["logging", "data_dir", "tls"],
            &["trace", "audit"],
            &["env", "config"],
            &["access"],
            &["memory", "sender"],
            &["backoff", "quota", "runtime", "threads", "steps", "planted", "progress", "spelling", "wire"],
            &["columns", "options", "feature_level", "log_target"],
        ],
    ),
];

/// The layers of the crate `proof`, top first. All its other modules lie below these.
const ABOVE_PROOFS: [&str; 2] = ["evidence", "retention"];

/// The wait after an edit grows with the crate.
const CRATE_LINES_MAX: usize = 40_000;

fn source_files(dir: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(source_files(&path));
        } else if path.extension().is_some_and(|e| e == "rs") {
            files.push(path);
        }
    }
    files.sort();
    files
}

fn src() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("src")
}

/// The path of a source file without the folder of its crate, such as `wal/format.rs`.
fn name_of(file: &Path) -> String {
    let relative = file.strip_prefix(src()).unwrap();
    let top = relative.iter().next().unwrap();
    let has_modules = LAYERS.iter().any(|(name, _)| top == *name);
    let name = if has_modules { relative.strip_prefix(top).unwrap() } else { relative };
    name.to_str().unwrap().to_owned()
}

/// The source files of the module, folder or file with this name.
fn files_of(name: &str) -> Vec<PathBuf> {
    let mut files = source_files(&src());
    files.retain(|file| Path::new(&name_of(file)).starts_with(name));
    assert!(!files.is_empty(), "{name} is gone: name what took its place");
    files
}

fn text_of(name: &str) -> String {
    fs::read_to_string(&files_of(name)[0]).unwrap()
}

fn is_test(file: &Path) -> bool {
    let name = name_of(file);
    name.ends_with("tests.rs") || name.contains("/tests/")
}

/// The lines of a file without its inline test modules. rustfmt ends such a module with a brace at the start of a line.
fn without_tests(text: &str) -> impl Iterator<Item = &str> {
    let mut lines = text.lines().peekable();
    let opens_module = |next: &&str| next.split(' ').any(|word| word == "mod") && next.ends_with('{');
    std::iter::from_fn(move || {
        while lines.next_if_eq(&"#[cfg(test)]").is_some() {
            if lines.peek().is_some_and(opens_module) {
                lines.find(|line| *line == "}");
            }
        }
        lines.next()
    })
}

/// A file without its comments and inline test modules.
fn code_of(text: &str) -> String {
    without_tests(text)
        .filter(|line| !line.trim_start().starts_with("//"))
        .flat_map(|line| [line, "\n"])
        .collect()
}

/// What a file uses of files, sockets and clocks.
fn impurities(text: &str) -> Vec<&'static str> {
    // The log's format pads to the disk's block size, which is only a number.
    let code = code_of(text).replace("env::BLOCK_BYTES", "BLOCK_BYTES");
    let of_std = paths_from(&code, "std::");
    let found = [
        ("std::fs", of_std.contains("fs")),
        ("std::net", of_std.contains("net")),
        ("tokio", code.contains("tokio::")),
        ("base::env", imports(&code).contains("env")),
        ("SystemTime", code.contains("SystemTime")),
    ];
    found.into_iter().filter_map(|(name, is_used)| is_used.then_some(name)).collect()
}

/// The modules of our crates that a file uses outside test modules and comments. A crate that is one module stands for itself.
fn imports(text: &str) -> BTreeSet<String> {
    let code = code_of(text);
    let roots = LAYERS.iter().map(|(name, _)| *name).chain(["crate", "scribe_ledger"]);
    let mut found: BTreeSet<_> = roots.flat_map(|root| paths_from_root(&code, root)).collect();
    let whole = ["client", "verify"].into_iter().filter(|name| !paths_from_root(&code, name).is_empty());
    found.extend(whole.map(String::from));
    found
}

/// As [`paths_from`], for the paths whose first segment is `root`.
fn paths_from_root(code: &str, root: &str) -> BTreeSet<String> {
    let is_inner = |before: &str| {
        let before = before.strip_suffix("::").unwrap_or(before);
        before.ends_with(|c: char| c.is_alphanumeric() || c == '_')
    };
    let root = format!("{root}::");
    let starts = code.match_indices(&root).filter(|(at, _)| !is_inner(&code[..*at]));
    starts.flat_map(|(at, _)| first_names(&code[at + root.len()..])).collect()
}

/// First segments of every path in `code` that begins with `root`.
fn paths_from(code: &str, root: &str) -> BTreeSet<String> {
    code.match_indices(root).flat_map(|(at, _)| first_names(&code[at + root.len()..])).collect()
}

/// The name or the group of names that the rest of a path begins with; none for a macro.
fn first_names(rest: &str) -> Vec<String> {
    match rest.strip_prefix('{') {
        Some(group) => top_level_names(group),
        None if rest[leading_name(rest).len()..].starts_with('!') => Vec::new(),
        None => vec![leading_name(rest)],
    }
}

fn leading_name(text: &str) -> String {
    text.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect()
}

/// Names at depth 0 of a `{a::b, c::{d, e}, f}` group, given what follows its brace.
fn top_level_names(group: &str) -> Vec<String> {
    let (mut depth, mut names, mut at_start) = (0, Vec::new(), true);
    for (at, c) in group.char_indices() {
        match c {
            '{' => depth += 1,
            '}' if depth == 0 => break,
            '}' => depth -= 1,
            ',' if depth == 0 => at_start = true,
            c if at_start && (c.is_alphanumeric() || c == '_') => {
                names.push(leading_name(&group[at..]));
                at_start = false;
            }
            _ => {}
        }
    }
    names
}

fn module_of(file: &Path) -> String {
    name_of(file).split('/').next().unwrap().trim_end_matches(".rs").to_owned()
}

#[test]
fn imports_within_a_crate_point_down() {
    let mut broken = Vec::new();
    for (name, layers) in LAYERS {
        let layer = |module: &str| layers.iter().position(|names| names.contains(&module));
        // Test modules may stand on anything.
        let is_checked = |file: &&PathBuf| !file.ends_with("lib.rs") && !is_test(file);
        for file in source_files(&src().join(name)).iter().filter(is_checked) {
            let module = module_of(file);
            let own =
                layer(&module).unwrap_or_else(|| panic!("`{module}` has no place in LAYERS: give it one"));
            let text = fs::read_to_string(file).unwrap();
            let client = imports(&text).take("client");
            for import in paths_from_root(&code_of(&text), "crate").into_iter().chain(client) {
                if import != module && layer(&import).is_some_and(|other| other <= own) {
                    broken.push(format!("{} uses {import}", file.display()));
                }
            }
        }
    }
    assert!(broken.is_empty(), "imports that point up or sideways:\n{}", broken.join("\n"));
}

#[test]
fn proofs_know_nothing_of_verdicts() {
    for file in source_files(&src().join("proof")).iter().filter(|file| !is_test(file)) {
        let used = paths_from_root(&code_of(&fs::read_to_string(file).unwrap()), "crate");
        let is_own = |module: &&&str| name_of(file).starts_with(&format!("proof/{module}"));
        for above in ABOVE_PROOFS.iter().take_while(|module| !is_own(module)) {
            assert!(!used.contains(*above), "{} uses {above}", file.display());
        }
    }
}

#[test]
fn no_crate_is_too_large() {
    for dir in fs::read_dir(src()).unwrap().map(|entry| entry.unwrap().path()).filter(|path| path.is_dir()) {
        let lines_of = |file: &PathBuf| without_tests(&fs::read_to_string(file).unwrap()).count();
        let lines: usize = source_files(&dir).iter().filter(|file| !is_test(file)).map(lines_of).sum();
        assert!(lines <= CRATE_LINES_MAX, "{} has {lines} lines without its tests: split it", dir.display());
    }
}

/// An import names the crate that a module is in.
#[test]
fn no_crate_passes_on_all_names_of_another() {
    for file in source_files(&src()).iter().filter(|file| file.ends_with("lib.rs")) {
        let code = code_of(&fs::read_to_string(file).unwrap());
        assert!(!code.contains("::*"), "{} has a glob import", file.display());
    }
}

/// A change to the server or the command line does not rebuild the load generator.
#[test]
fn the_load_generator_needs_neither_server_nor_command_line() {
    let names = dependencies("loadgen");
    assert!(names.contains("scribe-ledger-engine"), "{names:?}");
    assert!(!names.contains("scribe-ledger-server") && !names.contains("scribe-ledger-cli"), "{names:?}");
}

#[test]
fn imports_within_the_api_point_down() {
    const FOLDERS: &[&[&str]] = &[
        &["listener"],
        &["router"],
        &["http", "events", "etcd", "loki", "direct"],
        &["grpc"],
        &["ops"],
        &["app"],
        &["guard", "node_view"],
        &["request"],
        &["response"],
        &["timing", "extensions"],
    ];
    let api = files_of("api/mod.rs")[0].parent().unwrap().to_owned();
    let level = |name: &str| FOLDERS.iter().position(|names| names.contains(&name));
    for file in
        source_files(&api).iter().filter(|file| **file != api.join("mod.rs") && !file.ends_with("tests.rs"))
    {
        let folder = file.strip_prefix(&api).unwrap().iter().next().unwrap().to_str().unwrap();
        let folder = folder.trim_end_matches(".rs");
        assert!(level(folder).is_some(), "{} is in none of the folders", file.display());
        let code = code_of(&fs::read_to_string(file).unwrap());
        // The number of `super::` that lead from this file to `api`.
        let depth = file.strip_prefix(&api).unwrap().iter().count() - usize::from(file.ends_with("mod.rs"));
        for import in paths_from(&code, "api::").union(&paths_from(&code, &"super::".repeat(depth))) {
            assert!(
                import == folder || level(import) > level(folder),
                "{} uses api::{import}",
                file.display()
            );
        }
    }
}

/// Every stage may hand work to `replicate`, which knows none of them, so no imports run in a circle.
#[test]
fn a_stage_knows_no_other_but_replicate() {
    for stage in ["ingest", "batch", "replicate", "apply", "seal"] {
        let folder = format!("pipeline/{stage}");
        for file in files_of(&folder).iter().filter(|file| !is_test(file)) {
            let code = code_of(&fs::read_to_string(file).unwrap());
            // The number of `super::` that lead from this file to `pipeline`.
            let depth = name_of(file).matches('/').count() - usize::from(file.ends_with("mod.rs"));
            let used = &paths_from(&code, "pipeline::") | &paths_from(&code, &"super::".repeat(depth));
            for other in ["ingest", "batch", "apply", "seal"] {
                assert!(other == stage || !used.contains(other), "{} uses stage {other}", file.display());
            }
        }
    }
}

#[test]
fn formats_and_proofs_do_no_io() {
    let pure = [
        "access",
        "piece_filter",
        "membership/announcement.rs",
        "membership/bootstrap.rs",
        "proof",
        "types",
        "query",
        "table",
        "events",
        "cluster/message.rs",
        "segment/codec.rs",
        "segment/contents.rs",
        "segment/block_index.rs",
        "segment/filter.rs",
        "segment/format.rs",
        "segment/key_block.rs",
        "segment/key_table.rs",
        "segment/record_block.rs",
        "segment/stored.rs",
        "archive/entry.rs",
        "archive/layout.rs",
        "archive/marker.rs",
        "archive/name.rs",
        "verify/answers.rs",
        "verify/chain.rs",
        "verify/roots.rs",
        "cluster/transport/secret.rs",
        "state/archived.rs",
        "state/attestation.rs",
        "state/attested.rs",
        "state/batch.rs",
        "state/boundary.rs",
        "state/entry.rs",
        "state/settings.rs",
        "state/signers.rs",
        "state/txn.rs",
        "wal/format.rs",
        "index/row.rs",
        "index/merge.rs",
    ];
    let files = pure.into_iter().flat_map(files_of);
    // The tests of columns and of names read a sample of real events. A line of Windows in `sources.rs` has `SystemTime`.
    let exempt = [
        "evidence/directory.rs",
        "piece_filter/columns/tests.rs",
        "query/tests/names.rs",
        "query/tests/sources.rs",
    ];
    for file in files.filter(|file| !exempt.iter().any(|end| file.ends_with(end))) {
        let used = impurities(&fs::read_to_string(&file).unwrap());
        assert!(used.is_empty(), "{} uses {used:?}: this module is pure", file.display());
    }
}

/// Tests are built with the simulator and releases are not, so the compiler would notice only in a release.
#[test]
fn only_tests_use_the_simulator() {
    // The top crate passes the simulator on to the tests.
    let is_checked =
        |file: &&PathBuf| !is_test(file) && module_of(file) != "sim" && **file != src().join("lib.rs");
    for file in source_files(&src()).iter().filter(is_checked) {
        let imports = imports(&fs::read_to_string(file).unwrap());
        assert!(!imports.contains("sim"), "{} uses base::sim", file.display());
    }
}

/// Whoever verifies trusts these modules, and has to be able to read them; nothing that a server runs is among
/// them.
#[test]
fn a_verifier_needs_nothing_of_the_server() {
    let trusted = ["segment", "key_map", "archive", "data_dir", "env"];
    let ours: Vec<_> =
        dependencies("scribe-ledger-verify").into_iter().filter(|name| name.starts_with("scribe")).collect();
    assert_eq!(
        ours,
        ["base", "proof", "search", "store", "types", "verify"].map(|name| format!("scribe-ledger-{name}"))
    );
    for file in files_of("verify") {
        let code = code_of(&fs::read_to_string(&file).unwrap());
        // All of `proof` is for verifiers.
        for import in ["base", "search", "store"].into_iter().flat_map(|root| paths_from_root(&code, root)) {
            assert!(trusted.contains(&import.as_str()), "{} uses {import}", file.display());
        }
    }
}

#[test]
fn the_reader_of_imports_sees_groups() {
    let text = "use crate::{\n    error::{Code, Error},\n    wal,\n};\nlet x = ::store::tree::Tree(1);\n// crate::node\nlog_store::open(a::store::b, client::Client);\n";
    let expected = ["client", "error", "tree", "wal"].map(String::from).into();
    assert_eq!(imports(text), expected);
}

#[test]
fn planted_violations_are_found() {
    let planted = |file: &str, line: &str| {
        let text = text_of(file);
        assert!(text.contains("#[cfg(test)]"), "{file} no longer has test code to hide behind");
        format!("{text}{line}\n")
    };
    assert_eq!(impurities(&planted("proof/leaf.rs", "use std::{fs, net};")), ["std::fs", "std::net"]);
    assert_eq!(impurities(&planted("proof/leaf.rs", "use base::{env::Env, wire};")), ["base::env"]);
    let found = imports(&planted("proof/key_map.rs", "use crate::{api, node};"));
    assert!(found.contains("api") && found.contains("node"), "{found:?}");
    assert!(imports("#[cfg(test)]\nmod tests {\n    use crate::node;\n}\n").is_empty());
}

/// A task that nobody watches can panic, and the node goes on without it and says that it is well.
#[test]
fn tasks_and_threads_are_watched() {
    /// Who may start one that is not, and why that is well.
    const UNWATCHED: &[(&str, &str)] = &[
        ("runtime", "it is who watches"),
        ("threads", "the caller waits for the work, and learns of a panic"),
        ("memory/heap.rs", "it only returns freed memory"),
        ("logging.rs", "it tells of panics, and counts the lines that it does not write"),
        ("server/http.rs", "the accept loop is wrapped where it is started"),
        ("api/listener/serve.rs", "one connection: its client hears of it"),
        ("api/listener/channel.rs", "one connection, which is cut when this task ends"),
        ("api/listener/http2.rs", "one request"),
        ("api/ops/blocking.rs", "one request"),
        ("api/events/refusal.rs", "it only logs a count"),
        ("node/key_store.rs", "one read, whose caller gets a panic as an error"),
        (
            "archive/s3/providers.rs",
            "one load of credentials: a panic fails its requests, and the next begins another",
        ),
        ("read/search/pool.rs", "one search, whose caller gets a panic as an error"),
        ("member/guest.rs", "wrapped"),
        ("server/access.rs", "wrapped"),
        ("membership/mod.rs", "it is waited for"),
        ("pipeline/batch/mod.rs", "wrapped"),
        ("pipeline/worker.rs", "wrapped"),
        ("pipeline/seal/writers.rs", "the seal takes each result, and a panic with it"),
        ("wal", "a panic poisons the log, and is noted"),
        ("verify", "no node"),
        ("cli/import", "no node, and a reader that panics fails the import"),
        ("client/producer.rs", "no node, and a thread that ends makes the producer's calls fail"),
        ("sim", "no node: what is around some"),
    ];
    let starts = ["tokio::spawn(", "thread::Builder::new()", "thread::spawn(", "spawn_blocking("];
    let mut unwatched = Vec::new();
    for file in source_files(&src()) {
        let name = name_of(&file);
        let text = fs::read_to_string(&file).unwrap();
        let code = code_of(&text);
        if name.ends_with("tests.rs") {
            continue;
        }
        let is_excepted = UNWATCHED.iter().any(|(path, _)| name.starts_with(path));
        if !is_excepted && starts.iter().any(|start| code.contains(start)) {
            unwatched.push(name);
        }
    }
    assert!(unwatched.is_empty(), "start these through `env.tasks`, under a name: {unwatched:?}");
}

/// The dashboard's files were compiled into the program and left out of the context, so that no image could be built.
#[test]
fn the_docker_context_has_every_file_that_is_compiled_in() {
    let ignore = fs::read_to_string(src().with_file_name(".dockerignore")).unwrap();
    let context: Vec<_> = ignore.lines().filter_map(|line| line.strip_prefix('!')).collect();
    for file in source_files(&src()).iter().filter(|file| !file.ends_with("tests.rs")) {
        let text = fs::read_to_string(file).unwrap();
        let code = code_of(&text);
        let included =
            code.lines().filter(|line| line.contains("include_")).filter_map(|line| line.split('"').nth(1));
        for outside in included.filter(|path| path.starts_with("../")) {
            // A crate reaches what lies outside it through symbolic links.
            let target = file.with_file_name(outside).canonicalize().unwrap();
            let root = src().with_file_name("").canonicalize().unwrap();
            let links = fs::read_dir(&target).into_iter().flatten().map(|entry| entry.unwrap().path());
            let mut targets: Vec<_> =
                links.filter(|path| path.is_symlink()).map(|link| link.canonicalize().unwrap()).collect();
            if targets.is_empty() {
                targets.push(target);
            }
            let is_there = targets.iter().all(|target| {
                context
                    .iter()
                    .map(|kept| root.join(kept))
                    .any(|kept| target.starts_with(&kept) || kept.starts_with(target))
            });
            assert!(is_there, "{} includes {outside}, which .dockerignore leaves out", file.display());
        }
    }
}

/// A package, and all that a release build of it compiles.
fn dependencies(package: &str) -> BTreeSet<String> {
    let tree = Command::new(env!("CARGO"))
        .args([
            "tree",
            "--locked",
            "--offline",
            "--package",
            package,
            "--edges",
            "normal",
            "--prefix",
            "none",
        ])
        .output()
        .unwrap();
    assert!(tree.status.success(), "{}", String::from_utf8_lossy(&tree.stderr));
    let tree = String::from_utf8(tree.stdout).unwrap();
    tree.lines().filter_map(|line| line.split(' ').next()).map(String::from).collect()
}

/// An auditor builds and reads all of `scribe-verify`.
#[test]
fn the_verifier_has_few_dependencies_and_no_async_runtime() {
    let names = dependencies("scribe-verify");
    let ours: Vec<_> = names.iter().filter(|name| name.starts_with("scribe")).collect();
    assert_eq!(ours, [&"scribe-ledger-proof", &"scribe-ledger-types", &"scribe-verify"]);
    let is_async = |name: &String| {
        ["tokio", "futures", "async", "mio", "glommio"].iter().any(|start| name.starts_with(start))
    };
    assert!(!names.iter().any(is_async) && names.len() <= 60, "{names:?}");
}
