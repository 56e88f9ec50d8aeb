//! Answers the messages and HTTP requests of clients.

use api::authority::Right;
use libproc::metrics::Families;
use libproc::prelude::*;
use sdk::Calls;
use sdk::server::{Action, Answers, ApiServer, Asked, FrameworkHandle, Page, Refusal, Served};
use serde_json::{Value, json};

use crate::protocol::{
    Add, AddUploaded, CRON, CRON_PORT, Disable, Enable, Kill, List, Outputs, RIGHTS, Remove,
    RunNow, Show, TaskFormat, Timing, Upload,
};
use crate::spec::Spec;
use crate::timetable::{JOBS_MAX, Timetable};
use crate::view::{JobView, Output};
use crate::{chronos, view};

impl Served for Timetable {
    type Protocol = Timing;
    const ID: &'static str = CRON;
    const PORT: u16 = CRON_PORT;
    const WHAT: &'static str = "timetable";
    const RIGHTS: &'static [(&'static str, Right)] = RIGHTS;
    const CHECKS_USERS: bool = true;
    const KEEPS_UPLOADS: bool = true;
    const NAMES_ACTIONS: bool = true;
    const NEEDS_ROLE_RULES: &'static [&'static str] = &["Add", "AddUploaded"];
    const PAGES: &'static str =
        "Jobs by the clock, on the paths of Chronos: /v1/scheduler/jobs, /v1/scheduler/iso8601";

    fn metrics(&self, _: &Calls) -> Families {
        self.families()
    }

    async fn page(handle: FrameworkHandle<Self>, asked: Asked) -> Page {
        chronos::route(&handle, &asked).await
    }

    fn refused(refusal: &Refusal) -> Value {
        json!({"status": refusal.status.as_u16().to_string(), "message": refusal.message})
    }
}

impl Answers<Add> for Timetable {
    const LACKS_AGENTS: Option<fn(&Self, &Add) -> bool> = Some(|it, add| it.lacks_agents(&add.job));

    fn answer(&mut self, Add { job, existing }: Add, calls: &mut Calls) -> Result<(), String> {
        let added = self.add(job, existing, calls);
        added.map_err(|refused| refused.to_string())
    }
}

impl Answers<TaskFormat> for Timetable {
    fn answer(&mut self, _: TaskFormat, _: &mut Calls) -> Result<u32, String> {
        Ok(sdk::TaskSpec::FORMAT)
    }
}

impl Answers<Upload> for Timetable {
    fn answer(&mut self, Upload { id, jobs }: Upload, _: &mut Calls) -> Result<(), String> {
        let uploaded = self.uploaded.take().filter(|(of, _)| *of == id);
        let mut all = uploaded.map_or_else(Vec::new, |(_, all)| all);
        all.extend(jobs);
        if all.len() > JOBS_MAX {
            return Err(format!("a request can have up to {JOBS_MAX} jobs"));
        }
        self.uploaded = Some((id, all));
        Ok(())
    }
}

impl Answers<AddUploaded> for Timetable {
    const LACKS_AGENTS: Option<fn(&Self, &AddUploaded) -> bool> =
        Some(|it, _| it.uploaded.iter().flat_map(|(_, jobs)| jobs).any(|job| it.lacks_agents(job)));

    fn answer(&mut self, message: AddUploaded, calls: &mut Calls) -> Result<(), String> {
        let is_whole =
            |(id, jobs): &(u64, Vec<Spec>)| *id == message.id && jobs.len() as u64 == message.count;
        let uploaded = self.uploaded.take().filter(is_whole);
        let missing = "some of the jobs are missing, and nothing was added: try again";
        let (_, jobs) = uploaded.ok_or(missing)?;
        let added = self.add_all(jobs, message.existing, calls);
        added.map_err(|refused| refused.to_string())
    }
}

impl Answers<List> for Timetable {
    fn answer(&mut self, List { after }: List, calls: &mut Calls) -> Result<view::Page, String> {
        Ok(self.list_for(&after, calls))
    }
}

impl Handler<Show> for ApiServer<Timetable> {
    type Result = Later<Result<JobView, String>>;
    fn handle(&mut self, Show { name }: Show, ctx: &mut Context<Self>) -> Self::Result {
        self.later(ctx, move |handle| async move {
            let asked = name.clone();
            let show = move |timetable: &mut Timetable, calls: &mut Calls| {
                timetable.show_for(&asked, calls)
            };
            let mut job = handle.ask(show).await?.ok_or_else(|| no_such(&name))?;
            view::explain(&handle, &mut job).await;
            Ok(job)
        })
    }
}

impl Answers<Outputs> for Timetable {
    fn answer(
        &mut self,
        Outputs { name }: Outputs,
        calls: &mut Calls,
    ) -> Result<Vec<Output>, String> {
        let (job, mut outputs) =
            self.job(&name).zip(self.outputs(&name)).ok_or_else(|| no_such(&name))?;
        if !calls.client_sees_commands(None, job.spec.task.run_as.as_deref()) {
            outputs.retain(|output| {
                api::authority::without_cron_arguments(output.task_id.as_str()).is_none()
            });
        }
        Ok(outputs)
    }
}

impl Answers<RunNow> for Timetable {
    fn answer(&mut self, message: RunNow, calls: &mut Calls) -> Result<(), String> {
        let RunNow { name, arguments } = message;
        self.owned("run_schedule", &name, calls)?;
        let allowed = self.check_arguments(&name, arguments.as_ref(), calls);
        allowed.map_err(|error| error.to_string())?;
        let begun = self.run_now(&name, arguments, calls);
        begun.then_some(()).ok_or_else(|| no_such(&name))
    }
}

impl Answers<Enable> for Timetable {
    fn answer(&mut self, Enable { name }: Enable, calls: &mut Calls) -> Result<bool, String> {
        self.owned("enable_schedule", &name, calls)?;
        let changed = self.set_disabled(&name, false, calls);
        changed.ok_or_else(|| no_such(&name))
    }
}

impl Answers<Disable> for Timetable {
    fn answer(&mut self, Disable { name }: Disable, calls: &mut Calls) -> Result<bool, String> {
        self.owned("disable_schedule", &name, calls)?;
        let changed = self.set_disabled(&name, true, calls);
        changed.ok_or_else(|| no_such(&name))
    }
}

impl Answers<Remove> for Timetable {
    fn answer(&mut self, Remove { name }: Remove, calls: &mut Calls) -> Result<(), String> {
        self.owned("remove_schedule", &name, calls)?;
        let removed = self.remove(&name, calls);
        removed.then_some(()).ok_or_else(|| no_such(&name))
    }
}

impl Answers<Kill> for Timetable {
    fn answer(&mut self, Kill { name }: Kill, calls: &mut Calls) -> Result<u64, String> {
        self.owned("kill_runs", &name, calls)?;
        self.kill(&name, calls).ok_or_else(|| no_such(&name))
    }
}

impl Timetable {
    /// [`check_owner`](Timetable::check_owner) with a message for people.
    fn owned(&self, action: &'static str, name: &str, calls: &mut Calls) -> Result<(), String> {
        calls.audit([Action::change(action, name)]);
        let allowed = self.check_owner(name, calls);
        allowed.map_err(|error| error.to_string())
    }
}

pub(crate) fn no_such(name: &str) -> String {
    format!("there is no job {name}")
}
