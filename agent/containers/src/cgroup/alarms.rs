//! Memory pressure events of control groups in version 1. The kernel counts them for registered
//! event descriptors.

use std::{
    fs::File,
    io::{self, Read, Write},
    os::fd::AsRawFd,
    path::Path,
};

use rustix::event::{EventfdFlags, eventfd};

use super::{Cgroup, Controller, Version};

/// Pressure levels. Events of a level include those of higher levels.
const LEVELS: [&str; 3] = ["low", "medium", "critical"];

/// Number of memory pressure events, by level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryPressure {
    /// The kernel reclaimed caches.
    pub low: u64,
    /// The kernel swapped, or reclaimed files in use.
    pub medium: u64,
    /// The kernel is about to kill processes.
    pub critical: u64,
}

/// Counts memory pressure events. Uses three file descriptors.
#[derive(Debug)]
pub struct Alarms([Alarm; 3]);

#[derive(Debug)]
struct Alarm {
    events: File,
    count: u64,
}

impl Alarms {
    /// Registers for the events of a container. `None`: its memory is not managed by version 1.
    ///
    /// # Errors
    /// The container has exited, or there are no file descriptors left.
    pub fn set(cgroup: &Cgroup) -> io::Result<Option<Alarms>> {
        match cgroup.seats.get(&Controller::Memory) {
            Some(seat) if seat.version == Version::V1 => {
                let [low, medium, critical] =
                    LEVELS.map(|level| Alarm::set(&seat.directory, level));
                Ok(Some(Alarms([low?, medium?, critical?])))
            }
            Some(_) | None => Ok(None),
        }
    }

    /// Returns the number of events so far.
    pub fn read(&mut self) -> MemoryPressure {
        let [low, medium, critical] = self.0.each_mut().map(Alarm::read);
        MemoryPressure { low, medium, critical }
    }
}

impl Alarm {
    fn set(directory: &Path, level: &str) -> io::Result<Alarm> {
        let (events, levels) = (counter()?, File::open(directory.join("memory.pressure_level"))?);
        let control = directory.join("cgroup.event_control");
        let request = format!("{} {} {level}", events.as_raw_fd(), levels.as_raw_fd());
        let mut control = File::options().write(true).open(control)?;
        control.write_all(request.as_bytes())?;
        Ok(Alarm { events, count: 0 })
    }

    fn read(&mut self) -> u64 {
        let mut news = [0; size_of::<u64>()];
        // Nothing can be read before the first event.
        if self.events.read(&mut news).is_ok_and(|read| read == news.len()) {
            self.count += u64::from_ne_bytes(news);
        }
        self.count
    }
}

/// Creates an event descriptor.
fn counter() -> io::Result<File> {
    let flags = EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK;
    Ok(File::from(eventfd(0, flags)?))
}
