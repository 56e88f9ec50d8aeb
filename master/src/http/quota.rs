//! Conversion of quotas from and to the API of Apache Mesos, both versions.

use std::collections::BTreeMap;

use libproc::http::{Answer, Request};
use libproc::prelude::Context;
use mesos_api as v1;
use mesos_api::master::call;
use mesos_api::quota::{QuotaConfig, QuotaInfo, QuotaRequest, QuotaStatus};
use small_code::Collect as _;
use types::{Quota, ResourceLimits, ResourceName, ResourceQuantities, Role, Scalar};

use super::api_error::ApiError;
use super::operator::later;
use crate::audit::Action;
use crate::operators::snapshot::Snapshot;
use crate::process::MasterProcess;
use crate::roles::quota::{Force, Quotas};

/// Maximum amounts: 1 EiB in MiB, and a trillion of everything else.
const MAX_MIB: f64 = (1_u64 << 40) as f64;
const MAX_AMOUNT: f64 = 1e12;

type Amounts = BTreeMap<String, v1::Scalar>;

impl MasterProcess {
    /// UPDATE_QUOTA
    pub(super) fn update_quota(
        &mut self,
        update: call::UpdateQuota,
        request: &Request,
        ctx: &mut Context<Self>,
    ) -> Result<Answer, ApiError> {
        let wrong = |text: String| ApiError::bad(format!("Invalid QuotaConfig: {text}"));
        let mut quotas = Quotas::new();
        for (i, config) in update.quota_configs.into_iter().enumerate() {
            let field = |text| wrong(format!("{text} (in 'update_quota.quota_configs[{i}]')"));
            let (role, quota) = quota_of(config).map_err(field)?;
            let allowed = self.check_quota_role(&role);
            allowed.map_err(|error| field(error.to_string()))?;
            quotas.insert(role, quota);
        }
        let change = self.change(request, Action::SetQuotas(quotas.clone()))?;
        if update.force != Some(true) {
            let possible = self.check_consumption(&quotas);
            let possible = possible.and_then(|()| self.check_capacity(&quotas));
            possible.map_err(|error| {
                wrong(format!("{error} (use 'force' flag to bypass this check)"))
            })?;
        }
        Ok(later(change, |done| self.set_quotas(quotas, done, ctx)))
    }

    /// SET_QUOTA and `POST /quota`
    pub(super) fn set_quota(
        &mut self,
        quota: QuotaRequest,
        request: &Request,
        ctx: &mut Context<Self>,
    ) -> Result<Answer, ApiError> {
        let force = match quota.force {
            Some(true) => Force::Yes,
            _ => Force::No,
        };
        let (role, quota) = first_quota_of(quota).map_err(|text| {
            ApiError::bad(format!("Failed to validate set quota request: {text}"))
        })?;
        let quotas = Quotas::from([(role.clone(), quota.clone())]);
        let change = self.change(request, Action::SetQuotas(quotas))?;
        Ok(later(change, |done| self.set_first_quota(role, quota, force, done, ctx)))
    }

    /// REMOVE_QUOTA and `DELETE /quota/ROLE`
    pub(super) fn drop_quota(
        &mut self,
        role: &str,
        request: &Request,
        ctx: &mut Context<Self>,
    ) -> Result<Answer, ApiError> {
        let role = Role::new(role)
            .map_err(|error| ApiError::bad(format!("Failed to remove quota: {error}")))?;
        let change = self.change(request, Action::RemoveQuota(role.clone()))?;
        Ok(later(change, |done| self.remove_quota(role, done, ctx)))
    }
}

fn quota_of(config: QuotaConfig) -> Result<(Role, Quota), String> {
    let role = Role::new(config.role).map_err(|e| format!("Invalid 'QuotaConfig.role': {e}"))?;
    let guarantees = amounts(config.guarantees).map_err(|e| format!("guarantees: {e}"))?;
    let limits = amounts(config.limits).map_err(|e| format!("limits: {e}"))?;
    let quota = Quota { guarantees: guarantees.into(), limits: limits_of(limits) };
    if !quota.limits.allow(&quota.guarantees) {
        return Err(format!(
            "'QuotaConfig.guarantees' '{}' are not contained within the 'QuotaConfig.limits'",
            quota.guarantees
        ));
    }
    Ok((role, quota))
}

fn limits_of(amounts: BTreeMap<ResourceName, Scalar>) -> ResourceLimits {
    let limits = amounts.into_iter();
    limits.fold(ResourceLimits::new(), |limits, (name, most)| limits.with(name, most))
}

fn amounts(amounts: Amounts) -> Result<BTreeMap<ResourceName, Scalar>, String> {
    let amounts = amounts.into_iter().map(|(name, v1::Scalar { value })| {
        let name = ResourceName::new(name.as_str()).map_err(|error| error.to_string())?;
        let most = match name.as_str() {
            "mem" | "disk" => MAX_MIB,
            _ => MAX_AMOUNT,
        };
        if value > most {
            return Err(format!(
                "{{'{name}': {value}}} is invalid: more than {most} is not supported"
            ));
        }
        let amount = Scalar::from_f64(value).map_err(|e| format!("{{'{name}': {value}}}: {e}"))?;
        Ok((name, amount))
    });
    amounts.collect()
}

fn first_quota_of(request: QuotaRequest) -> Result<(Role, Quota), String> {
    let role = request.role.ok_or("QuotaInfo must specify a role")?;
    let role = Role::new(role).map_err(|e| format!("QuotaInfo with invalid role: {e}"))?;
    if request.guarantee.is_empty() {
        return Err("QuotaInfo with empty 'guarantee'".to_owned());
    }
    let mut named = Amounts::new();
    for resource in request.guarantee {
        let reserved = resource.role.as_deref().is_some_and(|role| role != "*");
        if reserved || !resource.reservations.is_empty() || resource.reservation.is_some() {
            return Err("QuotaInfo must not contain any ReservationInfo".to_owned());
        }
        if resource.disk.is_some() {
            return Err("QuotaInfo must not contain DiskInfo".to_owned());
        }
        if resource.revocable.is_some() {
            return Err("QuotaInfo must not contain RevocableInfo".to_owned());
        }
        let Some(amount) = resource.scalar else {
            return Err("QuotaInfo must not include non-scalar resources".to_owned());
        };
        if named.insert(resource.name.clone(), amount).is_some() {
            let name = resource.name;
            return Err(format!("QuotaInfo contains duplicate resource name '{name:.64}'"));
        }
    }
    let amounts = amounts(named)?;
    let quota = Quota { guarantees: amounts.clone().into(), limits: limits_of(amounts) };
    Ok((role, quota))
}

fn scalar(amount: Scalar) -> v1::Scalar {
    v1::Scalar { value: amount.as_f64() }
}

/// Converts amounts to unreserved resources.
pub(super) fn plain_resources(amounts: &ResourceQuantities) -> Vec<v1::Resource> {
    let resources = amounts.iter().map(|(name, amount)| v1::Resource {
        name: name.to_string(),
        kind: v1::ValueType::Scalar,
        scalar: Some(scalar(amount)),
        ..v1::Resource::default()
    });
    resources.collect()
}

impl Snapshot {
    /// Returns all quotas.
    pub(super) fn quota_status(&self) -> QuotaStatus {
        let infos = self.quotas.iter().map(|(role, quota)| QuotaInfo {
            role: Some(role.to_string()),
            principal: None,
            guarantee: plain_resources(&quota.guarantees),
        });
        let configs = self.quotas.iter().map(|(role, quota)| {
            let named =
                |(name, amount): (&ResourceName, Scalar)| (name.to_string(), scalar(amount));
            QuotaConfig {
                role: role.to_string(),
                guarantees: quota.guarantees.iter().map(named).collect_map(),
                limits: quota.limits.iter().map(named).collect_map(),
            }
        });
        QuotaStatus { infos: infos.collect(), configs: configs.collect() }
    }
}
