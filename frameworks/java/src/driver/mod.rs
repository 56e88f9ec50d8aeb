//! The event loop of a driver: one thread that processes events in order and calls the program.
//!
//! ```text
//! threads of Java: native methods ── one push, under the lock of the status ─┐
//! network: events, lost connections ─────────────────────────────────────────┴─► mailbox ─► thread of the driver
//! ```
//!
//! Decisions are made by a [`Core`], one for each interface of Mesos. No lock is held during callbacks, which may call
//! the driver again.

mod callback;
mod decisions;
mod mailbox;
pub(crate) mod methods;
mod status;

use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use jni::objects::{JObject, JValue};
use jni::refs::Global;
use jni::{Env, jni_sig, jni_str};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::getpgrp;
use parking_lot::Mutex;

pub(crate) use self::callback::{Argument, CallError, Callback};
pub(crate) use self::decisions::{Core, Input, Leaving, Output};
pub(crate) use self::mailbox::Mailbox;
pub(crate) use self::status::Status;
use crate::connection::Connection;
use crate::jvm::{Attached, Class, Failure, attached};

/// Stack size of a driver's thread, on which callbacks run. The same as for Java's main thread.
const STACK_BYTES: usize = 8 << 20;

/// The native part of a driver object in Java.
pub(crate) struct Driver<A> {
    mailbox: Arc<Mailbox<A>>,
}

/// Global references to the Java objects of a driver. They keep a running driver alive: otherwise
/// the garbage collector would end the framework of a program that does not store its driver.
pub(crate) struct Objects {
    pub(crate) driver: Global<JObject<'static>>,
    /// The program's implementation of the callbacks.
    pub(crate) program: Global<JObject<'static>>,
}

impl<A: Send + 'static> Driver<A> {
    pub(crate) fn new() -> Driver<A> {
        let mailbox = Arc::default();
        Driver { mailbox }
    }

    pub(crate) fn mailbox(&self) -> &Arc<Mailbox<A>> {
        &self.mailbox
    }

    /// Marks the driver as running. Returns its current status as an error if it was started
    /// before.
    pub(crate) fn begin(&self) -> Result<(), Status> {
        self.mailbox.start()
    }

    /// Marks a started driver as failed.
    pub(crate) fn fail(&self) -> Status {
        self.mailbox.fail();
        Status::Aborted
    }

    /// Starts the driver's thread.
    ///
    /// # Errors
    /// Fails if the system cannot create a thread.
    pub(crate) fn run<C: Core<Ask = A>>(
        &self,
        core: C,
        connection: Arc<Mutex<Connection<A>>>,
        objects: Objects,
        name: Attached,
    ) -> Result<(), Failure> {
        let shell = Shell { mailbox: self.mailbox.clone(), core, connection, objects, name };
        let builder = thread::Builder::new().stack_size(STACK_BYTES);
        let started = builder.name(name.0.to_string()).spawn(|| shell.run());
        let started = started.map(drop);
        started.map_err(|error| {
            Failure::state(format!("cannot start a thread for the driver: {error}"))
        })
    }

    pub(crate) fn status(&self) -> Status {
        self.mailbox.status()
    }

    pub(crate) fn ask(&self, ask: A) -> Status {
        self.mailbox.ask(ask)
    }

    pub(crate) fn stop(&self, leaving: Leaving) -> Status {
        self.mailbox.stop(leaving)
    }

    pub(crate) fn abort(&self) -> Status {
        self.mailbox.abort()
    }

    pub(crate) fn join(&self) -> Status {
        self.mailbox.join()
    }
}

/// Executes the actions of a core.
struct Shell<C: Core> {
    mailbox: Arc<Mailbox<C::Ask>>,
    core: C,
    /// Shared with programs of the v1 API, which send calls themselves.
    connection: Arc<Mutex<Connection<C::Ask>>>,
    objects: Objects,
    name: Attached,
}

impl<C: Core> Shell<C> {
    fn run(mut self) {
        self.mailbox.enter();
        loop {
            let input = self.mailbox.next();
            let outputs = self.step(input);
            let flow = if outputs.iter().any(needs_java) {
                attached(self.name, |env| Ok(self.busy(outputs, env))).unwrap_or_else(|error| {
                    // The JVM is shutting down and accepts no more threads.
                    tracing::debug!(%error, "the JVM is shutting down, no more callbacks");
                    Break(())
                })
            } else {
                self.execute(outputs, None)
            };
            if flow.is_break() {
                break;
            }
        }
        let Shell { mailbox, objects, .. } = self;
        mailbox.end();
        // References must be freed on an attached thread. If the JVM is shutting down, it has freed
        // them already.
        let _ = attached(self.name, |_| {
            drop(objects);
            Ok(())
        });
    }

    /// Executes actions until none are left. The thread stays attached meanwhile, which keeps the
    /// JVM alive and is cheaper than attaching for each callback.
    fn busy(&mut self, outputs: Vec<Output>, env: &mut Env<'_>) -> ControlFlow<()> {
        self.execute(outputs, Some(&mut *env))?;
        while let Some(input) = self.mailbox.try_next() {
            let outputs = self.step(input);
            self.execute(outputs, Some(&mut *env))?;
        }
        Continue(())
    }

    fn step(&mut self, input: Input<C::Ask>) -> Vec<Output> {
        self.core.step(input, Instant::now())
    }

    fn execute(&mut self, outputs: Vec<Output>, mut env: Option<&mut Env<'_>>) -> ControlFlow<()> {
        for output in outputs {
            match output {
                Output::Reach(pause) => self.connection.lock().reach(pause),
                Output::Subscribe(call, pause) => self.connection.lock().subscribe(call, pause),
                Output::Call(call) => self.connection.lock().call(call, None),
                Output::CallIfRunning(call) => {
                    if self.mailbox.is_running() {
                        self.connection.lock().call(call, None);
                    }
                }
                Output::Callback(callback) => {
                    if let Some(env) = env.as_deref_mut()
                        && self.mailbox.is_running()
                    {
                        self.call(&callback, env);
                    }
                }
                Output::Abort(callback) => {
                    if self.mailbox.abort_by_driver() {
                        if let Some(env) = env.as_deref_mut() {
                            self.call(&callback, env);
                        }
                        self.mailbox.settle();
                    }
                }
                Output::Leave => self.connection.lock().leave(),
                Output::Close => self.connection.lock().close(),
                Output::Settled => self.mailbox.settle(),
                Output::KillAfter(grace) => kill_after(grace),
                Output::Exit => {
                    if let Some(env) = env.as_deref_mut() {
                        exit(env);
                    }
                }
                Output::End => return Break(()),
            }
        }
        Continue(())
    }

    fn call(&self, callback: &Callback, env: &mut Env<'_>) {
        let Objects { driver, program } = &self.objects;
        match callback.call(env, program, driver) {
            Ok(()) => {}
            Err(CallError::Thrown) => {
                self.mailbox.abort();
            }
            Err(CallError::Unfit(text)) => self.mailbox.tell(Input::Unfit(text)),
        }
    }
}

/// Returns whether an action must run before the JVM may exit. Otherwise the last callbacks would
/// be lost.
fn needs_java(output: &Output) -> bool {
    matches!(output, Output::Callback(_) | Output::Abort(_) | Output::Leave | Output::Exit)
}

/// Kills this process and its process group after `grace`, unless it exits earlier.
fn kill_after(grace: Duration) {
    thread::spawn(move || {
        thread::sleep(grace);
        // The agent has started the executor in its own process group.
        let _ = killpg(getpgrp(), Signal::SIGKILL);
    });
}

/// Exits the JVM like `System.exit(1)`.
fn exit(env: &mut Env<'_>) {
    static SYSTEM: Class = Class::new(jni_str!("java.lang.System"));
    let status = [JValue::Int(1)];
    let exited = SYSTEM.get(env).and_then(|system| {
        let exit = jni_str!("exit");
        Ok(env.call_static_method(system, exit, jni_sig!("(I)V"), &status)?)
    });
    if let Err(error) = exited {
        tracing::error!(%error, "cannot exit the JVM");
    }
}
