//! Placement: selects the cluster member on which a process is started.

use std::net::SocketAddr;
use std::time::Duration;

use rand10::seq::SliceRandom as _;

use crate::cluster;
use crate::cluster::members::Member;
use crate::cluster::spawn_on::{SpawnOnError, Spawnable};
use crate::cluster::system::Load;
use crate::node::Node;
use crate::pid::Pid;

/// Number of members whose load is queried at a time, and compared. The least loaded of a few random members is nearly
/// as good a choice as the least loaded of all.
const ASKED_MAX: usize = 8;
/// Maximum time to wait for the load of a member.
const ASKED: Duration = Duration::from_secs(2);

/// Selects the cluster member on which a process is started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placement {
    choice: Choice,
    role: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Choice {
    Node(SocketAddr),
    RoundRobin,
    FewestProcesses,
}

impl Placement {
    /// Selects the node at `address`, even if it is not a member.
    #[must_use]
    pub fn node(address: SocketAddr) -> Placement {
        Placement { choice: Choice::Node(address), role: None }
    }

    /// Selects the members that offer the process kind in turn, ordered by address. All round-robin
    /// placements of a node share one position.
    #[must_use]
    pub fn round_robin() -> Placement {
        Placement { choice: Choice::RoundRobin, role: None }
    }

    /// Selects the member with the fewest processes among those that offer the process kind. If more
    /// than eight members offer it, at least eight random ones are compared.
    #[must_use]
    pub fn fewest_processes() -> Placement {
        Placement { choice: Choice::FewestProcesses, role: None }
    }

    /// Returns true if the placement never selects more than one node.
    pub(crate) fn is_fixed(&self) -> bool {
        matches!(self.choice, Choice::Node(_))
    }

    /// Returns the address if the placement selects it regardless of the members.
    pub(crate) fn node_address(&self) -> Option<SocketAddr> {
        match self.choice {
            Choice::Node(address) if self.role.is_none() => Some(address),
            Choice::Node(_) | Choice::RoundRobin | Choice::FewestProcesses => None,
        }
    }

    /// Considers only members with this [role](crate::MemberInfo::role). The node of
    /// [`Placement::node`] must then be such a member.
    #[must_use]
    pub fn role(mut self, role: &str) -> Placement {
        self.role = Some(role.to_owned());
        self
    }
}

/// # Placement
/// Start processes on a node that the cluster selects.
impl Node {
    /// Returns the node on which a process of this `kind` would be started, or `None` if no member
    /// is suitable.
    pub async fn place(&self, placement: &Placement, kind: &str) -> Option<SocketAddr> {
        let mut members = self.members();
        if let Some(role) = &placement.role {
            members.retain(|member| member.info.get_role() == role);
        }
        match placement.choice {
            Choice::Node(address) => {
                let own = self.own_address(address);
                let has_role = members.iter().any(|member| member.address == own);
                (has_role || placement.role.is_none()).then_some(address)
            }
            Choice::RoundRobin => self.next_supporting(&members, kind).await,
            Choice::FewestProcesses => self.least_loaded(members, kind).await,
        }
    }

    async fn next_supporting(&self, members: &[Member], kind: &str) -> Option<SocketAddr> {
        for _ in members {
            let address = self.next_in_turn(members)?;
            let kind = kind.to_owned();
            let asked = self.ask_system(address, Load { kind });
            if let Some(Ok(Some(_))) = self.within(ASKED, asked).await {
                return Some(address);
            }
        }
        None
    }

    fn next_in_turn(&self, members: &[Member]) -> Option<SocketAddr> {
        let mut state = self.cluster_state().lock();
        let addresses = || members.iter().map(|member| member.address);
        let later = addresses().find(|address| state.placed.is_none_or(|last| *address > last));
        let next = later.or_else(|| addresses().next())?;
        state.placed = Some(next);
        Some(next)
    }

    async fn least_loaded(&self, mut members: Vec<Member>, kind: &str) -> Option<SocketAddr> {
        if members.len() > ASKED_MAX {
            members.shuffle(&mut cluster::rng());
        }
        let mut loads = Vec::new();
        for members in members.chunks(ASKED_MAX) {
            loads.extend(self.loads_of(members, kind).await);
            if loads.len() >= ASKED_MAX {
                break;
            }
        }
        loads.into_iter().min().map(|(_, address)| address)
    }

    /// Returns the number of processes of each member that offers the kind and answers in time.
    async fn loads_of(&self, members: &[Member], kind: &str) -> Vec<(u64, SocketAddr)> {
        let ask = |member: &Member| {
            let kind = kind.to_owned();
            let asked = self.ask_system(member.address, Load { kind });
            (member.address, asked)
        };
        // Query all members in parallel.
        let asked: Vec<_> = members.iter().map(ask).collect();
        let until = tokio::time::Instant::now() + ASKED;
        let mut loads = Vec::new();
        for (address, asked) in asked {
            let left = until.saturating_duration_since(tokio::time::Instant::now());
            if let Some(Ok(Some(load))) = self.within(left, asked).await {
                loads.push((load, address));
            }
        }
        loads
    }

    /// Starts an `A` created from `args` as the process `id` of a selected member.
    ///
    /// # Errors
    /// [`SpawnOnError`], for example [`NoMember`](SpawnOnError::NoMember) if no member is suitable.
    pub async fn spawn_placed<A: Spawnable>(
        &self,
        placement: &Placement,
        id: &str,
        args: A::Args,
    ) -> Result<Pid<A::Protocol>, SpawnOnError> {
        let place = self.place(placement, A::KIND).await;
        let address = place.ok_or(SpawnOnError::NoMember)?;
        self.spawn_on::<A>(address, id, args).await
    }
}
