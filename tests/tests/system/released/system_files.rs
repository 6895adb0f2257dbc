//! The system files that the releases shipped and wrote.

use quorate_systems::system_file::SystemFile;
use quorate_tests::working_copy::fixture;

fn text(name: &str) -> String {
    std::fs::read_to_string(fixture("..").join(name).with_extension("toml")).expect(name)
}

/// Loads each text from one path, because a file knows its own name.
fn load<const N: usize>(texts: [String; N]) -> [SystemFile; N] {
    let file = tempfile::Builder::new().suffix(".toml").tempfile().expect("a file");
    texts.map(|text| {
        std::fs::write(&file, text).expect("a copy");
        SystemFile::load(&file.path().display().to_string()).expect("a system file")
    })
}

#[test]
fn the_shipped_files_are_accepted() {
    let shipped = [("consul", 8_500), ("galera", 3_306), ("mongodb", 27_017), ("zookeeper", 2_181)];
    for (folder, files) in [("systems-1", &shipped[..3]), ("systems-2", &shipped[..])] {
        for (name, port) in files {
            let [file] = load([text(&format!("{folder}/{name}"))]);
            assert_eq!(file.port, Some(*port));
            assert!(file.test.is_some() && file.for_test().is_some(), "{folder}/{name}");
        }
    }
}

#[test]
fn the_marked_lines_that_init_wrote_are_still_settings() {
    let (marked, plain) = (text("systems-2/galera-deployed"), text("systems-2/galera"));
    assert!(marked.contains("\n#+ [directories]\n"), "the fixture has marked settings");
    let [marked, plain] = load([marked, plain]);
    assert_eq!(marked, plain);
}
