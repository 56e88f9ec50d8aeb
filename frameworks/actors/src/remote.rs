//! Describes an actor that is to be spawned: its arguments and its needs.

use std::marker::PhantomData;

use libproc::__private::lent_bytes;
use libproc::Spawnable;
use types::{Constraint, Resources, Scalar, parse_bytes};

use crate::arguments::{Arguments, SharedParts};
use crate::error::SpawnError;
use crate::overseer::Spawn;

/// An actor that has not been spawned yet. Returned by the function `remote`, which `#[spawn]` adds to its type.
///
/// Its methods replace the amounts of the attribute. An invalid value fails the spawn.
#[must_use = "no actor starts until you pass this to `spawn_actor` or `spawn_team`"]
pub struct Remote<A> {
    /// The encoded arguments, or the first error.
    args: Result<Arguments, SpawnError>,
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
        let encoded = values::encode_parts(
            &args,
            values::decoder::<A::Args>,
            values::Purpose::Stored,
            lent_bytes,
        );
        let args = encoded
            .map_err(unencodable)
            .and_then(|encoded| Arguments::new(encoded.parts, encoded.size));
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
    pub(crate) fn request(
        actors: impl IntoIterator<Item = Remote<A>>,
        is_team: bool,
    ) -> Result<Spawn, SpawnError> {
        let mut actors = actors.into_iter().peekable();
        let needs = actors.peek().map(|first| first.needs.clone()).unwrap_or_default();
        let (args, shared) = SharedParts::split(&mut actors.enumerate().map(|(rank, actor)| match actor.args {
            Ok(_) if actor.needs != needs => Err(SpawnError::InvalidNeeds(format!(
                "the members 0 and {rank} of a team differ: give them the same, or spawn two teams"
            ))),
            args => args,
        }))?;
        let Needs { cpus, mem_mib, disk_mib, gpus, constraints } = needs;
        let need = Resources::new().cpus(cpus).mem_mib(mem_mib).disk_mib(disk_mib).gpus(gpus);
        Ok(Spawn {
            kind: A::KIND.to_owned(),
            need,
            constraints,
            args,
            shared,
            is_team,
            parent: None,
        })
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
pub(crate) fn encode<T: serde::Serialize + serde::de::DeserializeOwned>(
    args: T,
) -> Result<Arguments, SpawnError> {
    let mut bytes = Vec::new();
    if !libproc::__private::encode_checked(&args, &mut bytes) {
        // Only this encoder describes its errors.
        rmp_serde::to_vec_named(&args).map_err(unencodable)?;
        return Err(unencodable(
            "their type would lose a `Some`: use an enum in place of the nested option",
        ));
    }
    let size = bytes.len();
    Arguments::new(vec![bytes.into()], size)
}

fn unencodable(error: impl ToString) -> SpawnError {
    SpawnError::BadArgs(error.to_string())
}
