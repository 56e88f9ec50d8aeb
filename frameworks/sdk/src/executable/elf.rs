//! Reads the requirements of an executable from its ELF headers.
//!
//! Like the dynamic loader, this uses the program headers only, so it works for files without a table of sections.

use std::io::{self, BufRead as _, BufReader, Read, Seek, SeekFrom};

use types::Glibc;

use super::{Executable, NotExecutable};

const ET_EXEC: u64 = 2;
const ET_DYN: u64 = 3;
const PT_LOAD: u64 = 1;
const PT_DYNAMIC: u64 = 2;
const PT_INTERP: u64 = 3;
const DT_NULL: u64 = 0;
const DT_NEEDED: u64 = 1;
const DT_STRTAB: u64 = 5;
const DT_RPATH: u64 = 15;
const DT_RUNPATH: u64 = 29;
const DT_VERNEED: u64 = 0x6fff_fffe;
/// Flag of a version without which the loader starts the program anyway.
const VER_FLG_WEAK: u64 = 2;

/// Maximum number of entries to read from a table or a list. Bounds the time for a damaged file.
const ENTRIES_MAX: u64 = 1_024;
/// Maximum length of a name or a search path, in bytes.
const TEXT_MAX: u64 = 64 << 10;
/// First version of glibc that supports packed relocations, which executables require as `GLIBC_ABI_DT_RELR`.
const PACKED_RELOCATIONS: Glibc = Glibc::new(2, 36);

/// An ELF file.
struct Elf<R> {
    file: R,
    /// Size of an address in bytes.
    word: u64,
    is_big_endian: bool,
}

/// An entry of the table of program headers.
struct Segment {
    kind: u64,
    offset: u64,
    address: u64,
    size: u64,
}

/// Reads the requirements of an executable.
pub(super) fn read(mut file: impl Read + Seek) -> Result<Executable, NotExecutable> {
    let mut start = Vec::new();
    file.rewind()?;
    file.by_ref().take(6).read_to_end(&mut start)?;
    let [0x7f, b'E', b'L', b'F', class @ (1 | 2), order @ (1 | 2)] = start[..] else {
        return Err(NotExecutable::NotElf);
    };
    let mut elf = Elf { file, word: 4 * u64::from(class), is_big_endian: order == 2 };
    let entry_point = elf.number(24, elf.word)?;
    if ![ET_EXEC, ET_DYN].contains(&elf.number(16, 2)?) || entry_point == 0 {
        return Err(NotExecutable::Library);
    }
    let segments = elf.segments()?;
    let mut executable = Executable {
        arch: arch(elf.number(18, 2)?, elf.word),
        glibc: None,
        is_static: !segments.iter().any(|it| it.kind == PT_INTERP),
        uses_origin: false,
    };
    if let Some(dynamic) = segments.iter().find(|it| it.kind == PT_DYNAMIC) {
        elf.read_dynamic(dynamic, &segments, &mut executable)?;
    }
    Ok(executable)
}

/// Returns the name that Rust has for the value of `e_machine`.
fn arch(machine: u64, word: u64) -> String {
    let name = match (machine, word) {
        (3, _) => "x86",
        (8, 4) => "mips",
        (8, _) => "mips64",
        (20, _) => "powerpc",
        (21, _) => "powerpc64",
        (22, _) => "s390x",
        (40, _) => "arm",
        (43, _) => "sparc64",
        (62, _) => "x86_64",
        (183, _) => "aarch64",
        (243, 4) => "riscv32",
        (243, _) => "riscv64",
        (258, _) => "loongarch64",
        _ => return format!("elf-machine-{machine}"),
    };
    name.to_owned()
}

impl<R: Read + Seek> Elf<R> {
    /// Reads a number of up to eight bytes.
    fn number(&mut self, at: u64, size: u64) -> Result<u64, NotExecutable> {
        let mut bytes = [0; 8];
        let used = &mut bytes[..size as usize];
        self.seek(at)?;
        self.file.read_exact(used).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => NotExecutable::Damaged,
            _ => error.into(),
        })?;
        if self.is_big_endian {
            used.reverse();
        }
        Ok(u64::from_le_bytes(bytes))
    }

    /// Reads a text that ends with NUL.
    fn text(&mut self, at: u64) -> Result<String, NotExecutable> {
        self.seek(at)?;
        let mut bytes = Vec::new();
        let limited = self.file.by_ref().take(TEXT_MAX);
        BufReader::with_capacity(256, limited).read_until(0, &mut bytes)?;
        match bytes.pop() {
            Some(0) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
            _ => Err(NotExecutable::Damaged),
        }
    }

    fn seek(&mut self, at: u64) -> Result<(), NotExecutable> {
        self.file.seek(SeekFrom::Start(offset(at)?))?;
        Ok(())
    }

    fn segments(&mut self) -> Result<Vec<Segment>, NotExecutable> {
        let word = self.word;
        let table = offset(self.number(24 + word, word)?)?;
        let size = self.number(30 + 3 * word, 2)?;
        let count = self.number(32 + 3 * word, 2)?;
        let length = self.file.seek(SeekFrom::End(0))?;
        let segment = |index| {
            let at = table + index * size;
            let segment = Segment {
                kind: self.number(at, 4)?,
                offset: self.number(at + word, word)?,
                address: self.number(at + 2 * word, word)?,
                size: self.number(at + 4 * word, word)?,
            };
            if segment.size > 0 && segment.offset.saturating_add(segment.size) > length {
                return Err(NotExecutable::Damaged);
            }
            Ok(segment)
        };
        (0..count.min(ENTRIES_MAX)).map(segment).collect()
    }

    /// Reads the search paths and the required versions from the dynamic segment.
    fn read_dynamic(
        &mut self,
        dynamic: &Segment,
        segments: &[Segment],
        executable: &mut Executable,
    ) -> Result<(), NotExecutable> {
        let in_file = |address: u64| {
            let mut loaded = segments.iter().filter(|it| it.kind == PT_LOAD);
            let found = loaded.find_map(|it| {
                let within = address.checked_sub(it.address)?;
                (within < it.size).then(|| it.offset + within)
            });
            found.ok_or(NotExecutable::Damaged)
        };
        let (word, mut strings, mut versions, mut paths) = (self.word, None, None, Vec::new());
        for index in 0..(dynamic.size / (2 * word)).min(ENTRIES_MAX) {
            let at = dynamic.offset + index * 2 * word;
            let value = self.number(at + word, word)?;
            match self.number(at, word)? {
                DT_NULL => break,
                DT_STRTAB => strings = Some(in_file(value)?),
                DT_VERNEED => versions = Some(in_file(value)?),
                DT_NEEDED | DT_RPATH | DT_RUNPATH => paths.push(offset(value)?),
                _ => {}
            }
        }
        let Some(strings) = strings else {
            return Ok(());
        };
        for path in paths {
            let path = self.text(strings + path)?;
            executable.uses_origin |= path.contains("$ORIGIN") || path.contains("${ORIGIN}");
        }
        if let Some(versions) = versions {
            executable.glibc = self.newest_glibc(versions, strings)?;
        }
        Ok(())
    }

    /// Returns the newest version of glibc in the list of libraries, each of which has a list of required versions.
    fn newest_glibc(&mut self, first: u64, strings: u64) -> Result<Option<Glibc>, NotExecutable> {
        let (mut newest, mut library) = (None, first);
        let mut version = library + self.number(library + 8, 4)?;
        for _ in 0..ENTRIES_MAX {
            if self.number(version + 4, 2)? & VER_FLG_WEAK == 0 {
                let name = self.number(version + 8, 4)?;
                newest = newest.max(match self.text(strings + name)?.strip_prefix("GLIBC_") {
                    Some("ABI_DT_RELR") => Some(PACKED_RELOCATIONS),
                    number => number.and_then(|number| number.parse().ok()),
                });
            }
            match (self.number(version + 12, 4)?, self.number(library + 12, 4)?) {
                (0, 0) => return Ok(newest),
                (0, next) => {
                    library += next;
                    version = library + self.number(library + 8, 4)?;
                }
                (next, _) => version += next,
            }
        }
        Err(NotExecutable::Damaged)
    }
}

/// Checks that a position is small enough for a file, so that sums of positions cannot overflow.
fn offset(value: u64) -> Result<u64, NotExecutable> {
    if value < 1 << 40 { Ok(value) } else { Err(NotExecutable::Damaged) }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;
    use std::path::Path;
    use std::process::Command;

    use super::*;

    /// Links a C program with these options.
    fn linked(directory: &Path, source: &str, options: &[&str]) -> Vec<u8> {
        std::fs::write(directory.join("main.c"), source).unwrap();
        let mut cc = Command::new("cc");
        let cc = cc.args(["main.c", "-o", "main"]).args(options);
        assert!(cc.current_dir(directory).status().unwrap().success());
        std::fs::read(directory.join("main")).unwrap()
    }

    const MAIN: &str = "int main(void) { return 0; }";

    #[test]
    fn requirements_agree_with_readelf() {
        let own = std::env::current_exe().unwrap();
        let executable = Executable::open(&own).unwrap();
        assert_eq!(executable.arch, std::env::consts::ARCH);
        let printed = Command::new("readelf").arg("-V").arg(&own).output();
        let printed = String::from_utf8(printed.unwrap().stdout).unwrap();
        let needed = printed.lines().filter(|line| !line.contains("WEAK"));
        let versions = needed.filter_map(|line| {
            let (_, version) = line.split_once("Name: GLIBC_")?;
            version.split_whitespace().next()?.parse::<Glibc>().ok()
        });
        assert_eq!(executable.glibc, versions.max());
        assert_eq!(executable.glibc.is_none(), executable.is_static);
    }

    #[test]
    fn options_of_the_linker_are_recognized() {
        let directory = tempfile::tempdir().unwrap();
        let read = |source, options| read(Cursor::new(linked(directory.path(), source, options)));
        for (options, uses_origin) in [
            (&["-no-pie"][..], false),
            (&["-s", "-Wl,-rpath,/opt/lib"], false),
            (&["-Wl,-rpath,/opt/lib:$ORIGIN/lib"], true),
            (&["-Wl,--disable-new-dtags,-rpath,${ORIGIN}"], true),
        ] {
            let executable = read(MAIN, options).unwrap();
            assert_eq!(executable.uses_origin, uses_origin, "{options:?}");
            assert!(!executable.is_static);
        }
        let alone = read("void _start(void) {}", &["-static", "-nostdlib"]).unwrap();
        assert!(alone.is_static && alone.glibc.is_none());
        assert!(matches!(read(MAIN, &["-c"]), Err(NotExecutable::Library)));
    }

    #[test]
    fn header_of_another_machine_is_read_in_its_byte_order() {
        let mut header = [0; 52];
        header[..6].copy_from_slice(b"\x7fELF\x01\x02");
        (header[17], header[19], header[27]) = (2, 20, 1);
        assert_eq!(read(Cursor::new(header)).unwrap().arch, "powerpc");
    }

    #[test]
    fn other_and_damaged_files_are_errors() {
        for text in ["", "#!/bin/sh\n", "\x7fELF"] {
            assert!(matches!(read(Cursor::new(text)), Err(NotExecutable::NotElf)));
        }
        let directory = tempfile::tempdir().unwrap();
        let mut bytes = linked(directory.path(), MAIN, &[]);
        for length in [6, 40, 100, 2_000] {
            let cut = read(Cursor::new(&bytes[..length]));
            assert!(matches!(cut, Err(NotExecutable::Damaged)), "{length}");
        }
        // No changed byte may cause a panic.
        for at in 0..bytes.len() {
            bytes[at] ^= 0xff;
            drop(read(Cursor::new(&bytes)));
            bytes[at] ^= 0xff;
        }
    }
}
