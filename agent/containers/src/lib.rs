//! Linux containers: control groups, namespaces, mounts and privileges.
//!
//! An agent describes a container as a [`Container`], which is plain data. To start a program, open
//! its [`ProcessPlacement`] as a [`Room`].

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

mod cgroup;
mod container;
mod first_program;
mod forwarding;
mod health_check;
mod hidden;
mod image;
mod init;
mod joining;
mod mapped_ids;
mod mounts;
mod network;
mod output;
mod privileges;
mod room;
mod rootless;
mod seccomp;
mod secrets;
mod signals;
mod support;
mod team_id;
mod text;
mod umask;
mod user;
mod user_namespace;

pub use cgroup::{
    Alarms, Cgroup, Controller, ControllerDir, Cpu, Cpuset, DeviceIo, Hierarchies, Limits,
    MEMORY_BYTES_MIN, Memory, MemoryDetails, MemoryPressure, StallTimes, Usage, Version,
};
pub use container::{
    Container, HostsFile, ImageChanges, Inside, NamedMount, Namespaces, ProcessPlacement,
    SecretFile, Tmpfs, Volume,
};
pub use health_check::{
    CHECK_OF_IMAGE, HealthCheckTimes, IMAGE_CHECK_VARIABLE, ImageHealthCheck,
    OPTIONAL_CHECK_OF_IMAGE,
};
pub use hidden::{HiddenFiles, is_mount_point};
pub use image::{Image, Layers, Root, Rules};
pub use mapped_ids::{MappedIds, MappedNamespace};
pub use mounts::{SANDBOX, is_filled, make_directory_below, mark_unfilled, name_team_id};
pub use networks::SocketServer;
pub use output::{LOG_START, OUTPUT_TIMES, OutputCopies, OutputLog, OutputPiece, OutputPipes};
pub use output::{has_lost_output, reader_of, set_reader};
pub use privileges::{Capabilities, Privileges};
pub use room::Room;
pub use signals::{signal_group, signal_number, was_sent_to_all};
pub use support::try_namespaces;
pub use team_id::{TeamId, account_named, account_with_id, user_name};
pub use text::read_text;
pub use umask::{TaskUmask, keep_umask_for_tasks};
pub use user::Ids;
pub use user_namespace::{IdRange, UserNamespace, remove_files_of_containers};

/// Former name of [`ProcessPlacement`].
pub use ProcessPlacement as Place;
