//! Runs the fuzz targets on the committed corpus, as regression tests.

#[allow(
    clippy::duplicate_mod,
    missing_docs,
    unreachable_pub,
    reason = "the file is the crate root of the fuzz package"
)]
#[path = "../../../fuzz/src/lib.rs"]
mod targets;

use std::path::Path;

#[test]
fn fuzz_targets_pass_on_the_corpus() {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus");
    for (name, target) in targets::TARGETS {
        let dir = corpus.join(name);
        let files = std::fs::read_dir(&dir).unwrap_or_else(|e| panic!("{}: {e}", dir.display()));
        let mut count = 0;
        for file in files {
            let path = file.expect("the folder can be read").path();
            let data = std::fs::read(&path).expect("the file can be read");
            // libFuzzer prints the input that caused a panic. Here the file name identifies the input.
            let outcome = std::panic::catch_unwind(|| target(&data));
            assert!(outcome.is_ok(), "{} makes target {name} panic", path.display());
            count += 1;
        }
        assert!(count >= 5, "only {count} files in {}: the corpus is gone", dir.display());
    }
}
