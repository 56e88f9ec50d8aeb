//! The operations of `tepui compose`. [`services::compose`] reads the files of a project.

mod builder;
mod built;
mod copies;
mod deletion;
mod down;
mod edited;
mod facts;
#[cfg(test)]
mod fixtures;
mod images;
mod logins;
mod mount_points;
mod plan;
mod run;
mod secrets;
mod state;
mod stop;
mod up;
mod uploads;
mod users;
mod volumes;
mod waiting;

pub use builder::Builder;
pub use built::{Building, processors};
pub use down::{DownOptions, down};
pub use edited::edited_mounts;
pub use facts::{unsupported, warn};
pub use images::{image_of, warn_about_instances};
pub use logins::pull;
pub use plan::UpOptions;
pub use run::{RunOptions, RunPlan, run};
pub use state::{check_owner, count_schedulers, name_of, role, views};
pub use stop::{is_running, remove, restart, scale, start, stop};
pub use up::{Started, up, worded};
pub use users::UserChoice;
pub use volumes::{await_deletion, directories_in};
pub use waiting::{Deploying, WaitOptions, wait};
