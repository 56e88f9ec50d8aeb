//! The stored forms: the names of variables, their bytes, and which versions can read them. Performs no I/O.

pub(crate) mod checks;
pub(crate) mod defaults;
pub(crate) mod fingerprint;
pub(crate) mod index;
pub(crate) mod json;
pub(crate) mod key;
pub(crate) mod level;
pub(crate) mod lost_values;
pub(crate) mod order;
pub(crate) mod outcome;
pub(crate) mod overflow;
pub(crate) mod owed;
pub(crate) mod pending;
pub(crate) mod post;
pub(crate) mod published;
pub(crate) mod queued;
pub(crate) mod record;
pub(crate) mod schema;
pub(crate) mod stored_state;
pub(crate) mod task;
pub(crate) mod timer_action;
pub(crate) mod timer_mark;
pub(crate) mod timing;
pub(crate) mod trace;
pub(crate) mod value;
pub(crate) mod work;
