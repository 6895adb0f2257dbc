//! Gives `quorate --version` the commit and the profile, so that two builds of one version can be told apart.

use std::path::Path;
use std::process::Command;

/// Returns what git prints, or `None` outside a checkout or without git.
fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

/// Returns the commit, and asks Cargo to run this script again when it changes.
fn commit() -> Option<String> {
    // An unpacked source archive may lie inside another project's checkout.
    git(&["ls-files", "--error-unmatch", "build.rs"])?;
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]);
    for name in ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref()) {
        // Cargo would rebuild every time for a file that does not exist.
        let path = git(&["rev-parse", "--git-path", name]).filter(|path| Path::new(path).exists());
        if let Some(path) = path {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "--short=8", "HEAD"])
}

/// Returns the profile's name. Cargo's variable `PROFILE` calls `dist` a release, but the output
/// directory is `<profile>/build/<package>/<hash>/out`.
fn profile() -> Option<String> {
    let out = std::env::var_os("OUT_DIR")?;
    let folder = Path::new(&out).ancestors().skip_while(|it| !it.ends_with("build")).nth(1)?;
    let name = folder.file_name()?.to_str()?;
    Some(if name == "debug" { "dev" } else { name }.to_owned())
}

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let [commit, profile] = [commit(), profile()].map(|it| it.unwrap_or_else(|| "unknown".into()));
    println!("cargo::rustc-env=QUORATE_BUILD=commit {commit}, profile {profile}");
}
