//! Frameworks that send no requests get the offers that they got before the line existed.

use std::collections::BTreeSet;
use std::time::Duration;

use allocator::{Allocation, Allocator, Command, FrameworkEntry, Options, Weight};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use types::{Filters, Quota};

use crate::helpers::*;

/// Result of this test with the allocator of the release d9303896.
const RECORDED: (usize, u64) = (11_468, 11_309_675_385_395_675_497);
const ROLES: [&str; 5] = ["*", "a", "a/x", "a/y", "b"];

/// Returns all offers of a cluster after random commands.
fn rounds(seed: u64) -> Vec<Allocation> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut allocator = Allocator::new(Options { seed, ..Options::default() });
    let (mut all, mut open) = (Vec::new(), Vec::<Allocation>::new());
    for now_ms in (0..200).map(|step| step * 700) {
        let mut number = |below: usize| random.random_range(0..below as u32) as usize;
        let (id, name, of_role) =
            (framework(&format!("f{}", number(6))), format!("n{}", number(12)), ROLES[number(5)]);
        let filters = Filters::refuse(Duration::from_secs(number(4) as u64));
        let offer = (!open.is_empty()).then(|| open.swap_remove(number(open.len())));
        match (number(14), offer) {
            (0..3, Some(offer)) => allocator.apply(Command::DeclineOffer(offer, filters), now_ms),
            (3..6, Some(offer)) => {
                let task =
                    offer.resources.find(&resources("cpus:1"), &offer.role).unwrap_or_default();
                let rest = Allocation { resources: &offer.resources - &task, ..offer.clone() };
                allocator.apply(Command::UseOffer { rest, launched: 1, filters }, now_ms);
                open.push(Allocation { resources: task, ..offer });
            }
            (_, Some(offer)) => allocator.apply(Command::Recover(offer), now_ms),
            (_, None) => {}
        }
        match number(24) {
            0..4 => add_agent(
                &mut allocator,
                &name,
                &format!("cpus:{};cpus(b):{};mem:999", 1 + number(8), number(2)),
            ),
            4..7 => allocator.add_framework(FrameworkEntry::new(id, [role(of_role)])),
            7 => allocator.remove_framework(&id),
            8 => allocator.suppress(&id, &BTreeSet::new()),
            9 => allocator.revive(&id, &BTreeSet::new()),
            10 => allocator.deactivate_agent(&agent(&name)),
            11 => allocator.update_weights([(
                role(of_role),
                Weight::from_f64(1.0 + number(3) as f64).unwrap(),
            )]),
            12 if seed.is_multiple_of(2) => {
                let guarantees = format!("cpus:{}", number(9)).parse().unwrap();
                let limits = format!("cpus:{}", 9 + number(9)).parse().unwrap();
                allocator.set_quotas([(role(["a", "b"][number(2)]), Quota { guarantees, limits })]);
            }
            _ => {}
        }
        let round = allocator.allocate(now_ms);
        open.extend(round.iter().cloned());
        all.extend(round);
    }
    all
}

#[test]
fn offers_are_those_of_the_last_release() {
    let offers: Vec<Allocation> = (0..60).flat_map(rounds).collect();
    let text =
        offers.iter().flat_map(|offer| lines(std::slice::from_ref(offer))).collect::<String>();
    let digest =
        text.bytes().fold(0_u64, |sum, byte| (sum ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3));
    assert_eq!((offers.len(), digest), RECORDED);
}
