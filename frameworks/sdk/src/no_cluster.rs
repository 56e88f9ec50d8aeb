//! Detects that a program was started without a cluster.

use crate::address::MasterAddress;
use crate::arguments::Arguments;
use crate::run::{DEFAULT_MASTER, MASTER_VARIABLES};

/// Returns true if neither arguments nor environment name a master, and none listens at the default address. False if
/// the arguments ask for help.
pub async fn finds_no_cluster() -> bool {
    let Arguments { master, request, .. } = Arguments::of_program();
    let is_set = |name: &&str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    if master.is_some() || request.is_some() || MASTER_VARIABLES.iter().any(is_set) {
        return false;
    }
    let default = MasterAddress::parse(DEFAULT_MASTER).expect("the default address is valid");
    !default.may_listen().await
}
