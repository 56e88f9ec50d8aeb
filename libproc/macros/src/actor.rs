//! `#[actor]`: a process whose messages are the methods of a block.

use proc_macro2::{Ident, TokenStream};
use quote::{format_ident, quote, quote_spanned};
use syn::spanned::Spanned as _;
use syn::{Error, ItemImpl, Type};

use crate::block::{self, Method, Receiver};
use crate::messages::{self, Messages, local};
use crate::options::Options;
use crate::{spawn, syntax};

/// Constants of the block that configure its process.
const CONSTANTS: [&str; 3] = ["CAPACITY", "OVERFLOW", "STARTS_TRACES"];

pub(crate) fn expand(options: TokenStream, mut block: ItemImpl) -> TokenStream {
    let mut errors = Vec::new();
    let options = Options::parse(options, &["protocol"], &mut errors);
    let functions = block::read(&mut block, &["Context", "AsyncContext", "Routes"]);
    let mut messages = Messages::new(quote!(libproc), options.protocol.is_some());
    let spawn = spawn::expand(&functions, &block, &mut messages, &mut errors);
    let codec = match (spawn.is_empty(), &options.protocol) {
        (true, _) => quote!(libproc::__private::codec),
        (false, None) => quote!(__actors::codec),
        // Exported messages are declared outside the scope of that import.
        (false, Some(_)) => quote!(::actors::__private::codec),
    };
    let (hooks, mut methods): (Vec<_>, Vec<_>) = functions.into_iter().partition(is_hook);
    methods.retain(|method| method.receiver != Receiver::None || method.step.is_some());
    methods.iter_mut().for_each(|method| check(method, &block));
    block::check_names(&mut methods);
    errors.extend(methods.iter().filter_map(|method| method.mistake.clone()));

    let own = &block.self_ty;
    let name = syntax::last_name(own).expect("the type was checked");
    let client = format_ident!("{name}Client");
    let protocol = options.protocol.unwrap_or_else(|| format_ident!("{name}Protocol"));
    let (mut handlers, mut calls) = (TokenStream::new(), TokenStream::new());
    for method in &methods {
        if method.mistake.is_none() {
            messages.declare(method, reply(method));
            handlers.extend(handler(method, &block, &messages));
        }
        calls.extend(call(method, &messages));
    }
    let process = process(&block, &protocol, &hooks, &mut errors);
    let (quiet, errors) = (messages::quiet(), errors.iter().map(Error::to_compile_error));
    let docs = format!("The messages of a `{name}`. Its address is a `Pid<{protocol}>`.");
    let declaration = quote! { #[doc = #docs] #quiet pub enum #protocol {} };
    let (exported, hidden) = messages.finish(&protocol, &declaration, &codec);
    let docs = format!("Sends messages to a `{name}`. Returned by `Node::at`.");
    quote! {
        #block
        #(#errors)*
        #exported
        #[doc = #docs]
        #quiet
        pub struct #client<'a, __From>(libproc::__private::Target<'a, __From, #protocol>);
        #quiet
        const _: () = {
            #hidden
            #process
            #handlers
            #spawn
            impl libproc::Methods for #protocol {
                type Client<'a, __From: 'a> = #client<'a, __From>;
                fn client<'a, __From>(
                    target: libproc::__private::Target<'a, __From, Self>,
                ) -> #client<'a, __From> {
                    #client(target)
                }
            }
            impl<'a, __From: libproc::__private::Sends> #client<'a, __From> { #calls }
        };
    }
}

/// Returns true for the functions that the runtime calls without a message.
fn is_hook(method: &Method) -> bool {
    match method.receiver {
        Receiver::None => method.name == "routes" && method.context().is_some(),
        Receiver::Shared | Receiver::Mutable => {
            ["started", "stopped"].iter().any(|name| method.name == name)
        }
    }
}

fn check(method: &mut Method, block: &ItemImpl) {
    let of_entities = method.step.or(method.fields().find_map(|field| field.reply));
    if let Some(span) = method.attributes.of_method() {
        method.reject(
            span,
            "only entities have ticks, subscriptions and offers: remove this attribute, or use `#[entity]`",
        );
    }
    if let Some(span) = of_entities {
        method.reject(span, "only entities have this attribute: remove it, and use an `async fn`");
    }
    if let Some(context) = method.context() {
        let (name, wanted) = match method.asyncness {
            Some(_) => ("AsyncContext", "an `async` method takes `&AsyncContext<Self>`"),
            None => ("Context", "a method that is not `async` takes `&mut Context<Self>`"),
        };
        let is_reference = matches!(syntax::plain(context), Type::Reference(_));
        if !syntax::is_named(context, name) || !is_reference {
            method.reject(context.span(), format!("{wanted}: change this type"));
        }
    }
    if let Some(span) = method.asyncness.filter(|_| later(method).is_some()) {
        method.reject(span, "an `async` method returns its reply: remove `async` or `Later`");
    }
    method.check_types(block);
}

/// Returns `T` for a method that returns `Later<T>`.
fn later(method: &Method) -> Option<&Type> {
    let first = syntax::arguments(&method.output).first().copied();
    first.filter(|_| syntax::is_named(&method.output, "Later"))
}

fn reply(method: &Method) -> &Type {
    later(method).unwrap_or(&method.output)
}

fn process(
    block: &ItemImpl,
    protocol: &Ident,
    hooks: &[Method],
    errors: &mut Vec<Error>,
) -> TokenStream {
    let (own, (generics, _, bounds)) = (&block.self_ty, block.generics.split_for_impl());
    let (mut of_actor, mut of_process) = (TokenStream::new(), TokenStream::new());
    for hook in hooks {
        let (name, ctx) = (&hook.name, local("ctx"));
        let argument = hook.context().map(|_| &ctx);
        if hook.asyncness.is_some() || hook.fields().next().is_some() {
            let text = format!(
                "the runtime calls `{name}`: declare it as `fn {name}(&mut self, ctx: &mut Context<Self>)`, or rename it"
            );
            errors.push(Error::new(name.span(), text));
        } else if hook.receiver == Receiver::None {
            of_process.extend(quote! {
                fn routes(#ctx: &mut libproc::http::Routes<Self>) { <#own>::#name(#ctx) }
            });
        } else {
            of_actor.extend(quote_spanned! {name.span()=>
                fn #name(&mut self, #ctx: &mut libproc::Context<Self>) { <#own>::#name(self, #argument) }
            });
        }
    }
    for (name, ty) in block::constants(block, &CONSTANTS) {
        of_process.extend(quote! { const #name: #ty = <#own>::#name; });
    }
    quote! {
        impl #generics libproc::__private::actix::Actor for #own #bounds {
            type Context = libproc::Context<Self>;
            #of_actor
        }
        impl #generics libproc::Process for #own #bounds {
            type Protocol = #protocol;
            #of_process
        }
    }
}

fn handler(method: &Method, block: &ItemImpl, messages: &Messages) -> TokenStream {
    let (own, (generics, _, bounds)) = (&block.self_ty, block.generics.split_for_impl());
    let (name, ty) = (&method.name, messages.name(method));
    let (message, ctx) = (local("message"), local("ctx"));
    let arguments = messages.arguments(method, &quote!(#ctx));
    let reply = quote! { <#ty as libproc::__private::actix::Message>::Result };
    let called = quote! { <#own>::#name(self, #arguments) };
    let mut awaited = TokenStream::new();
    let (result, body) = if method.asyncness.is_some() {
        let body = messages.wrap_reply(method, &quote! { #called.await });
        // With this span, a future that is not `Send` is reported at the method.
        let function = quote_spanned! {name.span()=> async fn handle_async };
        awaited = quote! {
            impl #generics libproc::AsyncHandler<#ty> for #own #bounds {
                #function(&mut self, #message: #ty, #ctx: &libproc::AsyncContext<Self>) -> #reply { #body }
            }
        };
        (quote!(libproc::Awaited), quote! { #ctx.handle_async(#message) })
    } else if later(method).is_some() {
        (quote!(libproc::Later<#reply>), called)
    } else if syntax::is_unit(&method.output) {
        (quote!(()), called)
    } else {
        let wrapped = messages.wrap_reply(method, &called);
        (quote!(libproc::Reply<#reply>), quote! { libproc::Reply(#wrapped) })
    };
    quote! {
        impl #generics libproc::__private::actix::Handler<#ty> for #own #bounds {
            type Result = #result;
            #[inline]
            fn handle(&mut self, #message: #ty, #ctx: &mut libproc::Context<Self>) -> #result { #body }
        }
        #awaited
    }
}

/// Returns the function of the handle for a method.
fn call(method: &Method, messages: &Messages) -> TokenStream {
    let (Method { name, visibility, docs, .. }, reply) = (method, reply(method));
    if method.mistake.is_some() {
        let reply = messages::stand_in_reply(method, quote!(#reply));
        let output = quote! { libproc::Call<libproc::__private::NotSent<__From, #reply>> };
        return messages::stand_in(method, &output);
    }
    let parameters = messages::parameters(method.fields());
    let (ty, fields, value) =
        (messages.name(method), messages.wrap(method.fields()), local("value"));
    let unwrapped = messages.unwrap_reply(method, &value);
    quote! {
        #(#docs)*
        #visibility fn #name(
            &self, #parameters
        ) -> libproc::Call<
            impl libproc::__private::Dispatch<
                Reply = <__From as libproc::__private::Sends>::Reply<#reply>,
                Error = <__From as libproc::__private::Sends>::Error,
                Asked = impl ::core::future::Future<
                    Output = ::core::result::Result<
                        <__From as libproc::__private::Sends>::Reply<#reply>,
                        <__From as libproc::__private::Sends>::Error,
                    >,
                > + ::core::marker::Send + 'static + use<__From>,
            > + use<'a, __From>,
        > {
            self.0.call(#ty { #fields }, |#value| #unwrapped)
        }
    }
}
