//! Options of the allocator.

use std::time::Duration;

use types::{ResourceName, ResourceQuantities, Scalar};

/// Options of the allocator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// Minimum offers: one of the quantities has to be reached. If empty, everything is offered.
    /// Default: 0.01 cpus or 32 MiB of memory.
    pub min_allocatable: Vec<ResourceQuantities>,
    /// Seed for the order in which agents are considered (default: 0).
    pub seed: u64,
    /// Resources that do not count in shares, such as scarce devices (default: none).
    pub excluded_from_shares: Vec<ResourceName>,
    /// Offer agents with GPUs only to frameworks with the capability `GPU_RESOURCES` (default:
    /// true).
    pub gpus_for_gpu_frameworks: bool,
    /// Minimum duration of offer filters (default: 1 s). Shorter ones could end before the next
    /// round.
    pub min_refuse: Duration,
    /// Time for which a request keeps a booking whose time is unknown, before others get a turn (default: 30 min). It
    /// doubles each time that the tasks have not started. Zero: only room with a known time is booked.
    pub gang_hold: Duration,
    /// Half-life of the past use that counts for the order of requests (default: 2 h). Zero: only the present use
    /// counts.
    pub share_memory: Duration,
}

impl Default for Options {
    fn default() -> Self {
        let cpus = ResourceQuantities::new().with(ResourceName::CPUS, Scalar::from_thousandths(10));
        let mem = ResourceQuantities::new().with(ResourceName::MEM, Scalar::from_units(32));
        Self {
            min_allocatable: vec![cpus, mem],
            seed: 0,
            excluded_from_shares: Vec::new(),
            gpus_for_gpu_frameworks: true,
            min_refuse: Duration::from_secs(1),
            gang_hold: Duration::from_secs(30 * 60),
            share_memory: Duration::from_secs(2 * 3_600),
        }
    }
}
