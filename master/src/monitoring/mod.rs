//! Monitoring: the metrics of the master, and the facts from which problems of the cluster are derived.

pub(crate) mod framework_metrics;
pub(crate) mod metrics;
pub(crate) mod operation_metrics;
pub(crate) mod pages;
pub(crate) mod problems;
pub(crate) mod self_check;
