//! `cargo bench -p quorate-bench`: times the pure code that every vote passes through.
#![allow(missing_docs, reason = "criterion's macros")]

use std::time::{Duration, Instant};

use criterion::{Criterion, criterion_group, criterion_main};
use quorate_bench::hot::{CASES, measured};

fn hot(criterion: &mut Criterion) {
    for case in CASES {
        criterion.bench_function(case.name, |bench| {
            bench.iter_custom(|iterations| {
                let mut took = Duration::ZERO;
                let mut left = iterations;
                while left > 0 {
                    // A prepared history can be used once. Preparing it is not measured.
                    let mut work = (case.prepare)().expect("fixed keys make a history");
                    work.times = work.times.min(usize::try_from(left).unwrap_or(usize::MAX));
                    let begun = Instant::now();
                    measured(&mut work);
                    took += begun.elapsed();
                    left -= work.times as u64;
                }
                took
            });
        });
    }
}

criterion_group!(benches, hot);
criterion_main!(benches);
