//! The operations `tepui actors deploy`, `replace-key` and `remove`. [`actors::deployment`] defines the apps of a
//! program.

mod apps;
mod deploying;
mod excluded;
mod left;
mod place;
mod plan;
mod program;
mod progress;
mod record;
mod removing;
mod replacing_key;
mod rollout;
mod room;
mod scaling;
mod site;

pub use apps::{Apps, settings_of};
pub use deploying::{Ready, Stage, deploy};
pub use excluded::excluded_build;
pub use plan::DeployOptions;
pub use program::{Contents, Program};
pub use removing::{Data, remove};
pub use site::Site;
