//! The typed handles of an entity: one for calls, one for posts, and one for posts and steps of the entity itself.

use proc_macro2::{Ident, TokenStream};
use quote::{format_ident, quote};
use syn::Type;
use syn::ext::IdentExt as _;

use super::{is_read, rules, step_value};
use crate::block::Method;
use crate::messages::{self, Messages, local};
use crate::syntax;

/// Returns the declarations of the handles, and their implementations.
pub(super) fn write(
    name: &Ident,
    own: &Type,
    kind: &TokenStream,
    methods: &[Method],
    messages: &mut Messages,
) -> (TokenStream, TokenStream) {
    let [client, posts, me] = ["Client", "Posts", "OwnPosts"].map(|it| format_ident!("{name}{it}"));
    let (steps, methods): (Vec<_>, Vec<_>) = methods.iter().partition(|it| it.step.is_some());
    let calls: TokenStream = methods.iter().map(|method| call(method, own, messages)).collect();
    let posted: TokenStream = methods
        .iter()
        .filter(|it| it.attributes.subscription.is_none())
        .map(|method| post(method, messages))
        .collect();
    let steps: TokenStream = steps.iter().map(|method| step(method, messages)).collect();
    let docs = format!("Calls the methods of one `{name}`. Returned by `Client::get`.");
    let quiet = messages::quiet();
    let declarations = quote! {
        #[doc = #docs]
        #[derive(Clone)]
        #quiet
        pub struct #client(durable::__private::Target);
    };
    let implementations = quote! {
        pub struct #posts<'a>(durable::__private::Recipient<'a>);
        pub struct #me<'a>(#posts<'a>);
        impl<'a> ::core::ops::Deref for #me<'a> {
            type Target = #posts<'a>;
            fn deref(&self) -> &#posts<'a> { &self.0 }
        }
        impl #client { #calls }
        impl<'a> #posts<'a> { #posted }
        impl<'a> #me<'a> { #steps }
        impl durable::Methods for #own {
            type Client = #client;
            type Posts<'a> = #posts<'a>;
            type OwnPosts<'a> = #me<'a>;
            const KIND_NAME: &'static str = #kind;
            fn __client(target: durable::__private::Target) -> #client { #client(target) }
            fn __posts(to: durable::__private::Recipient<'_>) -> #posts<'_> { #posts(to) }
            fn __own_posts(to: durable::__private::Recipient<'_>) -> #me<'_> { #me(#posts(to)) }
        }
    };
    (declarations, implementations)
}

/// Returns `T` if a method returns `Result<T, Failure>`, whose failure becomes that of the call.
fn value_of_result(method: &Method) -> Option<TokenStream> {
    let output = &method.output;
    let is_of_durable = quote!(#output).to_string().starts_with("durable ::");
    match syntax::arguments(output)[..] {
        _ if !syntax::is_named(output, "Result") => None,
        [value, error] if syntax::is_named(error, "Failure") => Some(quote!(#value)),
        [value] if is_of_durable => Some(quote!(#value)),
        [] if is_of_durable => Some(quote!(())),
        _ => None,
    }
}

fn call(method: &Method, own: &Type, messages: &Messages) -> TokenStream {
    let (Method { name, visibility, docs, output, .. }, reply) = (method, local("reply"));
    let unwrapped = messages.unwrap_reply(method, &reply);
    if method.attributes.subscription.is_some() {
        return subscribe(method, own, messages);
    }
    let (value, result) = match value_of_result(method) {
        Some(value) => (value, quote! { #unwrapped.map_err(::core::convert::Into::into) }),
        None => (quote!(#output), quote! { ::core::result::Result::Ok(#unwrapped) }),
    };
    if method.mistake.is_some() {
        let value = messages::stand_in_reply(method, value);
        return messages::stand_in(method, &quote!(durable::Call<#value>));
    }
    let parameters = messages::parameters(method.fields());
    let (ty, fields) = (messages.name(method), messages.wrap(method.fields()));
    let send = if is_read(method) { quote!(read) } else { quote!(change) };
    quote! {
        #(#docs)*
        #visibility fn #name(&self, #parameters) -> durable::Call<#value> {
            self.0.#send::<#own, _, _>(#ty { #fields }, |#reply| #result)
        }
    }
}

fn subscribe(method: &Method, own: &Type, messages: &Messages) -> TokenStream {
    let (Method { name, visibility, docs, output, .. }, reply) = (method, local("reply"));
    let unwrapped = messages.unwrap_reply(method, &reply);
    let (value, snapshot) = match rules::returns_result(method) {
        true => (step_value(method), quote! { #unwrapped.ok() }),
        false => (quote!(#output), quote! { ::core::option::Option::Some(#unwrapped) }),
    };
    if method.mistake.is_some() {
        let value = messages::stand_in_reply(method, value);
        return messages::stand_in(method, &quote!(durable::Subscribe<#value, ()>));
    }
    let parameters = messages::parameters(method.fields());
    let (ty, fields) = (messages.name(method), messages.wrap(method.fields()));
    quote! {
        #(#docs)*
        #visibility fn #name(&self, #parameters) -> durable::Subscribe<#value, <#own as durable::Publishes>::Event> {
            self.0.subscribe::<#own, _, _>(#ty { #fields }, |#reply| #snapshot)
        }
    }
}

fn post(method: &Method, messages: &mut Messages) -> TokenStream {
    let Method { name, visibility, docs, output, wire_name, .. } = method;
    let reply = method.fields().find(|field| field.reply.is_some());
    let given = || method.fields().filter(|field| field.reply.is_none());
    let value = reply.map_or(output, |field| &field.ty);
    let value = messages::stand_in_reply(method, quote!(#value));
    let output = match reply {
        Some(_) => quote!(durable::Then<#value>),
        None => quote!(durable::Post<'a, #value>),
    };
    if method.mistake.is_some() {
        return messages::stand_in(method, &output);
    }
    let (parameters, fields) = (messages::parameters(given()), messages.wrap(given()));
    let body = match reply {
        None => {
            let ty = messages.name(method);
            quote! { self.0.post(#wire_name, &#ty { #fields }) }
        }
        Some(reply) => {
            let (declared, field) = (messages.fields(given()), reply.name.unraw().to_string());
            quote! {
                #[derive(durable::libproc::__private::serde::Serialize)]
                #[derive(durable::libproc::__private::serde::Deserialize)]
                #[serde(crate = "durable::libproc::__private::serde")]
                struct __Given { #declared }
                self.0.then(#wire_name, &__Given { #fields }, #field)
            }
        }
    };
    quote! {
        #(#docs)*
        #visibility fn #name(&self, #parameters) -> #output { #body }
    }
}

fn step(method: &Method, messages: &Messages) -> TokenStream {
    let Method { name, visibility, docs, output, wire_name, .. } = method;
    let value = if rules::returns_result(method) { step_value(method) } else { quote!(#output) };
    let value = messages::stand_in_reply(method, value);
    let output = quote!(durable::Post<'a, #value>);
    if method.mistake.is_some() {
        return messages::stand_in(method, &output);
    }
    let parameters = messages::parameters(method.fields());
    let (ty, fields) = (messages.name(method), messages.wrap(method.fields()));
    quote! {
        #(#docs)*
        #visibility fn #name(&self, #parameters) -> #output {
            self.0.0.step(#wire_name, &#ty { #fields })
        }
    }
}
