//! Requests of operators: queries, which read a snapshot of the state, and requests to end tasks and frameworks.

pub(crate) mod change_error;
pub(crate) mod from_operator;
pub(crate) mod queries;
pub(crate) mod snapshot;
mod summaries;
mod task_list;
