//! The macro `entity!`: a protocol together with the handlers of an entity.

/// Declares a protocol together with the handlers of an [`Entity`](crate::Entity), in the same way
/// as [`libproc::process!`] for a process. New programs use `#[entity]` of the crate `durable`.
///
/// ```
/// use entities::{Entity, entity};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Default, Serialize, Deserialize)]
/// struct Cart { items: Vec<String> }
///
/// impl Entity for Cart {
///     const KIND: &'static str = "cart";
///     type Protocol = Carts;
///     type Event = String;                                  // the added item
///     fn apply(&mut self, item: String) { self.items.push(item) }
/// }
///
/// entity! {
///     /// Messages to a cart.
///     pub protocol Carts for Cart with scope {
///         /// Adds an item and returns their number.
///         fn Add(&mut self, item: String) -> usize {
///             scope.keep(self, item);
///             self.items.len()                              // sent when the item is stored
///         }
///         fn List(&mut self) -> Vec<String> { self.items.clone() }
///     }
/// }
/// ```
///
/// Each function becomes a message, a struct whose fields are the arguments, and an `impl` of
/// [`On`](crate::On). `with scope` gives the functions access to the [`Scope`](crate::Scope), under
/// this name. `as answer` after the type of the reply makes the function send it later, with
/// [`Scope::answer`](crate::Scope::answer).
///
/// An `async fn` can wait for processes, entities and any future. Other messages wait until it
/// completes. Its `scope` is an [`AsyncScope`](crate::AsyncScope).
///
/// # Rules
/// - Change stored fields only with [`Scope::keep`](crate::Scope::keep). Debug builds panic otherwise.
/// - After a panic, the entity restarts without its timers in memory and its promised answers.
/// - Let `async` handlers ask in one direction only. Under contention, asks in a circle often fail with `Deadlock`.
/// - The ask of an interrupted handler may have taken effect. Store a [`RequestId`](crate::RequestId) first, and
///   repeat the ask with `ask_once`. If all parts must happen, use [`Scope::post`](crate::Scope::post) instead.
#[macro_export]
macro_rules! entity {
    ($(#[$page:meta])* $v:vis protocol $name:ident for $entity:ident { $($content:tt)* }) => {
        $crate::entity! { $(#[$page])* $v protocol $name for $entity with scope { $($content)* } }
    };
    ($(#[$page:meta])* $v:vis protocol $name:ident for $entity:ident with $scope:ident { $($content:tt)* }) => {
        $crate::__private::libproc::__check_handlers! { entity $($content)* }
        $crate::entity! { @ $(#[$page])* $v protocol $name for $entity with $scope { $($content)* } }
    };
    (@ $(#[$page:meta])* $v:vis protocol $name:ident for $entity:ident with $scope:ident {
        $($(#[$meta:meta])* $(async $($never:lifetime)?)? fn $message:ident(
            &mut $this:ident $(, $(#[$field_meta:meta])* $field:ident: $ty:ty)* $(,)?
        ) $(-> $reply:ty $(as $answer:tt)?)? $body:block)*
    }) => {
        $(#[$page])*
        $v enum $name {}
        $crate::__private::libproc::protocol! { @messages $name [$crate::__private::codec] {
            $($(#[$meta])* $v struct $message = (::core::stringify!($message)) {
                $($(#[$field_meta])* $field: $ty),*
            } $(-> $reply)?;)*
        } }
        // `$never` does not match anything. It repeats the word `async`.
        $($crate::entity!(@handler [$($($never)? async)?] $entity $scope $this $message {
            $($field: $ty),*
        } ($($reply $(as $answer)?)?) $body);)*
    };
    (@handler [] $entity:ident $scope:ident $this:ident $message:ident {
        $($field:ident: $ty:ty),*
    } ($reply:ty as _) $body:block) => {
        $crate::__private::libproc::__explain_handlers! { @unnamed $message }
    };
    (@handler [] $entity:ident $scope:ident $this:ident $message:ident {
        $($field:ident: $ty:ty),*
    } ($($reply:ty $(as $answer:tt)?)?) $body:block) => {
        impl $crate::On<$message> for $entity {
            #[allow(
                unused_variables, clippy::redundant_closure_call,
                reason = "not every function uses the scope, or returns early"
            )]
            fn respond(
                &mut $this,
                $message { $($field),* }: $message,
                $scope: &mut $crate::Scope<'_, Self>,
            ) -> $crate::__private::libproc::Soon<
                <$message as $crate::__private::libproc::prelude::Message>::Result
            > {
                $crate::entity!(@respond ($($reply $(as $answer)?)?) $body)
            }
        }
    };
    (@handler [async] $entity:ident $scope:ident $this:ident $message:ident {
        $($field:ident: $ty:ty),*
    } ($reply:ty as $answer:tt) $body:block) => {
        $crate::__private::libproc::__explain_handlers! { @both $message }
    };
    (@handler [async] $entity:ident $scope:ident $this:ident $message:ident {
        $($field:ident: $ty:ty),*
    } ($($reply:ty)?) $body:block) => {
        impl $crate::On<$message> for $entity {
            fn respond(
                &mut self,
                message: $message,
                scope: &mut $crate::Scope<'_, Self>,
            ) -> $crate::__private::libproc::Soon<
                <$message as $crate::__private::libproc::prelude::Message>::Result
            > {
                scope.on_async(message)
            }
        }
        impl $crate::AsyncOn<$message> for $entity {
            #[allow(unused_variables, reason = "not every function uses the scope")]
            async fn on_async(
                &mut $this,
                $message { $($field),* }: $message,
                $scope: &mut $crate::AsyncScope<'_, Self>,
            ) $(-> $reply)? $body
        }
    };
    // The body is a closure, so that it can use `return` and `?`.
    (@respond () $body:block) => { $crate::__private::libproc::Soon::Now((|| $body)()) };
    (@respond ($reply:ty) $body:block) => {
        $crate::__private::libproc::Soon::Now((|| -> $reply { $body })())
    };
    (@respond ($reply:ty as $answer:tt) $body:block) => {{
        #[deny(unused_variables, reason = "`as` makes the function send its reply through this variable: \
            `scope.answer(answer, value)`; remove `as` to return the reply instead")]
        let ($answer, later) = $crate::__private::libproc::Later::<$reply>::new();
        (|| $body)();
        $crate::__private::libproc::Soon::Later(later)
    }};
    ($(#[$page:meta])* $v:vis protocol $name:ident for $($rest:tt)*) => {
        $crate::__private::libproc::__explain_handlers! { entity $($rest)* }
    };
    (@ $(#[$page:meta])* $v:vis protocol $name:ident for $($rest:tt)*) => {
        $crate::__private::libproc::__explain_handlers! { entity $($rest)* }
    };
    ($($other:tt)*) => { $crate::__private::libproc::__explain_handlers! { entity } };
}
