//! Device rules in version 2 of control groups: a BPF program that is attached to the group.

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::path::Path;

use devices::{Instruction, Rule, program};
use nix::libc;

use super::text;

/// Commands of bpf(2), from `linux/bpf.h`.
const PROG_LOAD: u32 = 5;
const PROG_ATTACH: u32 = 8;
/// Type of programs that decide on the use of devices.
const PROG_TYPE_CGROUP_DEVICE: u32 = 15;
/// Event for which such a program runs.
const CGROUP_DEVICE: u32 = 6;
/// Replaces the program of the group, and lets groups below it have their own.
const ALLOW_OVERRIDE: u32 = 1;

/// Arguments of `PROG_LOAD`.
#[repr(C)]
struct Load {
    kind: u32,
    length: u32,
    instructions: u64,
    license: u64,
    log_level: u32,
    log_size: u32,
    log: u64,
    kernel_version: u32,
    flags: u32,
}

/// Arguments of `PROG_ATTACH`.
#[repr(C)]
struct Attach {
    group: u32,
    program: u32,
    event: u32,
    flags: u32,
}

/// Sets the device rules of a group. They replace earlier ones without a gap.
pub(super) fn attach(directory: &Path, rules: &[Rule]) -> Result<(), String> {
    let attach = || {
        let (group, program) = (File::open(directory)?, load(&program(rules))?);
        let arguments = Attach {
            group: group.as_raw_fd() as u32,
            program: program.as_raw_fd() as u32,
            event: CGROUP_DEVICE,
            flags: ALLOW_OVERRIDE,
        };
        call(PROG_ATTACH, &arguments)
    };
    // The group keeps the program when its descriptor is closed.
    let attached: io::Result<i32> = attach();
    attached.map(drop).map_err(|error| text("set the device rules of", directory, &error))
}

/// Loads a program into the kernel, which verifies it.
#[expect(unsafe_code, reason = "the system call returns a plain number")]
fn load(program: &[Instruction]) -> io::Result<OwnedFd> {
    let license = c"Apache-2.0";
    let descriptor = call(
        PROG_LOAD,
        &Load {
            kind: PROG_TYPE_CGROUP_DEVICE,
            length: program.len() as u32,
            instructions: program.as_ptr() as u64,
            license: license.as_ptr() as u64,
            log_level: 0,
            log_size: 0,
            log: 0,
            kernel_version: 0,
            flags: 0,
        },
    )?;
    // SAFETY: the kernel has just created this descriptor for the caller.
    Ok(unsafe { OwnedFd::from_raw_fd(descriptor) })
}

/// Calls bpf(2), for which neither std nor nix has a wrapper.
#[expect(unsafe_code, reason = "there is no safe wrapper")]
fn call<T>(command: u32, arguments: &T) -> io::Result<i32> {
    // SAFETY: the kernel reads `size_of::<T>()` bytes of the arguments, and the buffers in them, which
    // live until the call returns. It writes to none of them.
    let result =
        unsafe { libc::syscall(libc::SYS_bpf, command, arguments as *const T, size_of::<T>()) };
    match result {
        -1 => Err(io::Error::last_os_error()),
        result => Ok(result as i32),
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::{Cgroup, Controller, Hierarchies};

    #[test]
    fn device_rules_apply_in_both_cgroup_versions() {
        let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap();
        for kind in ["cgroup", "cgroup2"] {
            let of_kind = format!(" - {kind} ");
            let mounts = mounts.lines().filter(|line| line.contains(&of_kind));
            let mounts = mounts.collect::<Vec<_>>().join("\n");
            let hierarchies = Hierarchies::of(&mounts, |_| String::new());
            let name = format!("tepui-test-devices-{}", std::process::id());
            let mut group = Cgroup::new(&hierarchies, &[Controller::Devices], name.as_ref());
            group.limits.devices = Some(rules(&["c 1:5 rw"]));
            if group.seats.is_empty() {
                println!("device rules of {kind} NOT TRIED: the machine has no such hierarchy");
                continue;
            }
            if let Err(why) = group.make() {
                println!("device rules of {kind} NOT TRIED: {why}");
                let _ = group.remove();
                continue;
            }
            assert_eq!(opens(&group), (true, false), "{kind}");
            let (full, both) = (rules(&["c 1:7 r"]), rules(&["c 1:5 rwm", "c 1:7 rwm"]));
            group.allow_devices(&full, &both).unwrap();
            assert_eq!(opens(&group), (false, true), "{kind}");
            group.remove().unwrap();
        }
    }

    fn rules(texts: &[&str]) -> Vec<Rule> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    /// Returns whether a process in the group can read `/dev/zero`, and `/dev/full`.
    fn opens(group: &Cgroup) -> (bool, bool) {
        let enter = group.directories().into_iter();
        let enter = enter.map(|path| format!("echo $$ > {}/cgroup.procs; ", path.display()));
        let enter: String = enter.collect();
        let opens = |file: &str| {
            let line = format!("{enter} exec 3< {file}");
            let output = Command::new("sh").args(["-c", &line]).output().unwrap();
            let error = String::from_utf8_lossy(&output.stderr).into_owned();
            assert!(error.is_empty() || error.contains("not permitted"), "{error}");
            output.status.success()
        };
        (opens("/dev/zero"), opens("/dev/full"))
    }

    #[test]
    fn missing_group_is_reported_by_path() {
        let error = attach(Path::new("/nowhere"), &[]).unwrap_err();
        assert!(error.starts_with("could not set the device rules of /nowhere"), "{error}");
    }
}
