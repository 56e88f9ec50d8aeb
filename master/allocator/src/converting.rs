//! Conversion of allocated resources: frameworks reserve and release them, and create and destroy
//! volumes.

use types::Conversion;

use crate::{Allocation, Allocator};

impl Allocator {
    /// Converts resources that are allocated to a framework. `from` are the resources before the
    /// conversion. The total of the agent changes accordingly.
    ///
    /// Does nothing if the framework does not have these resources: the agent was removed or
    /// replaced in the meantime.
    pub fn convert(&mut self, from: &Allocation, conversion: &Conversion) {
        let found = self.find(&from.framework, &from.agent, &from.role);
        let Some((index, client)) = found else {
            return;
        };
        let agent = self.agents.get(index);
        let before = agent.allocated.get(&client);
        let rest = before.and_then(|before| before.checked_sub(&conversion.consumed));
        // The agent may have become smaller than its allocations.
        let others = agent.total.checked_sub(&conversion.consumed);
        let (Some(rest), Some(others)) = (rest, others) else {
            return;
        };
        let after = rest + &conversion.converted;
        let total = others + &conversion.converted;
        // Sums and shares count amounts, which a conversion does not change.
        let agent = self.agents.get_mut(index);
        agent.allocated.insert(client, after);
        agent.set_total(total);
        self.review_bookings_on(index);
    }
}
