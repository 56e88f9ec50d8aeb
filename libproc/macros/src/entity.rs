//! `#[entity]`: a durable actor whose messages are the methods of a block.

pub(crate) mod attributes;
mod handles;
mod openapi;
mod promises;
mod rules;

use proc_macro2::{Ident, TokenStream};
use quote::{format_ident, quote, quote_spanned};
use syn::ext::IdentExt as _;
use syn::spanned::Spanned as _;
use syn::{Error, ItemImpl, Type, Visibility};

use self::attributes::{Attributes, Needs};
use crate::block::{self, Method, Receiver};
use crate::messages::{self, Messages, local};
use crate::options::Options;
use crate::syntax;

/// Constants of the block that configure its kind.
const CONSTANTS: [&str; 6] = ["KIND", "VERSION", "IDLE", "REPLIES", "NAMED_REPLIES", "SQL"];

pub(crate) fn expand(options: TokenStream, mut block: ItemImpl) -> TokenStream {
    let mut errors = Vec::new();
    let options = Options::parse(
        options,
        &["kind", "version", "event", "protocol", "publishes", "transient", "indexes"],
        &mut errors,
    );
    let functions = block::read(&mut block, &["Cx", "Step", "Scope"]);
    if !block.generics.params.is_empty() {
        let text = "each kind of entities is one type: remove the generic parameters";
        let error = Error::new(block.generics.span(), text).into_compile_error();
        return quote! { #block #error };
    }
    let (hooks, mut methods) = rules::check(functions, &block, &options, &mut errors);
    let mut checks: TokenStream = methods.iter_mut().map(promises::rewrite).collect();

    let own = &*block.self_ty;
    let name = syntax::last_name(own).expect("the type was checked");
    let mut messages = Messages::new(quote!(durable::libproc), options.protocol.is_some());
    let valid = || methods.iter().filter(|method| method.mistake.is_none());
    let mut handlers = TokenStream::new();
    for method in valid().filter(|method| method.step.is_none()) {
        messages.declare(method, &method.output);
        handlers.extend(handler(method, own, &messages));
    }
    let (step_types, steps): (TokenStream, TokenStream) =
        valid().filter(|it| it.step.is_some()).map(|it| step(it, own, &mut messages)).unzip();
    let stored: TokenStream = valid().map(|it| stored_arguments(it, &mut messages)).collect();
    let table: Vec<_> =
        valid().filter(|method| method.step.is_none()).map(|it| describe(it, &messages)).collect();
    let step_options = valid().filter(|method| method.step.is_some()).map(step_options);
    let api = openapi::describe(valid(), &options);
    checks.extend(valid().map(check_refusal));
    checks.extend(valid().filter(|it| it.attributes.offers.is_some()).map(|it| scheduler(it, own)));
    let (features, beside) = features(&block, &options, &mut messages);
    let kind = kind(&block, name, &options);
    let (client, handles) = handles::write(name, own, &kind, &methods, &mut messages);

    let protocol = options.protocol.clone().unwrap_or_else(|| format_ident!("__{name}Protocol"));
    let settings = settings(&block, &kind, &options, &hooks);
    let (quiet, errors) = (messages::quiet(), errors.iter().map(Error::to_compile_error));
    let docs = match options.protocol {
        Some(_) => {
            let text = format!("The messages of a `{name}`.");
            quote!(#[doc = #text])
        }
        None => quote!(#[doc(hidden)]),
    };
    let (exported, hidden) = messages.finish(
        &protocol,
        &quote! { #docs #quiet pub enum #protocol {} },
        &quote!(durable::__private::codec),
    );
    let (step_name, body, reply) = (local("name"), local("body"), local("reply"));
    let header = quote_spanned! {own.span()=> impl durable::entities::Entity for #own };
    quote! {
        #block
        #(#errors)*
        #exported
        #client
        #quiet
        const _: () = {
            // Any other name would hide a type of the program.
            use durable::__private::probes::{
                Infallible as _, NotAResult as _, NotSync as _, Outcome as __Outcome, Returned as __Returned,
                WithCauses as _, WithDebug as _, WithDisplay as _, WithoutText as _,
            };
            #hidden
            #header {
                type Protocol = #protocol;
                const METHODS: ::core::option::Option<&'static [durable::__private::Method]> =
                    ::core::option::Option::Some(&[#(#table),*]);
                const STEPS: &'static [durable::__private::StepOptions] = &[#(#step_options),*];
                #settings
                #features
                #api
                fn prepare_step(#step_name: &str, #body: &[u8]) -> durable::__private::PreparedStep {
                    match #step_name {
                        #steps
                        _ => durable::__private::unknown_step(#step_name),
                    }
                }
                fn stored_arguments(
                    #step_name: &str, #reply: ::core::option::Option<&str>,
                ) -> ::core::option::Option<durable::__private::Decoder<'static>> {
                    match (#step_name, #reply) {
                        #stored
                        _ => ::core::option::Option::None,
                    }
                }
            }
            #checks
            #beside
            #step_types
            #handlers
            #handles
        };
    }
}

/// Returns the expression for the name of the kind.
fn kind(block: &ItemImpl, name: &Ident, options: &Options) -> TokenStream {
    let (own, default) = (&block.self_ty, syntax::snake_case(&name.unraw().to_string()));
    match (&options.kind, block::constants(block, &["KIND"]).is_empty()) {
        (Some(kind), _) => quote!(#kind),
        (None, false) => quote!(<#own>::KIND),
        (None, true) => quote!(#default),
    }
}

/// Returns the items of `Entity` that the options, the constants and the hooks determine.
fn settings(
    block: &ItemImpl,
    kind: &TokenStream,
    options: &Options,
    hooks: &[Method],
) -> TokenStream {
    let (own, constants) = (&block.self_ty, block::constants(block, &CONSTANTS));
    let has = |wanted: &str| constants.iter().any(|(name, _)| *name == wanted);
    let hook = |wanted: &str| hooks.iter().find(|hook| hook.name == wanted).map(|hook| &hook.name);
    let forwarded = constants.iter().map(|(name, ty)| quote! { const #name: #ty = <#own>::#name; });
    let mut items: TokenStream = forwarded.collect();
    if options.kind.is_some() || !has("KIND") {
        items.extend(quote! { const KIND: &'static str = #kind; });
    }
    if let Some(version) = &options.version {
        items.extend(quote! { const VERSION: u32 = #version; });
    }
    // Callers that use the exported messages choose their own ids, and rely on the longer default.
    if !has("REPLIES") && options.protocol.is_none() {
        items.extend(
            quote! { const REPLIES: ::core::time::Duration = durable::__private::REPLIES; },
        );
    }
    let (event, scope, reminder) = (local("event"), local("scope"), local("name"));
    let event_type = options.event.as_ref().map(|ty| quote!(#ty));
    let event_type = event_type.unwrap_or(quote!(durable::__private::NoEvent));
    let apply = hook("apply").map(|name| quote! { <#own>::#name(self, #event) });
    let scope_type = quote! { &mut durable::entities::Scope<'_, Self> };
    let started = hook("started").map(|name| {
        quote! { fn started(&mut self, #scope: #scope_type) { <#own>::#name(self, #scope) } }
    });
    let reminded = match hook("reminded") {
        Some(name) => quote! { <#own>::#name(self, #reminder, #scope) },
        None => quote! { durable::__private::unknown_reminder(#reminder) },
    };
    let handles_reminders = hook("reminded").is_some();
    quote! {
        #items
        const HANDLES_REMINDERS: bool = #handles_reminders;
        const HAS_CELL: bool = durable::__private::probes::State::<#own>::HAS_CELL;
        type Event = #event_type;
        fn apply(&mut self, #event: #event_type) { #apply }
        #started
        fn reminded(&mut self, #reminder: &str, #scope: #scope_type) { #reminded }
    }
}

/// Returns the items of `Entity` for subscriptions, transient fields and indexes, and those beside it.
fn features(
    block: &ItemImpl,
    options: &Options,
    messages: &mut Messages,
) -> (TokenStream, TokenStream) {
    let (own, mut items, mut beside) = (&block.self_ty, TokenStream::new(), TokenStream::new());
    if let Some(event) = &options.publishes {
        let (checked, bytes) =
            (messages.checked(&quote!(#event), "reply", event.span()), local("event"));
        items.extend(quote! {
            const PUBLISHED: ::core::option::Option<durable::__private::Decoder<'static>> =
                ::core::option::Option::Some(durable::__private::decoder::<#checked>);
            fn published_json(#bytes: &[u8]) -> durable::__private::Json {
                durable::__private::event_json::<#checked>(#bytes)
            }
        });
        beside.extend(quote! {
            impl durable::Publishes for #own {
                type Event = #event;
                type __Checked = #checked;
                fn __wrap(#bytes: #event) -> #checked { durable::libproc::__private::Checked(#bytes) }
                fn __unwrap(#bytes: #checked) -> #event { #bytes.0 }
            }
        });
        // Without subscriptions, the constant may be the program's own.
        for (name, ty) in block::constants(block, &["RETAINED_EVENTS"]) {
            items.extend(quote_spanned! {ty.span()=> const #name: u64 = <#own>::#name; });
        }
    }
    if let Some(fields) = &options.transient {
        let (other, names) =
            (local("other"), fields.iter().map(|field| quote!(#field).to_string()));
        items.extend(quote! {
            const TRANSIENT: &'static [&'static str] = &[#(#names),*];
            fn swap_transient(&mut self, #other: &mut Self) {
                #(durable::__private::swap_field(self, #other, |state| &mut state.#fields);)*
            }
        });
    }
    if let Some(indexes) = &options.indexes {
        // Each index is named once, so that a mistake is reported once.
        let erased = indexes.iter().map(|index| {
            quote_spanned! {index.span()=> durable::__private::erased(&#index) }
        });
        let (count, names) = (indexes.len(), (0..indexes.len()).map(|at| quote!(__INDEXES[#at].1)));
        let text = "two indexes have the same name: rename one";
        let distinct = quote_spanned! {indexes.last().map_or(own.span(), |it| it.span())=>
            const _: () = ::core::assert!(
                durable::__private::are_distinct(<#own as durable::entities::Entity>::INDEXES), #text
            );
        };
        beside.extend(quote! {
            const __INDEXES: [(&dyn durable::__private::AnyIndex<#own>, &str); #count] = [#(#erased),*];
            #distinct
        });
        items.extend(quote! {
            const INDEXES: &'static [&'static str] = &[#(#names),*];
            fn index_entries(&self) -> ::std::collections::BTreeSet<::std::string::String> {
                __INDEXES.iter().filter_map(|(index, _)| index.entry(self)).collect()
            }
        });
    }
    (items, beside)
}

/// Returns the implementation of `Scheduler` for a method with `#[offers]`.
fn scheduler(method: &Method, own: &Type) -> TokenStream {
    let (name, client, offers) = (&method.name, local("client"), local("offers"));
    quote! {
        impl durable::tasks::Scheduler for #own {
            fn __choose(
                #client: &Self::Client, #offers: durable::tasks::Offers,
            ) -> durable::Call<durable::tasks::Offers> {
                #client.#name(#offers)
            }
        }
    }
}

/// Returns the entry of a step in `Entity::STEPS`.
fn step_options(method: &Method) -> TokenStream {
    let (name, attributes) = (&method.wire_name, &method.attributes);
    let (timeout_ms, is_cancellable) = (attributes.timeout_ms(), attributes.is_cancellable);
    let workers = attributes.needs.as_ref().map(|Needs { cpus, mem_mib, gpus, constraints }| {
        quote! {
            .in_workers(durable::__private::Needs {
                cpus: #cpus, mem_mib: #mem_mib, gpus: #gpus, constraints: &[#(#constraints),*],
            })
        }
    });
    let concurrency = match attributes.concurrency() {
        Some(limit) => quote!(::core::option::Option::Some(#limit)),
        None => quote!(::core::option::Option::None),
    };
    quote! { durable::__private::StepOptions::new(#name, #timeout_ms, #concurrency, #is_cancellable) #workers }
}

/// Returns the check that the `Err` of a subscription has a status. Empty for other methods.
fn check_refusal(method: &Method) -> TokenStream {
    let output = &method.output;
    if method.attributes.subscription.is_none() || !rules::returns_result(method) {
        return TokenStream::new();
    }
    let text = "a subscription is refused with a status: return `Failure`, or implement `ResponseError` for the error";
    quote_spanned! {output.span()=>
        const _: () = ::core::assert!(
            __Returned::<#output>::IS_FALLIBLE || __Returned::<#output>::DESCRIBE_ERROR.is_some(), #text
        );
    }
}

/// Returns true if a method can change nothing, so that its calls need no stored reply.
fn is_read(method: &Method) -> bool {
    method.receiver == Receiver::Shared && method.context().is_none()
}

/// Returns the entry of a method in `Entity::METHODS`.
fn describe(method: &Method, messages: &Messages) -> TokenStream {
    let Method { wire_name, output, .. } = method;
    let (name, is_read) = (method.name.unraw().to_string(), is_read(method));
    let is_public = matches!(method.visibility, Visibility::Public(_));
    let Attributes { tick, subscription, is_anonymous, .. } = method.attributes;
    let tick = tick.map(|(_, every_ms)| quote!(.tick(#every_ms)));
    let subscription = subscription.map(|_| quote!(.subscription(#is_anonymous)));
    let promise = method.promise.as_ref().map(|promise| {
        let (is_promise, ty) = (promises::is_promise(promise), messages.name(method));
        let reply = quote!(<#ty as durable::libproc::prelude::Message>::Result);
        quote!(.promise(#is_promise, durable::__private::decoder::<#reply>))
    });
    quote! {
        durable::__private::Method::new(#name, #wire_name)
            .public(#is_public)
            .read(#is_read)
            .fallible(__Returned::<#output>::IS_FALLIBLE)
            .errors(__Returned::<#output>::DESCRIBE_ERROR)
            #tick #subscription #promise
    }
}

fn handler(method: &Method, own: &Type, messages: &Messages) -> TokenStream {
    let (name, ty) = (&method.name, messages.name(method));
    let (message, scope, cx, value) =
        (local("message"), local("scope"), local("cx"), local("value"));
    let arguments = messages.arguments(method, &quote!(&#cx));
    let error = local("error");
    let wrapped = messages.wrap_reply(method, &quote!(#value));
    let begin = if method.receiver == Receiver::Mutable { quote!(change) } else { quote!(read) };
    let reply = quote!(<#ty as durable::libproc::prelude::Message>::Result);
    let call = quote! {
        let #cx = durable::__private::#begin(self, #scope);
        let #value = <#own>::#name(self, #arguments);
        let #error = (&&&&&__Outcome(&#value)).error_text();
    };
    let finish = quote! {
        let #value: #reply = #wrapped;
        durable::__private::finish::<Self, #ty>(self, #scope, #cx, #error, &#value);
    };
    let parameters =
        quote! { &mut self, #message: #ty, #scope: &mut durable::entities::Scope<'_, Self> };
    let items = match method.promise.as_ref().map(promises::is_promise) {
        None => quote! { fn on(#parameters) -> #reply { #call #finish #value } },
        Some(is_promise) => quote! {
            const RETURNS_PROMISE: bool = #is_promise;
            fn respond(#parameters) -> durable::libproc::Soon<#reply> {
                #call
                let #value = match #value.map(durable::__private::Promised::<#is_promise>::into_value) {
                    ::core::result::Result::Ok(::core::result::Result::Err(id)) => {
                        return durable::__private::finish_promised::<Self, #ty>(self, #scope, #cx, id);
                    }
                    ::core::result::Result::Ok(::core::result::Result::Ok(it)) => ::core::result::Result::Ok(it),
                    ::core::result::Result::Err(it) => ::core::result::Result::Err(it),
                };
                #finish
                durable::libproc::Soon::Now(#value)
            }
        },
    };
    // The bound always holds. It keeps a state without its derives from being reported again for each method.
    quote! {
        impl durable::entities::On<#ty> for #own where for<'__any> #own: durable::entities::Entity { #items }
    }
}

/// Returns the struct with the arguments of a step, and its arm in `Entity::prepare_step`.
fn step(method: &Method, own: &Type, messages: &mut Messages) -> (TokenStream, TokenStream) {
    let (Method { name, wire_name, output, .. }, ty) = (method, messages.name(method));
    let (message, step, value, body) =
        (local("message"), local("step"), local("value"), local("body"));
    let fields = messages.fields(method.fields());
    let is_borrowed = matches!(method.context().map(syntax::plain), Some(Type::Reference(_)));
    let context = if is_borrowed { quote!(&#step) } else { quote!(#step) };
    let arguments = messages.arguments(method, &context);
    let checked = messages.checked(&step_value(method), "reply", output.span());
    let declaration = quote! {
        #[derive(durable::libproc::__private::serde::Serialize, durable::libproc::__private::serde::Deserialize)]
        #[serde(crate = "durable::libproc::__private::serde")]
        struct #ty { #fields }
    };
    // With this span, a future that is not `Send` is reported at the step.
    let attempt = quote_spanned! {name.span()=>
        ::std::boxed::Box::pin(async move {
            let #value = <#own>::#name(#arguments).await;
            let error = (&&&&&__Outcome(&#value)).error_text();
            let #value = #value.ok().map(|it| -> #checked { durable::libproc::__private::Checked(it) });
            durable::__private::step_outcome(#value, error)
        })
    };
    let arm = quote! {
        #wire_name => durable::__private::prepare_step(#body, |#message: #ty, #step| #attempt),
    };
    (declaration, arm)
}

/// Returns the arm in `Entity::stored_arguments` of a step, or of a method with `#[reply]`. Empty for other methods.
fn stored_arguments(method: &Method, messages: &mut Messages) -> TokenStream {
    let reply = match method.fields().find(|field| field.reply.is_some()) {
        Some(field) => {
            let name = field.name.unraw().to_string();
            quote!(::core::option::Option::Some(#name))
        }
        None if method.step.is_some() => quote!(::core::option::Option::None),
        None => return TokenStream::new(),
    };
    let wire_name = &method.wire_name;
    let fields = messages.fields(method.fields().filter(|field| field.reply.is_none()));
    quote! {
        (#wire_name, #reply) => {
            #[derive(durable::libproc::__private::serde::Serialize, durable::libproc::__private::serde::Deserialize)]
            #[serde(crate = "durable::libproc::__private::serde")]
            struct __Stored { #fields }
            ::core::option::Option::Some(durable::__private::decoder::<__Stored>)
        }
    }
}

/// Returns the type of the value in the `Ok` of a step.
fn step_value(method: &Method) -> TokenStream {
    let output = &method.output;
    quote_spanned! {output.span()=> <#output as durable::__private::StepResult>::Value }
}
