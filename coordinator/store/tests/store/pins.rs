//! The lock file must not hold a version of redb that lacks a fix which the store relies on.
const LOCK: &str = include_str!("../../../../Cargo.lock");

/// Name and version of every locked package.
fn locked() -> Vec<(&'static str, &'static str)> {
    let field = |package: &'static str, name: &str| {
        let line = package.lines().find_map(|line| line.strip_prefix(name));
        line.unwrap().trim_matches('"')
    };
    let packages = LOCK.split("[[package]]").skip(1);
    packages.map(|package| (field(package, "name = "), field(package, "version = "))).collect()
}

#[test]
fn the_locked_redb_version_has_the_recovery_fixes() {
    let redb = locked().into_iter().find(|(name, _)| *name == "redb").unwrap().1;
    let mut numbers = redb.split('.').map(|number| number.parse::<u32>().unwrap());
    let (major, minor) = (numbers.next().unwrap(), numbers.next().unwrap());
    assert!((major, minor) >= (4, 4), "{redb}");
}
