//! The attributes `#[libproc::actor]` and `#[durable::entity]`. These crates export and document them.
//!
//! Both keep the `impl` block as it was written, and add a message for each method, its handler, and a typed handle for
//! callers. `block` reads the methods, `messages` declares their messages, and `actor` and `entity` write the rest.
//!
//! A mistake must cause one error, at the user's line. So the code for the other methods is always written, an invalid
//! method still gets its place in the handle, and types are checked once, apart from the code that uses them.

mod actor;
mod block;
mod entity;
mod messages;
mod options;
mod spawn;
mod syntax;

use proc_macro::TokenStream;

#[allow(missing_docs, reason = "documented where it is exported")]
#[proc_macro_attribute]
pub fn actor(options: TokenStream, item: TokenStream) -> TokenStream {
    expand("actor", options, item, actor::expand)
}

#[allow(missing_docs, reason = "documented where it is exported")]
#[proc_macro_attribute]
pub fn entity(options: TokenStream, item: TokenStream) -> TokenStream {
    expand("entity", options, item, entity::expand)
}

fn expand(
    name: &str,
    options: TokenStream,
    item: TokenStream,
    write: fn(proc_macro2::TokenStream, syn::ItemImpl) -> proc_macro2::TokenStream,
) -> TokenStream {
    let misplaced = format!(
        "`#[{name}]` belongs on the `impl` block with the methods, such as `impl Account {{ … }}`"
    );
    let error = match syn::parse::<syn::Item>(item.clone()) {
        Ok(syn::Item::Impl(block)) => match &block.trait_ {
            None if syntax::last_name(&block.self_ty).is_some() => {
                return write(options.into(), block).into();
            }
            _ => syn::Error::new(block.impl_token.span, misplaced),
        },
        Ok(_) => syn::Error::new(proc_macro2::Span::call_site(), misplaced),
        Err(_) => return item, // the compiler reports the syntax error
    };
    [item, error.into_compile_error().into()].into_iter().collect()
}
