use std::fs;
use std::io::Write as _;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use super::cutting::BLOCK;
use super::*;

const PIECE: usize = BLOCK as usize;
/// Length of a line.
const LINE: usize = 7 * 251;
const LIMITS: LogLimits = LogLimits { file_bytes: BLOCK, files: 3 };

struct Printed {
    directory: tempfile::TempDir,
    sandbox: Sandbox,
    file: File,
    all: Vec<u8>,
}

impl Printed {
    fn new() -> Printed {
        Printed::below(&std::env::temp_dir())
    }

    fn below(root: &Path) -> Printed {
        let directory = tempfile::tempdir_in(root).unwrap();
        let path = directory.path().join("stdout");
        let file = File::options().create(true).append(true).open(path).unwrap();
        Printed { sandbox: Sandbox::at(directory.path()), directory, file, all: Vec::new() }
    }

    /// Prints text with lines of up to 1,757 bytes.
    fn print(&mut self, length: usize) {
        let from = self.all.len();
        let more: Vec<u8> = (from..from + length).map(|at| (at / 7 % 251) as u8).collect();
        self.file.write_all(&more).unwrap();
        self.all.extend(more);
    }

    fn cut(&self) {
        self.sandbox.cut_log(Path::new("stdout"), LIMITS).unwrap();
    }

    /// Reads from `offset` to the end. Also returns the offset where the data starts.
    fn read(&self, offset: u64) -> (u64, Vec<u8>) {
        let (mut at, mut data, mut first) = (offset, Vec::new(), None);
        loop {
            let chunk = self.sandbox.read_log(Path::new("stdout"), at, 10_000).unwrap();
            first.get_or_insert(chunk.offset);
            if chunk.data.is_empty() {
                assert_eq!(chunk.size, self.all.len() as u64);
                return (first.unwrap(), data);
            }
            at = chunk.offset + chunk.data.len() as u64;
            data.extend(chunk.data);
        }
    }

    fn names(&self) -> Vec<String> {
        let entries = fs::read_dir(self.directory.path()).unwrap();
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let mut names: Vec<String> = names.collect();
        names.sort();
        names
    }
}

#[test]
fn reader_keeps_its_position_when_the_log_is_trimmed() {
    let mut printed = Printed::new();
    printed.print(PIECE + 100);
    let (_, before) = printed.read(0);
    printed.cut();
    printed.print(50);
    assert_eq!(printed.names(), ["stdout", "stdout.1"]);
    let (at, rest) = printed.read(before.len() as u64 - 10);
    assert_eq!((at, rest.len()), (before.len() as u64 - 10, 60));
    assert_eq!(printed.read(0), (0, printed.all.clone()));
}

#[test]
fn log_rotation_keeps_the_latest_files() {
    let mut printed = Printed::new();
    for _ in 0..10 {
        printed.print(PIECE + 1_000);
        printed.cut();
    }
    assert_eq!(printed.names(), ["stdout", "stdout.1", "stdout.2"]);
    let (at, rest) = printed.read(0);
    assert!(at > 0 && rest.len() > 2 * (PIECE - LINE), "{at} {}", rest.len());
    assert_eq!(rest, printed.all[at as usize..]);
}

#[test]
fn rotation_keeps_what_a_holding_reader_has_not_read() {
    let mut printed = Printed::new();
    printed.print(20 * PIECE);
    for offset in [0, 7 * PIECE + 3, 15 * PIECE] {
        printed.sandbox.hold_log(Path::new("stdout"), offset as u64);
        printed.cut();
        assert_eq!(printed.read(offset as u64), (offset as u64, printed.all[offset..].to_vec()));
    }
    assert!(printed.read(0).0 > 0, "what it has read is removed");
}

#[test]
fn files_contain_whole_lines() {
    let mut printed = Printed::new();
    let mut lines = Vec::new();
    for number in 0..5_000 {
        let line = format!("{number} {}\n", "x".repeat(number % 200));
        printed.file.write_all(line.as_bytes()).unwrap();
        printed.all.extend(line.as_bytes());
        lines.push(line);
        if number % 700 == 0 {
            printed.cut();
        }
    }
    printed.cut();
    let mut found = Vec::new();
    for name in ["stdout.2", "stdout.1", "stdout"] {
        let text = fs::read_to_string(printed.directory.path().join(name)).unwrap();
        let text = match name {
            "stdout" => text.trim_start_matches([' ', '\n']),
            _ => &text,
        };
        assert!(text.len() < PIECE + LINE && text.ends_with('\n'), "{name}");
        found.extend(text.split_inclusive('\n').map(str::to_owned));
    }
    assert_eq!(found, lines[lines.len() - found.len()..]);
    let (at, rest) = printed.read(0);
    assert_eq!(rest, found.concat().into_bytes());
    assert_eq!(at as usize, printed.all.len() - rest.len());
}

#[test]
fn line_longer_than_a_file_is_cut() {
    let mut printed = Printed::new();
    for _ in 0..4 {
        let text = vec![b'x'; PIECE];
        printed.file.write_all(&text).unwrap();
        printed.all.extend(text);
        printed.cut();
    }
    assert_eq!(printed.names(), ["stdout", "stdout.1", "stdout.2"]);
    let (at, rest) = printed.read(0);
    assert_eq!(rest, printed.all[at as usize..]);
}

#[test]
fn last_output_is_kept() {
    let mut printed = Printed::new();
    printed.print(20 * PIECE + 5);
    printed.cut();
    printed.print(7);
    let (at, rest) = printed.read(0);
    assert!((18 * PIECE - LINE..=18 * PIECE).contains(&(at as usize)));
    assert_eq!(rest, printed.all[at as usize..]);
    assert!(printed.file.metadata().unwrap().len() < 2 * BLOCK / 10);
}

#[test]
fn replaced_log_file_is_not_trimmed() {
    let printed = Printed::new();
    let (root, outside) = (printed.directory.path(), tempfile::NamedTempFile::new().unwrap());
    outside.as_file().set_len(1 << 20).unwrap();
    fs::remove_file(root.join("stdout")).unwrap();
    std::os::unix::fs::symlink(outside.path(), root.join("stdout")).unwrap();
    let stdout = Path::new("stdout");
    assert!(printed.sandbox.cut_log(stdout, LIMITS).is_err());
    fs::remove_file(root.join("stdout")).unwrap();
    if fs::hard_link(outside.path(), root.join("stdout")).is_ok() {
        assert!(printed.sandbox.cut_log(stdout, LIMITS).is_err());
    }
    assert_eq!(outside.as_file().metadata().unwrap().len(), 1 << 20);
}

/// A file system in memory, which does not support cutting.
const MEMORY: &str = "/dev/shm";

#[test]
fn output_written_while_trimming_is_kept() {
    for root in [std::env::temp_dir(), MEMORY.into()] {
        if !root.is_dir() {
            continue;
        }
        let mut printed = Printed::below(&root);
        printed.print(4 * PIECE); // from the first cut on, something is removed
        let (sandbox, done) = (printed.sandbox.clone(), AtomicBool::new(false));
        let cuts = AtomicUsize::new(0);
        std::thread::scope(|scope| {
            let cutting = scope.spawn(|| {
                while !done.load(Ordering::Relaxed) {
                    sandbox.cut_log(Path::new("stdout"), LIMITS).unwrap();
                    cuts.fetch_add(1, Ordering::Relaxed);
                }
            });
            let mut prints = 0;
            while (prints < 1_000 || cuts.load(Ordering::Relaxed) < 10) && !cutting.is_finished() {
                printed.print(5_000);
                prints += 1;
            }
            done.store(true, Ordering::Relaxed);
        });
        let (at, rest) = printed.read(0);
        let (at, all) = (at as usize, printed.all.len());
        assert!(at > 0 && at + rest.len() == all, "{at} {} {all}", rest.len());
        assert!(rest.len() > 2 * (PIECE - LINE) && rest == printed.all[at..]);
    }
}

#[test]
fn log_is_trimmed_where_holes_are_unsupported() {
    if !Path::new(MEMORY).is_dir() {
        return;
    }
    let mut printed = Printed::below(Path::new(MEMORY));
    printed.print(20 * PIECE + 5);
    let (_, whole) = printed.read(10 * PIECE as u64);
    printed.cut();
    assert_eq!(printed.names(), ["stdout"]);
    assert_eq!(whole.len(), 10 * PIECE + 5);
    let metadata = printed.file.metadata().unwrap();
    assert_eq!(metadata.len() as usize, 20 * PIECE + 5);
    assert!(metadata.blocks() * 512 < 4 * BLOCK);
    let (at, rest) = printed.read(7);
    assert!((18 * PIECE - LINE..=18 * PIECE).contains(&(at as usize)));
    assert_eq!(rest, printed.all[at as usize..]);
}
