//! Recognizes hosts whose build is too old for the level of their store. Pure.
//!
//! Builds up to 0.1.6 do not know levels, so only the text of their error shows this cause.

use services::scheduler::Failure;

/// A part of the error of such a build, the level of the store, and the first release that serves this level.
const ERRORS: [(&str, u32, &str); 3] = [
    ("(level 2: needs tepui 0.1.6)", 2, "0.1.6"),
    ("(level 3: needs a tepui after 0.1.6)", 3, "0.1.7"),
    ("needs a release with format 2 or later", 3, "0.1.7"), // of a schema in PostgreSQL
];

/// Explains why a host can never start on its store. `None`: it has failed for another reason.
pub fn excluded_build(failure: &Failure) -> Option<String> {
    let (_, level, release) = ERRORS.iter().find(|(text, ..)| failure.message.contains(text))?;
    Some(format!(
        "this version of the program cannot start, because it was built with a tepui before {release}, and its store \
         has level {level}: rebuild it with {release} or later, and deploy that build"
    ))
}
