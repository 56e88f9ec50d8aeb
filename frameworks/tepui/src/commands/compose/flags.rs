//! Options that several commands have.

use std::time::Duration;

use deploy::compose::{UserChoice, WaitOptions};

/// The option for the time that instances get to exit.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct TimeoutFlag {
    /// Time between SIGTERM and SIGKILL for the instances that end [default: their `stop_grace_period`]
    #[arg(long, short, value_name = "SECONDS", value_parser = seconds)]
    pub(super) timeout: Option<Duration>,
}

/// Options for waiting.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct WaitFlags {
    /// Wait for the services. This is the default, unless -d is set
    #[arg(long)]
    pub(super) wait: bool,
    /// Fail if the services are not ready after this time. They continue to start [default: no limit]
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    wait_timeout: Option<Duration>,
    /// Do not print the progress of downloads
    #[arg(long)]
    quiet_pull: bool,
}

impl WaitFlags {
    pub(super) fn options(&self) -> WaitOptions {
        let mut options = WaitOptions::default();
        (options.timeout, options.quiet_pull) = (self.wait_timeout, self.quiet_pull);
        options
    }
}

/// The options for the user.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct RunAsFlag {
    /// User of the machines whose rights the containers have [default: the last choice for this project, or else you]
    #[arg(long, value_name = "NAME")]
    run_as: Option<String>,
    /// Run as the users of the images. With false, as the user of the machines [default: the last choice, or else true,
    /// except for services that have written files as the user of the machines]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    image_user: Option<bool>,
}

impl RunAsFlag {
    pub(super) fn choice(&self) -> UserChoice {
        let mut choice = UserChoice::default();
        (choice.run_as, choice.image_user) = (self.run_as.clone(), self.image_user);
        choice
    }
}

/// Parses a number of seconds, or a duration with a unit.
fn seconds(text: &str) -> Result<Duration, String> {
    text.parse().map(Duration::from_secs).or_else(|_| crate::flags::duration(text))
}
