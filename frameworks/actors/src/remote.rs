//! Describes an actor that is to be spawned: its arguments and its needs.

use std::marker::PhantomData;

use libproc::Spawnable;
use serde_bytes::ByteBuf;
use types::{Constraint, Resources, Scalar, parse_bytes};

use crate::error::SpawnError;
use crate::overseer::Spawn;

/// Maximum size of an actor's encoded arguments, in bytes.
const ARGS_MAX: usize = 8 << 20;

/// An actor that has not been spawned yet. Returned by the function `remote`, which `#[spawn]` adds to its type.
///
/// Its methods replace the amounts of the attribute. An invalid value fails the spawn.
#[must_use = "no actor starts until you pass this to `spawn_actor` or `spawn_team`"]
pub struct Remote<A> {
    /// The encoded arguments, or the first error.
    args: Result<ByteBuf, SpawnError>,
    needs: Needs,
    of: PhantomData<fn() -> A>,
}

#[derive(Clone, PartialEq)]
struct Needs {
    cpus: f64,
    mem_mib: u64,
    disk_mib: u64,
    gpus: u64,
    constraints: Vec<Constraint>,
}

impl Default for Needs {
    fn default() -> Needs {
        Needs { cpus: 0.1, mem_mib: 32, disk_mib: 0, gpus: 0, constraints: Vec::new() }
    }
}

impl<A: Spawnable> Remote<A> {
    /// Describes an actor whose type implements [`Spawnable`] without `#[spawn]`.
    pub fn new(args: A::Args) -> Remote<A> {
        let args = within_limit(values::encode(&args, values::Purpose::Stored));
        Remote { args, needs: Needs::default(), of: PhantomData }
    }

    /// Sets the number of CPUs, in steps of 0.001 (default: 0.1).
    pub fn cpus(self, cpus: impl Into<f64>) -> Remote<A> {
        self.set("cpus", Scalar::from_f64(cpus.into()), |needs, cpus| needs.cpus = cpus.as_f64())
    }

    /// Sets the memory, such as `"2GB"` (default: 32 MB).
    pub fn mem(self, size: impl AsRef<str>) -> Remote<A> {
        self.set("mem", parse_bytes(size.as_ref()), |needs, bytes| needs.mem_mib = mib(bytes))
    }

    /// Sets the disk space, such as `"10GB"` (default: none).
    pub fn disk(self, size: impl AsRef<str>) -> Remote<A> {
        self.set("disk", parse_bytes(size.as_ref()), |needs, bytes| needs.disk_mib = mib(bytes))
    }

    /// Sets the number of GPUs (default: none). Some agents also require [`use_gpus`](crate::Program::use_gpus).
    pub fn gpus(mut self, gpus: u64) -> Remote<A> {
        self.needs.gpus = gpus;
        self
    }

    /// Adds a constraint for the agent, such as `"hostname:UNIQUE"`.
    pub fn constraint(self, constraint: impl AsRef<str>) -> Remote<A> {
        let parsed = constraint.as_ref().parse::<Constraint>();
        self.set("constraint", parsed, |needs, constraint| needs.constraints.push(constraint))
    }

    fn set<T>(
        mut self,
        name: &str,
        value: Result<T, impl std::fmt::Display>,
        set: impl FnOnce(&mut Needs, T),
    ) -> Remote<A> {
        match value {
            Ok(value) => set(&mut self.needs, value),
            Err(why) => {
                let error = SpawnError::InvalidNeeds(format!("`{name}` of {}: {why}", A::KIND));
                self.args = self.args.and(Err(error));
            }
        }
        self
    }

    /// Returns the request for actors with equal needs.
    pub(crate) fn request(actors: Vec<Remote<A>>, is_team: bool) -> Result<Spawn, SpawnError> {
        let needs = actors.first().map(|first| first.needs.clone()).unwrap_or_default();
        let unequal = actors.iter().position(|actor| actor.needs != needs);
        let args = actors.into_iter().map(|actor| actor.args).collect::<Result<_, _>>()?;
        if let Some(rank) = unequal {
            return Err(SpawnError::InvalidNeeds(format!(
                "the members 0 and {rank} of a team differ: give them the same, or spawn two teams"
            )));
        }
        let Needs { cpus, mem_mib, disk_mib, gpus, constraints } = needs;
        let need = Resources::new().cpus(cpus).mem_mib(mem_mib).disk_mib(disk_mib).gpus(gpus);
        Ok(Spawn { kind: A::KIND.to_owned(), need, constraints, args, is_team, parent: None })
    }
}

impl<A> Clone for Remote<A> {
    fn clone(&self) -> Remote<A> {
        Remote { args: self.args.clone(), needs: self.needs.clone(), of: PhantomData }
    }
}

fn mib(bytes: u64) -> u64 {
    bytes.div_ceil(1 << 20)
}

/// Encodes the arguments of [`Cluster::spawn`](crate::Cluster::spawn), which hosts of earlier releases can read.
pub(crate) fn encode<T: serde::Serialize>(args: T) -> Result<ByteBuf, SpawnError> {
    within_limit(rmp_serde::to_vec_named(&args))
}

fn within_limit(bytes: Result<Vec<u8>, impl ToString>) -> Result<ByteBuf, SpawnError> {
    let bytes = bytes.map_err(|error| SpawnError::BadArgs(error.to_string()))?;
    if bytes.len() > ARGS_MAX {
        let why = format!("they have {} bytes, and the limit is {ARGS_MAX}", bytes.len());
        return Err(SpawnError::BadArgs(why));
    }
    Ok(ByteBuf::from(bytes))
}
