//! Detects the processor and the C library of the machine.

use types::{Glibc, Platform};

/// Returns the platform of this machine.
pub(crate) fn platform() -> Platform {
    Platform::new(std::env::consts::ARCH, glibc())
}

/// Returns the version of the library that this program has loaded, which is that of the machine.
#[cfg(all(target_env = "gnu", not(target_feature = "crt-static")))]
#[expect(unsafe_code, reason = "nix has no function for the version of glibc")]
fn glibc() -> Option<Glibc> {
    // SAFETY: the function returns a pointer to a constant text that ends with NUL.
    let version = unsafe { std::ffi::CStr::from_ptr(nix::libc::gnu_get_libc_version()) };
    version.to_str().ok()?.parse().ok()
}

/// Asks a program of the machine, because this one contains its own C library.
#[cfg(not(all(target_env = "gnu", not(target_feature = "crt-static"))))]
fn glibc() -> Option<Glibc> {
    let mut getconf = std::process::Command::new("getconf");
    let printed = getconf.arg("GNU_LIBC_VERSION").output().ok()?.stdout;
    let printed = String::from_utf8(printed).ok()?;
    printed.trim().strip_prefix("glibc ")?.parse().ok()
}
