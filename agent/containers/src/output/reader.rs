//! The mark of a reader that must get all output of a task, such as `tepui run`.
//!
//! The mark is an extended attribute of the log file. The agent removes no output behind it, and the task waits if it
//! gets too far ahead, as with a pipe. The mark expires, because its reader can vanish.

use std::fs::File;
use std::time::{Duration, SystemTime};

use rustix::fs::{XattrFlags, fgetxattr, fsetxattr};

/// Extended attribute with the offset of the reader in the whole log, and the second since 1970 at which it expires.
const READER: &str = "user.tepui.reader";
/// Time for which a mark is valid. Readers renew it several times meanwhile.
const VALID: Duration = Duration::from_secs(30);

fn now_s() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

/// Returns the offset and the expiry of the mark.
fn mark(log: &File) -> Option<(u64, u64)> {
    let mut text = [0; 41]; // two numbers and a space
    let length = fgetxattr(log, READER, &mut text[..]).ok()?;
    let (offset, expiry_s) = std::str::from_utf8(&text[..length]).ok()?.split_once(' ')?;
    Some((offset.parse().ok()?, expiry_s.parse().ok()?))
}

/// Returns the offset of the reader in the whole log. `None`: the log has no such reader.
pub fn reader_of(log: &File) -> Option<u64> {
    mark(log).filter(|(_, expiry_s)| now_s() < *expiry_s).map(|(offset, _)| offset)
}

/// Records that the reader still needs the output from this offset on. Without extended attributes, this has no effect,
/// and the reader may find a gap.
pub fn set_reader(log: &File, offset: u64) {
    let expiry_s = now_s() + VALID.as_secs();
    if mark(log) != Some((offset, expiry_s)) {
        let text = format!("{offset} {expiry_s}");
        let _ = fsetxattr(log, READER, text.as_bytes(), XattrFlags::empty());
    }
}
