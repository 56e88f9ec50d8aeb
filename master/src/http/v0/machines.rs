//! Endpoints for maintenance from before the v1 API.

use api::access::{Object, Permission};
use api::authentication::Realm;
use libproc::http::{Answer, Method, Request, Response, Routes};
use libproc::prelude::Context;
use mesos_api::maintenance::Schedule;

use super::{body, json};
use crate::audit::Action;
use crate::http::api_error::{ApiError, only, only_post};
use crate::http::machines::{machines_of, schedule_of};
use crate::http::operator::later;
use crate::process::MasterProcess;
use crate::registry::Maintenance;

type Ctx = Context<MasterProcess>;

/// Adds the routes.
pub(super) fn routes(routes: &mut Routes<MasterProcess>) {
    routes.any("maintenance/schedule", |master, request, ctx| {
        answered(master, &request, |master| schedule(master, &request, ctx))
    });
    routes.any("maintenance/status", |master, request, _| {
        answered(master, &request, |master| {
            only(&request, &[Method::GET])?;
            let client = master.client(&request);
            client.may(Permission::GetMaintenanceStatus, &Object::default())?;
            let status = master.whole_snapshot().cluster_status();
            Ok(json(&request, &status)?.into())
        })
    });
    routes.any("machine/down", |master, request, ctx| {
        change(master, &request, Maintenance::TakeDown, ctx)
    });
    routes.any("machine/up", |master, request, ctx| {
        change(master, &request, Maintenance::BringUp, ctx)
    });
}

/// `POST /machine/…`: takes machines down or brings them up
fn change(
    master: &mut MasterProcess,
    request: &Request,
    to: fn(Vec<types::MachineId>) -> Maintenance,
    ctx: &mut Ctx,
) -> Answer {
    answered(master, request, |master| {
        only_post(request)?;
        let ids = machines_of(body(request, "machines")?, "machines", "")?;
        let maintenance = to(ids);
        let change = master.change(request, Action::Maintain(maintenance.clone()))?;
        Ok(later(change, |done| {
            master.maintain(maintenance, done, ctx);
        }))
    })
}

fn answered(
    master: &mut MasterProcess,
    request: &Request,
    act: impl FnOnce(&mut MasterProcess) -> Result<Answer, ApiError>,
) -> Answer {
    let admitted = master.admit_client(request, Realm::MasterReadWrite);
    let answer = admitted.and_then(|_| act(master));
    answer.unwrap_or_else(|error| Response::from(error).into())
}

/// `/maintenance/schedule`: shows or replaces the schedule
fn schedule(
    master: &mut MasterProcess,
    request: &Request,
    ctx: &mut Ctx,
) -> Result<Answer, ApiError> {
    only(request, &[Method::GET, Method::POST])?;
    if request.method() != Method::POST {
        let client = master.client(request);
        client.may(Permission::GetMaintenance, &Object::default())?;
        return Ok(json(request, &master.whole_snapshot().schedule())?.into());
    }
    let schedule: Schedule = body(request, "schedule")?;
    let schedule = schedule_of(schedule, "schedule", "")?;
    let change = master.change(request, Action::Maintain(schedule.clone()))?;
    Ok(later(change, |done| master.maintain(schedule, done, ctx)))
}
