//! Text files of the system.

use std::{fs, io, path::Path};

/// Reads a text file. Bytes that are not valid UTF-8 are replaced: names of processes, mounts and users can contain
/// any.
///
/// # Errors
/// The file cannot be read.
pub fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    let text = fs::read(path)?;
    Ok(String::from_utf8_lossy(&text).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_bytes_do_not_hide_the_rest() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), b"jos\xe9:x:7\napp:x:8\n").unwrap();
        let text = read_text(file.path()).unwrap();
        assert_eq!(text.lines().last(), Some("app:x:8"));
    }
}
