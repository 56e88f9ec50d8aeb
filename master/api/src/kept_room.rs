//! Room that the master keeps for the replacement of a task that has ended.

use std::time::Duration;

/// Label of a task whose room is kept. Its value is the name of the request for the replacement, or [`ANY_REQUEST`].
pub const KEEP_ROOM_LABEL: &str = "tepui.keep-room";

/// Value of the label with which any request of the framework in the task's role can get the room.
pub const ANY_REQUEST: &str = "*";

/// Maximum time for which room is kept. Covers the restart of a scheduler, and the first delays of a crash loop.
pub const KEPT_MAX: Duration = Duration::from_secs(20);
