//! Cached labels and resources, which are the same for many tasks.

use std::ptr;

use types::{Labels, Resources};

fn labels(number: usize) -> Labels {
    Labels::new().with("service", format!("search-{number}")).with("stage", "live")
}

fn resources(number: usize) -> Resources {
    let port = 31_000 + number as u64;
    Resources::new().cpus(0.1 * number as f64).ports(port..=port)
}

#[test]
fn cached_values_round_trip() {
    // More values than the cache can hold, each several times and in changing order.
    let order = (0..2_000).map(|step| step * step % 41);
    let written: Vec<_> = order.map(|n| (labels(n), resources(n))).collect();
    let bytes = rmp_serde::to_vec_named(&written).unwrap();
    let read: Vec<(Labels, Resources)> = libproc::decode(&bytes).unwrap();
    assert_eq!(read, written);
}

#[test]
fn equal_labels_of_a_message_share_memory() {
    let bytes = rmp_serde::to_vec_named(&vec![labels(7); 2]).unwrap();
    let read: Vec<Labels> = libproc::decode(&bytes).unwrap();
    assert!(ptr::eq(read[0].iter().next().unwrap(), read[1].iter().next().unwrap()));
}
