//! System calls that are blocked in containers, because they could be used to break out.

use std::{collections::BTreeMap, env::consts::ARCH};

use nix::libc;
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter, TargetArch, apply_filter};

/// System calls that change the kernel, the clock, swap space or keys of the machine, or that
/// inspect other processes.
const REFUSED: [i64; 27] = [
    libc::SYS_acct,
    libc::SYS_add_key,
    libc::SYS_bpf,
    libc::SYS_clock_adjtime,
    libc::SYS_clock_settime,
    libc::SYS_delete_module,
    libc::SYS_finit_module,
    libc::SYS_init_module,
    libc::SYS_kexec_load,
    libc::SYS_keyctl,
    libc::SYS_lookup_dcookie,
    libc::SYS_mount,
    libc::SYS_move_mount,
    libc::SYS_name_to_handle_at,
    libc::SYS_open_by_handle_at,
    libc::SYS_open_tree,
    libc::SYS_perf_event_open,
    libc::SYS_pivot_root,
    libc::SYS_quotactl,
    libc::SYS_reboot,
    libc::SYS_request_key,
    libc::SYS_setns,
    libc::SYS_settimeofday,
    libc::SYS_swapoff,
    libc::SYS_swapon,
    libc::SYS_umount2,
    libc::SYS_userfaultfd,
];

/// Blocks these calls for this process and its children: they fail with `EPERM`. Programs for
/// another architecture are killed.
pub(crate) fn refuse() -> Result<(), String> {
    let error = |error: &dyn std::fmt::Display| format!("could not refuse system calls: {error}");
    let rules: BTreeMap<_, _> = REFUSED.into_iter().map(|call| (call, Vec::new())).collect();
    let architecture = TargetArch::try_from(ARCH).map_err(|unknown| error(&unknown))?;
    let not_permitted = SeccompAction::Errno(libc::EPERM as u32);
    let filter = SeccompFilter::new(rules, SeccompAction::Allow, not_permitted, architecture);
    let program: BpfProgram = filter.and_then(BpfProgram::try_from).map_err(|bad| error(&bad))?;
    apply_filter(&program).map_err(|refused| error(&refused))
}
