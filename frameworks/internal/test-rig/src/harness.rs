//! Lists, selects and runs the tests of a program without the usual harness, for `cargo test` and nextest.

use std::time::Instant;

/// The name of a test, and its function.
pub type Test = (&'static str, fn());

/// Returns the tests that the command line selects. With `--list`, prints them and exits.
pub fn select(all: &[Test]) -> Vec<Test> {
    let (mut flags, mut wanted, mut skipped) = (Vec::new(), Vec::new(), Vec::new());
    let mut words = std::env::args().skip(1);
    while let Some(word) = words.next() {
        match word.as_str() {
            "--skip" => skipped.extend(words.next()),
            "--format" | "--color" | "--test-threads" => drop(words.next()),
            _ if word.starts_with("--skip=") => skipped.push(word.replacen("--skip=", "", 1)),
            _ if word.starts_with('-') => flags.push(word),
            _ => wanted.push(word),
        }
    }
    let has = |flag: &str| flags.iter().any(|given| given == flag);
    let mut tests = if has("--ignored") { Vec::new() } else { all.to_vec() };
    tests.retain(|(name, _)| {
        let matches = |text: &String| name == text || (!has("--exact") && name.contains(text));
        (wanted.is_empty() || wanted.iter().any(matches)) && !skipped.iter().any(matches)
    });
    if has("--list") {
        tests.iter().for_each(|(name, _)| println!("{name}: test"));
        std::process::exit(0);
    }
    tests
}

/// Runs tests one after another on this thread, until one panics.
pub fn run(tests: &[Test]) {
    for (name, test) in tests {
        let started = Instant::now();
        println!("test {name} ...");
        test();
        println!("ok ({} ms)", started.elapsed().as_millis());
    }
}

/// Calls [`select`] with these functions, whose paths are the names of the tests.
#[macro_export]
macro_rules! select_tests {
    ($($test:path,)*) => {
        $crate::harness::select(&[$((stringify!($test), $test as fn()),)*])
    };
}

/// Runs those of these functions that the command line selects.
#[macro_export]
macro_rules! run_tests {
    ($($test:path,)*) => {
        $crate::harness::run(&$crate::select_tests!($($test,)*));
    };
}
