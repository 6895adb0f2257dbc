//! Replays the corpus, which includes every input that once caused a crash.

use std::fs;
use std::path::Path;

#[test]
fn each_target_passes_on_its_corpus_and_accepts_some_of_it() {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus");
    for (name, target) in quorate_fuzz::TARGETS {
        let mut accepted = 0;
        for entry in fs::read_dir(corpus.join(name)).expect("a corpus") {
            let path = entry.expect("an entry").path();
            eprintln!("{}", path.display());
            let input = fs::read(path).expect("an input");
            accepted += usize::from(target(&input));
            for length in [0, input.len() / 2, input.len().saturating_sub(1)] {
                target(&input[..length]);
            }
        }
        assert!(accepted > 0, "{name} rejects its whole corpus");
    }
}
