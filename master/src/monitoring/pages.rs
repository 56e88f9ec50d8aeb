//! `/master/metrics`: numbers and counters of the master as JSON.

use libproc::http::{Request, Response};
use libproc::prelude::*;
use serde_json::json;

use crate::process::MasterProcess;

/// GET /master/metrics
pub(crate) fn metrics(
    master: &mut MasterProcess,
    _: Request,
    _: &mut Context<MasterProcess>,
) -> Response {
    let cluster = &master.cluster;
    let connected = cluster.agents().filter(|agent| agent.connected).count();
    let active = cluster.frameworks().filter(|f| f.is_active()).count();
    Response::json(&json!({
        "uptime_ms": master.started.elapsed().as_millis() as u64,
        "agents_connected": connected,
        "agents_disconnected": cluster.agents().count() - connected,
        "agents_unreachable": cluster.unreachable_agents().count(),
        "frameworks_active": active,
        "frameworks_inactive": cluster.frameworks().count() - active,
        "frameworks_completed": cluster.completed_frameworks().count(),
        "offers_outstanding": cluster.offers().count(),
        "tasks_live": cluster.live_tasks(),
        "counters": master.metrics,
    }))
}
