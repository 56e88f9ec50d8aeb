//! Sends every message of a protocol without content, to find out which of them are authorized.

/// Defines `say_all`, which sends each of these messages to a process and returns their names with
/// the resulting errors.
#[macro_export]
macro_rules! every_message {
    ($($message:ident),+ $(,)?) => {
        libproc::protocol! {
            /// Contains only the names of the messages.
            pub protocol Names { $(message $message {} -> ();)+ }
        }

        pub(crate) async fn say_all(
            node: &libproc::Node,
            to: &libproc::Upid,
        ) -> Vec<(&'static str, Option<libproc::AskError>)> {
            let to = libproc::Pid::<Names>::assume(to.clone());
            vec![$((stringify!($message), node.ask(&to, $message {}).await.err())),+]
        }
    };
}
