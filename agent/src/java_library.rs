//! Finds the installed `libmesos.so`, which frameworks and executors in Java load.

use std::path::{Path, PathBuf};

/// File name of the library.
const NAME: &str = "libmesos.so";

/// Variable in which the Java classes of Apache Mesos look for the path of the library.
pub const JAVA_LIBRARY: &str = "MESOS_NATIVE_JAVA_LIBRARY";

/// Returns the library beside this program or in the adjacent directory `lib`. `None`: it is not
/// installed.
pub fn java_library() -> Option<PathBuf> {
    beside(&std::env::current_exe().ok()?)
}

fn beside(program: &Path) -> Option<PathBuf> {
    let directory = program.parent()?;
    let places = [directory.join(NAME), directory.parent()?.join("lib").join(NAME)];
    places.into_iter().find(|path| path.is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn java_library_is_found_beside_the_program_or_in_lib() {
        let root = tempfile::tempdir().unwrap();
        let (bin, lib) = (root.path().join("bin"), root.path().join("lib"));
        std::fs::create_dir_all(&bin).unwrap();
        std::fs::create_dir_all(&lib).unwrap();
        let program = bin.join("tepui");
        assert_eq!(beside(&program), None);
        std::fs::write(lib.join(NAME), "").unwrap();
        assert_eq!(beside(&program), Some(lib.join(NAME)));
        std::fs::write(bin.join(NAME), "").unwrap();
        assert_eq!(beside(&program), Some(bin.join(NAME)));
    }
}
