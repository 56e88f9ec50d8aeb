//! Inverse offers: requests to frameworks to leave agents before maintenance. Pure.

use small_code::{SortedMap, SortedSet};
use types::{AgentId, FrameworkId, InverseOffer, OfferId, Unavailability};

/// A framework on an agent.
pub(crate) type Party = (AgentId, FrameworkId);

/// An inverse offer, as far as a change requires a new one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Question {
    /// When the machine is unavailable.
    pub(crate) unavailability: Unavailability,
    /// Subscription of the framework. A new scheduler has not received earlier inverse offers.
    pub(crate) session: u64,
}

/// Answer of a framework.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct InverseOfferAnswer {
    pub(crate) accepted: bool,
    /// Time of the answer, in milliseconds since 1970.
    pub(crate) at_ms: u64,
}

/// Open inverse offers, and the answers so far.
#[derive(Debug, Clone, Default)]
pub(crate) struct Leaving {
    /// Inverse offers without an answer.
    open: SortedMap<Party, (Question, InverseOffer)>,
    /// The agents of these inverse offers, by framework and offer. An index, because thousands of
    /// answers can arrive when many machines have maintenance.
    agents: SortedMap<FrameworkId, SortedMap<OfferId, AgentId>>,
    answers: SortedMap<AgentId, SortedMap<FrameworkId, InverseOfferAnswer>>,
    /// When the next inverse offer may be sent, in milliseconds since the master started.
    quiet: SortedMap<Party, u64>,
}

impl Leaving {
    /// Returns the open inverse offers of a framework.
    pub(crate) fn of_framework(&self, id: &FrameworkId) -> impl Iterator<Item = &InverseOffer> {
        let offers = self.agents.get(id).into_iter().flatten();
        offers.filter_map(move |(_, agent)| {
            let (_, offer) = self.open.get(&(agent.clone(), id.clone()))?;
            Some(offer)
        })
    }

    /// Returns the last answers for an agent.
    pub(crate) fn answers(
        &self,
        id: &AgentId,
    ) -> impl Iterator<Item = (&FrameworkId, &InverseOfferAnswer)> {
        self.answers.get(id).into_iter().flatten()
    }

    /// Compares open inverse offers with the `wanted` ones. Returns those to rescind, and the
    /// frameworks that need a new one. Forgets answers for agents that are not `scheduled`.
    pub(crate) fn survey(
        &mut self,
        scheduled: &SortedSet<AgentId>,
        wanted: &SortedMap<Party, Question>,
        now_ms: u64,
    ) -> (Vec<InverseOffer>, Vec<Party>) {
        let stands = |party: &Party, question: &Question| wanted.get(party) == Some(question);
        let void = self.open.iter().filter(|(party, (question, _))| !stands(party, question));
        let void: Vec<Party> = void.map(|(party, _)| party.clone()).collect();
        let void = void.iter().filter_map(|party| self.close(party)).collect();
        self.answers.retain(|agent, _| scheduled.contains(agent));
        self.quiet.retain(|_, until_ms| *until_ms > now_ms);
        let asked =
            |party: &&Party| self.open.contains_key(*party) || self.quiet.contains_key(*party);
        let ask = wanted.keys().filter(|party| !asked(party));
        (void, ask.cloned().collect())
    }

    /// Records an inverse offer that was sent.
    pub(crate) fn asked(&mut self, question: Question, offer: InverseOffer) {
        let party = (offer.agent_id.clone(), offer.framework_id.clone());
        self.close(&party);
        let offers = self.agents.entry(party.1.clone()).or_default();
        offers.insert(offer.id.clone(), party.0.clone());
        self.open.insert(party, (question, offer));
    }

    /// Removes an inverse offer, if it is open.
    fn close(&mut self, party: &Party) -> Option<InverseOffer> {
        let (_, offer) = self.open.remove(party)?;
        if let Some(offers) = self.agents.get_mut(&party.1) {
            offers.remove(&offer.id);
            if offers.is_empty() {
                self.agents.remove(&party.1);
            }
        }
        Some(offer)
    }

    /// Records an answer. The framework gets no inverse offer for this agent before
    /// `quiet_until_ms`. Returns false if the inverse offer is unknown.
    pub(crate) fn answered(
        &mut self,
        framework: &FrameworkId,
        offer: &OfferId,
        answer: InverseOfferAnswer,
        quiet_until_ms: u64,
    ) -> bool {
        let offers = self.agents.get(framework);
        let Some(agent) = offers.and_then(|offers| offers.get(offer)) else {
            return false;
        };
        let party = (agent.clone(), framework.clone());
        self.close(&party);
        let answers = self.answers.entry(party.0.clone()).or_default();
        answers.insert(party.1.clone(), answer);
        self.quiet.insert(party, quiet_until_ms);
        true
    }

    /// Removes inverse offers that were not answered in time. The next survey sends new ones.
    pub(crate) fn expire(&mut self, offers: &[(FrameworkId, OfferId)]) -> Vec<InverseOffer> {
        let late = offers.iter().filter_map(|(framework, offer)| {
            let agent = self.agents.get(framework)?.get(offer)?.clone();
            self.close(&(agent, framework.clone()))
        });
        late.collect()
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    fn question(start_ns: i64, session: u64) -> Question {
        let unavailability = Unavailability { start_ns, duration: None };
        Question { unavailability, session }
    }

    fn ask(leaving: &mut Leaving, id: &str, (agent_id, framework_id): Party, question: Question) {
        let offer = InverseOffer {
            id: id.parse().unwrap(),
            framework_id,
            agent_id,
            hostname: String::new(),
            agent_address: String::new(),
            unavailability: question.unavailability,
        };
        leaving.asked(question, offer);
    }

    #[test]
    fn changed_maintenance_needs_new_inverse_offers() {
        let party: Party = ("a".parse().unwrap(), "f".parse().unwrap());
        let mut leaving = Leaving::default();
        let agents = SortedSet::from([party.0.clone()]);
        let wanted = |question| SortedMap::from([(party.clone(), question)]);
        let first = question(1, 1);
        assert_eq!(leaving.survey(&agents, &wanted(first), 0).1, std::slice::from_ref(&party));
        ask(&mut leaving, "o1", party.clone(), first);
        assert_eq!(leaving.survey(&agents, &wanted(first), 0), (vec![], vec![]));
        for other in [question(2, 1), question(2, 2)] {
            let (void, again) = leaving.survey(&agents, &wanted(other), 0);
            assert_eq!((void.len(), again), (1, vec![party.clone()]));
            ask(&mut leaving, "o2", party.clone(), other);
        }
        let (void, again) = leaving.survey(&agents, &SortedMap::new(), 0);
        assert_eq!((void.len(), again.len()), (1, 0));
    }

    #[test]
    fn answered_inverse_offer_delays_the_next_one() {
        let party: Party = ("a".parse().unwrap(), "f".parse().unwrap());
        let mut leaving = Leaving::default();
        let agents = SortedSet::from([party.0.clone()]);
        let wanted = SortedMap::from([(party.clone(), question(1, 1))]);
        ask(&mut leaving, "o", party.clone(), question(1, 1));
        let answer = InverseOfferAnswer { accepted: false, at_ms: 1_000 };
        let id = "o".parse().unwrap();
        let stranger = "g".parse().unwrap();
        assert!(!leaving.answered(&stranger, &id, answer, 6_000));
        assert!(leaving.answered(&party.1, &id, answer, 6_000));
        assert!(!leaving.answered(&party.1, &id, answer, 6_000));
        assert_eq!(leaving.survey(&agents, &wanted, 5_999).1, []);
        assert_eq!(leaving.survey(&agents, &wanted, 6_000).1, std::slice::from_ref(&party));
        assert_eq!(leaving.answers(&party.0).collect::<Vec<_>>(), [(&party.1, &answer)]);
        leaving.survey(&agents, &SortedMap::new(), 7_000);
        assert_eq!(leaving.answers(&party.0).count(), 1);
        leaving.survey(&SortedSet::new(), &SortedMap::new(), 7_000);
        assert_eq!(leaving.answers(&party.0).count(), 0);
    }
}
