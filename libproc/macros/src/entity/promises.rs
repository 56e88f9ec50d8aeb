//! Methods that return a promise. Their callers see its outcome in place of it.
//!
//! The spelling of a signature only makes a method a candidate. The compiler decides, because a program can have a type
//! of its own with the name `Promise`.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::spanned::Spanned as _;
use syn::{GenericArgument, PathArguments, Type};

use super::rules::returns_result;
use crate::block::Method;
use crate::syntax;

/// Returns a constant expression that is true if a type is the `Promise` of `durable`.
pub(super) fn is_promise(ty: &Type) -> TokenStream {
    quote! {{
        #[allow(unused_imports)]
        use durable::__private::probes::Infallible as _;
        durable::__private::probes::Returned::<#ty>::IS_PROMISE
    }}
}

/// Gives a candidate the reply that its callers see. Returns the checks of the return type of any method.
pub(super) fn rewrite(method: &mut Method) -> TokenStream {
    if method.mistake.is_some() || method.step.is_some() || syntax::is_unit(&method.output) {
        return TokenStream::new();
    }
    let (declared, mut valid) = (method.output.clone(), quote!(false));
    let first =
        syntax::arguments(&declared).first().copied().filter(|ty| syntax::is_named(ty, "Promise"));
    if let Some(promise) =
        first.filter(|_| returns_result(method) && method.attributes.subscription.is_none())
    {
        let (is_promise, mut output) = (is_promise(promise), syntax::plain(&declared).clone());
        if let Type::Path(path) = &mut output
            && let Some(PathArguments::AngleBracketed(list)) =
                path.path.segments.last_mut().map(|it| &mut it.arguments)
            && let Some(GenericArgument::Type(value)) = list.args.first_mut()
        {
            *value = syn::parse_quote! { <#promise as durable::__private::Promised<#is_promise>>::Value };
        }
        (method.output, method.promise) = (output, Some(promise.clone()));
        valid = quote! { __Returned::<#declared>::HAS_OWN_ERROR };
    } else if method.context().is_none() {
        return TokenStream::new();
    }
    let text = "a method returns its promise as `Result<Promise<T, E>, E>`, with one error type and without an alias \
                for `Promise`, and cannot be a subscription";
    quote_spanned! {declared.span()=>
        const _: () = ::core::assert!(!__Returned::<#declared>::HAS_PROMISE || #valid, #text);
    }
}
