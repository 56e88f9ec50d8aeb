//! The files of the page of a program. `durable` serves them without a cluster, and the master for deployed programs.
//! Hosts never do, because their scripts would get the credentials of the console.

/// A file of the page.
pub struct File {
    name: &'static str,
    /// Value of the header `Content-Type`.
    pub media_type: &'static str,
    /// Content of the file.
    pub text: &'static str,
}

/// Headers of each file. The policy allows only these files, and requests to the same server.
pub const HEADERS: [(&str, &str); 4] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src data:; connect-src 'self'; base-uri 'none'; \
         form-action 'none'; frame-ancestors 'none'",
    ),
    ("cache-control", "no-cache"),
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
];

macro_rules! script {
    ($name:literal) => {
        File {
            name: $name,
            media_type: "text/javascript; charset=utf-8",
            text: include_str!($name),
        }
    };
}

const FILES: &[File] = &[
    File { name: "", media_type: "text/html; charset=utf-8", text: include_str!("index.html") },
    File {
        name: "page.css",
        media_type: "text/css; charset=utf-8",
        text: include_str!("page.css"),
    },
    script!("activity.js"),
    script!("elements.js"),
    script!("entities.js"),
    script!("entity.js"),
    script!("format.js"),
    script!("hosts.js"),
    script!("main.js"),
    script!("overview.js"),
    script!("plot.js"),
    script!("server.js"),
    script!("tasks.js"),
    script!("versions.js"),
    script!("waiting.js"),
    script!("work.js"),
];

/// Returns the file with this name. The page itself has an empty name.
pub fn find(name: &str) -> Option<&'static File> {
    FILES.iter().find(|file| file.name == name)
}
