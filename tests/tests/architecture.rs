//! The folders are the architecture: dependencies point down only, and each crate knows only what
//! ARCHITECTURE.md allows it to know.

mod documents;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use cargo_metadata::{DependencyKind, Metadata, MetadataCommand};

/// Crate, and the crates of ours it may depend on (without dev-dependencies).
const ALLOWED: &[(&str, &[&str])] = &[
    ("quorate-allocator", &[]),
    ("quorate-attest", &[]),
    ("quorate-harness", &[]),
    ("quorate-macros", &[]),
    ("quorate-core", &["quorate-attest"]),
    ("quorate-store", &["quorate-attest", "quorate-core"]),
    ("quorate-platform", &["quorate-attest"]),
    ("quorate-proto", &["quorate-attest", "quorate-platform"]),
    ("quorate-client", &["quorate-attest", "quorate-platform", "quorate-proto"]),
    (
        "quorate-coordinator",
        &[
            "quorate-attest",
            "quorate-client",
            "quorate-core",
            "quorate-macros",
            "quorate-platform",
            "quorate-proto",
            "quorate-store",
        ],
    ),
    ("quorate-scan", &["quorate-platform"]),
    ("quorate-member", &["quorate-attest", "quorate-platform", "quorate-proto", "quorate-scan"]),
    (
        "quorate-systems",
        &[
            "quorate-attest",
            "quorate-macros",
            "quorate-member",
            "quorate-platform",
            "quorate-proto",
        ],
    ),
    (
        "quorate-node",
        &[
            "quorate-attest",
            "quorate-macros",
            "quorate-member",
            "quorate-platform",
            "quorate-proto",
            "quorate-systems",
        ],
    ),
    (
        "quorate-ops",
        &[
            "quorate-attest",
            "quorate-client",
            "quorate-coordinator",
            "quorate-core",
            "quorate-member",
            "quorate-node",
            "quorate-platform",
            "quorate-proto",
            "quorate-systems",
        ],
    ),
    (
        "quorate-lab",
        &[
            "quorate-attest",
            "quorate-member",
            "quorate-node",
            "quorate-ops",
            "quorate-platform",
            "quorate-proto",
            "quorate-systems",
        ],
    ),
    (
        "quorate",
        &[
            "quorate-allocator",
            "quorate-attest",
            "quorate-client",
            "quorate-coordinator",
            "quorate-lab",
            "quorate-member",
            "quorate-node",
            "quorate-ops",
            "quorate-platform",
            "quorate-proto",
            "quorate-systems",
        ],
    ),
];

/// Crate, and the foreign crates that must not be reachable from it, however indirectly.
const NEVER_REACHES: &[(&str, &[&str])] = &[
    ("quorate-attest", &["tokio", "prost", "tonic", "redb", "openraft", "serde", "rand"]),
    ("quorate-core", &["tokio", "prost", "tonic", "redb", "openraft", "rand", "quanta"]),
    ("quorate-store", &["tonic", "prost"]),
    ("quorate-platform", &["prost", "tonic", "openraft", "redb"]),
    ("quorate-proto", &["openraft", "redb"]),
    ("quorate-client", &["openraft", "redb", "clap", "reqwest", "zbus"]),
    ("quorate-node", &["openraft"]),
    ("quorate-lab", &["clap", "comfy-table"]),
    ("quorate-ops", &["clap", "comfy-table"]),
    ("quorate", &["aws-lc-rs", "openssl"]),
];

/// A source folder and its top-level modules, lowest first. Each imports only from earlier ones.
const LAYERS: &[(&str, &str)] = &[
    (
        "bench/src",
        "binary topology place report world halt history load proof shape figures fill hot limits \
         deployment instructions etcd leader members texts decisions failover growth idle overload \
         recover steady votes board fleet results all summary",
    ),
    ("cli/src", "exit failpoint output view args env confirm service demo command"),
    (
        "cli/ops/src",
        "failure names clock files tls session mailbox signing amendment round permit audit evidence checklist \
         upgrade deployment renewal background install door admission description membership settle host local proposal advice draft incarnation declare_dead hosts backup doctor \
         guide",
    ),
    (
        "coordinator/src",
        "runtime admission telemetry transport replica signer storage tasks notify api app",
    ),
    (
        "coordinator/core/src",
        "encoding notify message observation ledger rule proposal state evaluate step machine",
    ),
    (
        "coordinator/store/src",
        "runtime disk types codec fault table writer leaves raft_log snapshot state_machine \
         sign_once store offline",
    ),
    (
        "node/src",
        "state action playbook journal log consent reading observe legacy remediations adapters config telemetry \
         signal drill gate voter execute control app",
    ),
    (
        "proto/client/src",
        "error action authorities config directory filter period query verifier proposal decision client",
    ),
    (
        "tests/src",
        "namespaces ports wait binary effects evidence history impostor journals mutants settings \
         statements client process etcd hunt invariants manual deployment log seed wall_clock disks etcd_stage \
         working_copy byzantine scenario robustness sim scenes bin",
    ),
];

/// The module of each system in `node/systems/src`, and the names that only it may use.
const SYSTEMS: &[(&str, &str)] = &[
    ("bitcoin", "bitcoin setban"),
    ("cometbft", "cometbft"),
    ("etcd", "etcd etcds etcdctl"),
    ("system_file", "consul galera mongodb zookeeper"),
    ("ledger", "inferadb inferadbs"),
    ("neo", "neo"),
    ("nostr", "nostr nostream nip86"),
    ("postgres", "postgres postgresql"),
    ("qfs", "qfs"),
    ("redis", "redis"),
];

/// The other places that may name a system.
const MAY_NAME_A_SYSTEM: &[&str] = &[
    // The list of profiles.
    "node/systems/src/lib.rs",
    // Wire protocols, which a member of any cluster may speak, and their URL schemes.
    "node/member/src/probe/",
    "node/member/src/transport/access.rs",
    "proto/src/foreign.rs",
    // The formats of `[evidence]`, which do not depend on the cluster's adapter.
    "node/src/adapters/evidence.rs",
    "node/src/remediations/ban/evidence/mod.rs",
    // Deployments of released versions have no setting for the signal that stops their member.
    "node/member/src/host/supervisor/postmaster.rs",
    // An error's advice, from a layer below the profiles.
    "node/src/remediations/failover/isolate.rs",
    // nostream reports the state of the Redis that it depends on.
    "node/systems/src/nostr/nostream.rs",
    // The files that the systems' packages need on an armed host.
    "cli/ops/src/install/systems.rs",
    // The flags of `init`, and the file names of the shipped playbooks.
    "cli/src/command/init/system.rs",
    "cli/ops/src/description/options.rs",
    "cli/ops/src/files/playbook.rs",
    // The name `neo` selects a BFT quorum, and the replay of old logs depends on that.
    "proto/attest/src/charter/roster.rs",
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("tests/ lies in the root").to_owned()
}

fn metadata() -> Metadata {
    MetadataCommand::new()
        .manifest_path(root().join("Cargo.toml"))
        .other_options(["--locked".into()])
        .exec()
        .expect("cargo metadata")
}

fn dependencies(metadata: &Metadata, package: &str) -> BTreeSet<String> {
    let package = metadata
        .packages
        .iter()
        .find(|candidate| candidate.name.as_str() == package)
        .unwrap_or_else(|| panic!("{package} is no package of the workspace"));
    package
        .dependencies
        .iter()
        .filter(|dependency| dependency.kind != DependencyKind::Development)
        .map(|dependency| dependency.name.clone())
        .collect()
}

#[test]
fn our_crates_depend_downwards_only() {
    let metadata = metadata();
    for (package, allowed) in ALLOWED {
        let ours: BTreeSet<String> = dependencies(&metadata, package)
            .into_iter()
            .filter(|name| name.starts_with("quorate"))
            .collect();
        let allowed: BTreeSet<String> = allowed.iter().map(ToString::to_string).collect();
        assert!(ours.is_subset(&allowed), "{package} may know {allowed:?}, but knows {ours:?}");
    }
}

#[test]
fn nothing_depends_on_the_tests_or_the_benchmarks() {
    let metadata = metadata();
    for package in metadata.workspace_packages() {
        for leaf in ["quorate-tests", "quorate-bench", "quorate-fuzz", "quorate-model"] {
            assert!(
                !dependencies(&metadata, package.name.as_str()).contains(leaf),
                "{} depends on {leaf}",
                package.name
            );
        }
    }
}

#[test]
fn the_client_and_the_crates_below_it_can_be_packaged() {
    let metadata = metadata();
    let mut public = metadata.workspace_packages();
    public.retain(|package| package.publish.is_none());
    let names = BTreeSet::from_iter(public.iter().map(|package| package.name.as_str()));
    assert_eq!(
        names,
        BTreeSet::from(["quorate-attest", "quorate-client", "quorate-platform", "quorate-proto"])
    );
    for package in public {
        let folder = package.manifest_path.parent().expect("a folder").as_std_path();
        assert!(folder.join("LICENSE").is_file(), "{} has no licence", package.name);
        let ours = package.dependencies.iter().filter(|dependency| dependency.path.is_some());
        for dependency in ours.filter(|dependency| dependency.kind != DependencyKind::Development) {
            let current = format!("^{}", package.version);
            assert_eq!(dependency.req.to_string(), current, "{} in Cargo.toml", dependency.name);
        }
        let (folder, mut found) = (folder.canonicalize().expect("a folder"), Vec::new());
        sources(&folder.join("src"), &mut found);
        for path in found {
            let text = std::fs::read_to_string(&path).expect("source");
            let calls = ["include_str!(\"", "include_bytes!(\""].map(|call| text.split(call));
            for rest in calls.into_iter().flat_map(|parts| parts.skip(1)) {
                let name = rest.split('"').next().expect("a path");
                let included = path.with_file_name(name).canonicalize().expect(name);
                assert!(included.starts_with(&folder), "{} includes {name}", path.display());
            }
        }
    }
}

/// Returns the linked crates of a selection of packages, each as `name version features`.
fn linked(selection: &[&str]) -> BTreeSet<String> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let output = Command::new(cargo)
        .args(["tree", "--locked", "--edges", "normal,no-proc-macro"])
        .args(["--prefix", "none", "--format", "{p} {f}"])
        .args(selection)
        .current_dir(root())
        .output()
        .expect("cargo tree");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout).expect("names");
    text.lines().map(|line| line.trim_end_matches("(*)").trim().to_owned()).collect()
}

#[test]
fn the_demo_and_the_tests_share_their_dependency_builds() {
    let (demo, tests) = (linked(&[]), linked(&["--workspace", "--edges", "dev"]));
    assert!(demo.iter().any(|line| line.starts_with("tokio ")), "{demo:?}");
    let rebuilt: Vec<_> = demo.difference(&tests).collect();
    assert!(rebuilt.is_empty(), "add the tests' features to tests/features: {rebuilt:#?}");
}

#[test]
fn the_dist_profile_optimises_every_package_fully() {
    let text = std::fs::read_to_string(root().join("Cargo.toml")).expect("the manifest");
    let manifest: toml::Table = text.parse().expect("TOML");
    let packages =
        |profile: &str| manifest["profile"][profile]["package"].as_table().expect(profile);
    for (name, inherited) in packages("release") {
        let settings = packages("dist").get(name).unwrap_or(inherited);
        let values = ["opt-level", "codegen-units"].map(|key| settings.get(key)?.as_integer());
        assert_eq!(values, [Some(3), Some(1)], "add {name} to [profile.dist.package]");
    }
}

/// Returns the crates that `package` links when it is built alone, with only its own features.
fn reachable(package: &str) -> BTreeSet<String> {
    let linked = linked(&["--package", package]);
    let names: BTreeSet<String> =
        linked.iter().filter_map(|line| line.split(' ').next()).map(str::to_owned).collect();
    assert!(names.contains(package), "cargo tree lists the package itself");
    names
}

#[test]
fn no_crate_reaches_what_it_must_not_know() {
    // Through two of ours: without this an empty list would pass.
    assert!(reachable("quorate").contains("openraft"));
    for (package, banned) in NEVER_REACHES {
        let reached = reachable(package);
        for name in *banned {
            assert!(!reached.contains(*name), "{package} reaches {name}");
        }
    }
}

/// All Rust sources of the project.
fn sources(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(folder).expect("folder") {
        let path = entry.expect("entry").path();
        let name = path.file_name().expect("name").to_string_lossy().into_owned();
        if path.is_dir() && name != "target" && !name.starts_with('.') {
            sources(&path, found);
        } else if name.ends_with(".rs") {
            found.push(path);
        }
    }
}

/// Returns the first name of every path that starts at the crate root, in a module `depth` levels
/// below it. Comments, the unit tests at the end of the file and exported macros are ignored.
fn names_from_the_root(text: &str, depth: usize) -> BTreeSet<String> {
    let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let code: String =
        product.lines().filter_map(|line| line.split("//").next()).collect::<Vec<_>>().join("\n");
    let code = code.replace(&"super::".repeat(depth), "crate::");
    let mut names = BTreeSet::new();
    let mut add = |path: &str| {
        let path = path.trim_start();
        let end = path.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(path.len());
        if end > 0 && !path[end..].starts_with('!') {
            names.insert(path[..end].to_owned());
        }
    };
    for path in code.split("crate::").skip(1) {
        add(path);
        let mut open = 0;
        for (at, letter) in path.char_indices() {
            open += i32::from(letter == '{') - i32::from(letter == '}');
            match (open, letter) {
                (..=0, _) => break,
                (1, '{' | ',') => add(&path[at + 1..]),
                _ => {}
            }
        }
    }
    names
}

#[test]
fn modules_import_only_from_lower_layers() {
    let sample = "use crate::{a::{x, y}, b};\nuse super::super::c; // crate::d\nuse super::e;";
    assert_eq!(Vec::from_iter(names_from_the_root(sample, 2)), ["a", "b", "c"]);
    let mut wrong = Vec::new();
    for (folder, layers) in LAYERS {
        let layers: Vec<&str> = layers.split_whitespace().collect();
        let mut found = Vec::new();
        sources(&root().join(folder), &mut found);
        for path in found {
            let file = path.strip_prefix(root().join(folder)).expect("inside").to_string_lossy();
            let module: Vec<&str> =
                file.trim_end_matches(".rs").trim_end_matches("/mod").split('/').collect();
            if matches!(module[..], ["lib" | "main"] | [_, .., "tests"]) {
                continue;
            }
            let Some(layer) = layers.iter().position(|name| *name == module[0]) else {
                wrong.push(format!("{folder}/{file}: add `{}` to LAYERS", module[0]));
                continue;
            };
            let text = std::fs::read_to_string(&path).expect("source");
            for name in names_from_the_root(&text, module.len()) {
                if !layers[..=layer].contains(&name.as_str()) {
                    wrong.push(format!("{folder}/{file}: `crate::{name}` is not a lower layer"));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Returns the names in `text` by which code could reach a coordinator, a clock, a file or randomness.
fn impure_names(text: &str) -> Vec<&str> {
    const IMPURE: &str = "async await tokio tonic net process thread env io fs File Instant SystemTime \
        UNIX_EPOCH exists is_file is_dir metadata read_dir canonicalize rand fastrand getrandom \
        HashMap HashSet RandomState";
    let code = text.lines().filter_map(|line| line.split("//").next());
    let words = code.flat_map(|line| line.split(|c: char| !c.is_alphanumeric() && c != '_'));
    words.filter(|word| IMPURE.split(' ').any(|name| name == *word)).collect()
}

#[test]
fn the_planner_uses_no_client_clock_file_or_randomness() {
    assert_eq!(impure_names("use std::{fs, time::Instant}; // rand"), ["fs", "Instant"]);
    let (folder, mut found) = (root().join("proto/src"), Vec::new());
    sources(&folder.join("planner"), &mut found);
    found.push(folder.join("names.rs"));
    for path in found {
        let file = path.strip_prefix(&folder).expect("inside").to_string_lossy();
        let text = std::fs::read_to_string(&path).expect("source");
        // The crate's other modules hold its client and its helpers for files and time.
        let depth = file.trim_end_matches("/mod.rs").split('/').count();
        let mut names = names_from_the_root(&text, depth);
        names.retain(|name| !["names", "pb", "planner"].contains(&name.as_str()));
        names.extend(impure_names(&text).into_iter().map(str::to_owned));
        assert!(names.is_empty(), "{file} uses {names:?}: pass the value in `Answers` instead");
    }
}

#[test]
fn the_hosts_of_a_lab_know_nothing_of_its_histories() {
    let (folder, mut found) = (root().join("cli/lab/src"), Vec::new());
    sources(&folder, &mut found);
    for path in found.iter().filter(|path| !path.starts_with(folder.join("history"))) {
        let depth = path.strip_prefix(&folder).expect("inside").iter().count();
        let names = names_from_the_root(&std::fs::read_to_string(path).expect("source"), depth);
        assert!(!names.contains("history"), "{} imports `history`", path.display());
    }
}

#[test]
fn no_system_imports_another() {
    let (folder, mut found) = (root().join("node/systems/src"), Vec::new());
    sources(&folder, &mut found);
    for path in found {
        let file = path.strip_prefix(&folder).expect("inside").to_string_lossy();
        let module: Vec<&str> =
            file.trim_end_matches(".rs").trim_end_matches("/mod").split('/').collect();
        // It belongs to no system.
        if module == ["directory"] {
            continue;
        }
        let is_listed = module[0] == "lib" || SYSTEMS.iter().any(|(name, _)| *name == module[0]);
        assert!(is_listed, "add `{}` to SYSTEMS", module[0]);
        let text = std::fs::read_to_string(&path).expect("source");
        let mut names = names_from_the_root(&text, module.len());
        names.remove("directory");
        names.remove(module[0]);
        assert!(names.is_empty(), "systems/{file} imports {names:?}");
    }
}

/// Returns whether `code` has the lower-case `name` as a word, or as a part of an identifier. The
/// scheme of a URL does not count.
fn has_name(code: &str, name: &str) -> bool {
    code.to_ascii_lowercase().match_indices(name).any(|(at, _)| {
        let is_start = code[at..].starts_with(char::is_uppercase)
            || !code[..at].ends_with(char::is_alphabetic);
        let rest = &code[at + name.len()..];
        is_start && !rest.starts_with(char::is_lowercase) && !rest.starts_with("://")
    })
}

/// Comments, unit tests and the examples in `--help` may name any system.
#[test]
fn a_system_is_named_only_in_its_own_module() {
    assert!(has_name("is_neo", "neo") && has_name("OldNeoGo", "neo") && !has_name("OneOf", "neo"));
    let (root, mut found, mut wrong) = (root(), Vec::new(), Vec::new());
    for folder in ["cli", "coordinator", "node", "proto"] {
        sources(&root.join(folder), &mut found);
    }
    for path in found {
        let file = path.strip_prefix(&root).expect("inside").to_string_lossy();
        let is_product = file.contains("/src/") && !file.ends_with("/tests.rs");
        if !is_product || MAY_NAME_A_SYSTEM.iter().any(|place| file.starts_with(place)) {
            continue;
        }
        let text = std::fs::read_to_string(&path).expect("source");
        let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let mut parts = product.split("after_help = \"");
        let first = parts.next().into_iter();
        let parts = first.chain(parts.map(|it| it.split_once("\")]").map_or(it, |(_, rest)| rest)));
        let lines = parts.flat_map(str::lines).filter(|line| !line.trim_start().starts_with("//"));
        let code = lines.collect::<Vec<_>>().join("\n");
        let own = file.strip_prefix("node/systems/src/").and_then(|it| it.split(['/', '.']).next());
        let others = SYSTEMS.iter().filter(|(module, _)| Some(*module) != own);
        let names = others.flat_map(|(_, names)| names.split(' '));
        wrong.extend(names.filter(|it| has_name(&code, it)).map(|it| format!("{file} names {it}")));
    }
    assert!(wrong.is_empty(), "ask the system's profile instead:\n{}", wrong.join("\n"));
}

#[test]
fn openraft_is_named_only_in_the_store_and_the_raft_layer() {
    let root = root();
    let mut found = Vec::new();
    sources(&root, &mut found);
    let allowed = |path: &str| {
        path.starts_with("coordinator/store/")
            || path.starts_with("coordinator/src/replica/raft/")
            || path.starts_with("coordinator/src/replica/handle/")
            || path == "tests/rig/src/solo.rs"
            || path == "tests/tests/architecture.rs"
    };
    for path in found {
        let short = path.strip_prefix(&root).expect("inside").to_string_lossy().into_owned();
        let text = std::fs::read_to_string(&path).expect("source");
        let names = text.lines().any(|line| {
            let code = line.trim_start();
            !code.starts_with("//") && code.contains("openraft")
        });
        assert!(!names || allowed(&short), "{short} names openraft");
    }
}

#[test]
fn files_are_read_only_through_the_bounded_helper() {
    let root = root();
    let mut found = Vec::new();
    for folder in [
        "cli/src",
        "cli/lab/src",
        "cli/ops/src",
        "coordinator/src",
        "coordinator/store/src",
        "node/member/src",
        "node/scan/src",
        "node/src",
        "node/systems/src",
        "proto/client/src",
        "proto/platform/src",
        "proto/src",
    ] {
        sources(&root.join(folder), &mut found);
    }
    // These modules are compiled for tests only.
    let of_tests =
        ["src/app/limits.rs", "cli/src/command/help/reference.rs", "shipped_tests.rs", "tests.rs"];
    let unbounded =
        ["fs::read(", "fs::read_to_string(", "pem_file", "File::from(path", "File::with_name"];
    for path in found.iter().filter(|path| !of_tests.iter().any(|name| path.ends_with(name))) {
        let text = std::fs::read_to_string(path).expect("source");
        let product = text.split("#[cfg(test)]\nmod tests").next().unwrap_or_default();
        let call = unbounded.iter().find(|call| product.contains(**call));
        assert_eq!(call, None, "{}: use quorate_platform::file", path.display());
    }
}

/// Adapters read the view too. A second read lock under the first deadlocks if a new view arrives between them.
#[test]
fn an_agent_keeps_no_lock_on_its_view_in_a_variable() {
    let mut found = Vec::new();
    sources(&root().join("node/src"), &mut found);
    let locks = ["view.borrow();", "view.borrow_and_update();"];
    for path in &found {
        let text = std::fs::read_to_string(path).expect("source");
        let keeps =
            |line: &&str| line.contains("let ") && locks.iter().any(|it| line.ends_with(it));
        assert_eq!(text.lines().find(keeps), None, "{}: clone the view", path.display());
    }
}

#[test]
fn one_agent_or_core_never_reads_another_crates_private_folder() {
    // `#[path]` or `include!` would go round the crate edges.
    let root = root();
    let mut found = Vec::new();
    sources(&root, &mut found);
    for path in found {
        let text = std::fs::read_to_string(&path).expect("source");
        let short = path.strip_prefix(&root).expect("inside").display().to_string();
        let around = text.lines().any(|line| line.trim_start().starts_with("#[path"));
        assert!(!around, "{short} uses #[path]");
    }
}
