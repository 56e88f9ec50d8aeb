//! `tepui top`: fetches the state of a node repeatedly, and shows the difference.

mod feed;
mod live;
mod run;
mod screen;
mod source;
mod view;

pub(crate) use feed::Wanted;
pub(crate) use live::live;
pub(crate) use screen::report;
pub(crate) use source::Source;
pub(crate) use view::{Sort, measured};
