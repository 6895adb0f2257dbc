//! The test that every state file with a checksum passes.

use quorate_platform::state_file::{Fault, Format};

/// Asserts that `frozen` is read and written alike, and is refused when it is emptied, torn, changed or
/// postdated. Returns its value.
pub fn assert_frozen<T, D>(format: &Format<T, D>, frozen: &[u8]) -> T {
    assert_upgrades(format, frozen, frozen);
    for at in 0..frozen.len() {
        assert!(matches!(format.decode(&frozen[..at]), Err(Fault::Damaged)), "cut at {at}");
        let mut changed = frozen.to_vec();
        changed[at] ^= 1;
        assert!(format.decode(&changed).is_err(), "byte {at}");
    }
    let end = frozen.iter().position(|byte| *byte == b'\n').expect("a first line");
    let postdated = [&frozen[..end], b"0", &frozen[end..]].concat();
    assert!(matches!(format.decode(&postdated), Err(Fault::Newer { .. })));
    format.decode(frozen).expect("the frozen file opens")
}

/// Asserts that the file that a release has stored opens whole, and is written as `frozen`.
pub fn assert_upgrades<T, D>(format: &Format<T, D>, released: &[u8], frozen: &[u8]) {
    let written = format.encode(&format.decode(released).expect("it opens")).expect("its bytes");
    assert_eq!(written.escape_ascii().to_string(), frozen.escape_ascii().to_string());
}
