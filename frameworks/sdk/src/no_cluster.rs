//! Detects that a program was started without a cluster.

use crate::address::MasterAddress;
use crate::arguments::Arguments;
use crate::run::{DEFAULT_MASTER, MASTER_VARIABLES};

/// Returns true if the arguments or the environment name a master.
pub fn names_master() -> bool {
    let is_set = |name: &&str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    Arguments::of_program().master.is_some() || MASTER_VARIABLES.iter().any(is_set)
}

/// Returns true if no master is named, and none listens at the default address. False if the arguments ask for help.
pub async fn finds_no_cluster() -> bool {
    if names_master() || Arguments::of_program().request.is_some() {
        return false;
    }
    let default = MasterAddress::parse(DEFAULT_MASTER).expect("the default address is valid");
    !default.may_listen().await
}
