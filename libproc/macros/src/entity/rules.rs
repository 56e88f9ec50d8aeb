//! Decides what each function of an entity's block is, and rejects those that break a rule.

use syn::spanned::Spanned as _;
use syn::{Error, ItemImpl, Type};

use crate::block::{self, Method, Receiver};
use crate::options::Options;
use crate::syntax;

/// Returns the functions that the runtime calls without a message, and the methods and steps.
pub(super) fn check(
    functions: Vec<Method>,
    block: &ItemImpl,
    options: &Options,
    errors: &mut Vec<Error>,
) -> (Vec<Method>, Vec<Method>) {
    for attribute in functions.iter().flat_map(|function| &function.spawn) {
        let text = "an entity starts with its first message: remove `#[spawn]`, or use `#[actor]`";
        errors.push(Error::new(attribute.span(), text));
    }
    let is_hook = |method: &Method| match method.name.to_string().as_str() {
        "apply" => options.event.is_some(),
        "started" | "reminded" => method.context().is_some_and(|it| syntax::is_named(it, "Scope")),
        _ => false,
    };
    let (hooks, mut methods): (Vec<_>, Vec<_>) = functions.into_iter().partition(is_hook);
    for method in methods.iter_mut().filter(|it| it.receiver == Receiver::None && it.step.is_none())
    {
        if let Some(span) = method.attributes.of_method() {
            errors.push(Error::new(
                span,
                "only a method can have this attribute: add `&self` or `&mut self`",
            ));
        }
    }
    methods.retain(|it| it.receiver != Receiver::None || it.step.is_some() || takes_step(it));
    for method in &mut methods {
        match method.step.is_some() || method.receiver == Receiver::None {
            true => check_step(method),
            false => check_method(method),
        }
        check_attributes(method, options);
        method.check_types(block);
    }
    check_offers(&mut methods);
    block::check_names(&mut methods);
    errors.extend(methods.iter().filter_map(|method| method.mistake.clone()));
    if let Some(event) =
        options.event.as_ref().filter(|_| hooks.iter().all(|it| it.name != "apply"))
    {
        let text = "events need a method that applies them: add `fn apply(&mut self, event: …)` to this block";
        errors.push(Error::new(event.span(), text));
    }
    if let Some(ninth) = options.indexes.iter().flatten().nth(8) {
        errors.push(Error::new(ninth.span(), "a kind has at most eight indexes: remove this one"));
    }
    let is_valid = |c: char| !c.is_whitespace() && !c.is_control() && !":/@".contains(c);
    if let Some(kind) = &options.kind
        && (kind.value().is_empty() || !kind.value().chars().all(is_valid))
    {
        let text = "a kind is part of URLs: use a name without `:`, `/`, `@` and spaces";
        errors.push(Error::new(kind.span(), text));
    }
    (hooks, methods)
}

/// Returns true for an `async` function with a `Step`, which was probably meant to be one.
fn takes_step(method: &Method) -> bool {
    let mut types = method.fields().map(|field| &field.ty);
    method.asyncness.is_some() && types.any(|ty| syntax::is_named(ty, "Step"))
}

fn check_method(method: &mut Method) {
    if let Some(span) = method.asyncness {
        let text =
            "methods of entities cannot wait: use a `#[step]`, a post with `.then`, or a route";
        method.reject(span, text);
    }
    if let Some(context) = method.context() {
        let is_shared =
            matches!(syntax::plain(context), Type::Reference(it) if it.mutability.is_none());
        if !is_shared || !syntax::is_named(context, "Cx") {
            method
                .reject(context.span(), "the context of a method is `&Cx<Self>`: change this type");
        }
    }
    let replies: Vec<_> = method.fields().filter_map(|it| Some((it.reply?, &it.serde))).collect();
    let mistake = match replies[..] {
        [_, (span, _), ..] => Some((span, "a method receives one reply: remove this `#[reply]`")),
        [(_, serde)] => serde.first().map(|it| {
            (it.span(), "the sender of a reply decides how it is encoded: remove this attribute")
        }),
        [] => None,
    };
    if let Some((span, text)) = mistake {
        method.reject(span, text);
    }
}

fn check_offers(methods: &mut [Method]) {
    let marked = methods.iter_mut().filter_map(|method| Some((method.attributes.offers?, method)));
    for (earlier, (span, method)) in marked.enumerate() {
        let types: Vec<_> =
            method.fields().filter(|it| it.reply.is_none()).map(|it| &it.ty).collect();
        let is_plain = method.step.is_none()
            && method.attributes.tick.is_none()
            && method.attributes.subscription.is_none();
        let fits = matches!(types[..], [ty] if syntax::is_named(ty, "Offers"))
            && method.fields().count() == 1
            && syntax::is_named(&method.output, "Offers");
        if earlier > 0 {
            method.reject(span, "one method chooses the offers: remove this attribute");
        } else if !is_plain || !fits {
            method.reject(
                span,
                "write this method as `#[offers] fn choose(&self, offers: Offers) -> Offers`",
            );
        }
    }
}

fn check_attributes(method: &mut Method, options: &Options) {
    let (tick, subscription) =
        (method.attributes.tick.map(|(span, _)| span), method.attributes.subscription);
    let Some(span) = tick.or(subscription) else { return };
    if method.step.is_some() || tick.is_some() && subscription.is_some() {
        method.reject(
            span,
            "a function is a step, a tick or a subscription: keep one of these attributes",
        );
    }
    if options.publishes.is_none() && !options.is_incomplete {
        let text = match tick {
            Some(_) => {
                "a tick runs while its entity has subscribers: add `#[entity(publishes = …)]` and a `#[subscription]`"
            }
            None => {
                "a subscription needs the type of its events: add `#[entity(publishes = …)]`, or `publishes = ()`"
            }
        };
        method.reject(span, text);
    }
    let (argument, reply) =
        (method.fields().next().map(|it| it.name.span()), method.fields().find_map(|it| it.reply));
    if let Some(span) = argument.filter(|_| tick.is_some()) {
        method.reject(span, "a tick has no caller: remove this argument");
    }
    if let Some(span) = reply {
        method.reject(span, "a subscription cannot be posted to: remove `#[reply]`");
    }
    if method.attributes.is_anonymous && !matches!(method.visibility, syn::Visibility::Public(_)) {
        method.reject(
            span,
            "only public methods are served over HTTP: add `pub`, or remove `anonymous`",
        );
    }
}

fn check_step(method: &mut Method) {
    let span = method.name.span();
    if method.step.is_none() {
        method.step = Some(span);
        method.parameters.retain(
            |it| !matches!(it, block::Parameter::Field(field) if syntax::is_named(&field.ty, "Step")),
        );
        method.reject(span, "this function takes a `Step`: add `#[step]` to it");
    }
    if method.receiver != Receiver::None {
        let text = "a step runs beside the methods of its entity, so it cannot have `self`: pass what it needs as \
                    arguments, and receive its result with `.then`";
        method.reject(span, text);
    }
    if method.asyncness.is_none() {
        method.reject(span, "a step waits for the outside: declare it as `async fn`");
    }
    if let Some(context) = method.context().filter(|it| !syntax::is_named(it, "Step")) {
        let text = "a step cannot post or change the state: take a `Step`, and receive its result with `.then`";
        method.reject(context.span(), text);
    }
    if !returns_result(method) {
        let text = "a step is repeated until it succeeds: return a `Result`, whose `Err` asks for another attempt";
        method.reject(method.output.span(), text);
    }
    let reply = method.fields().find_map(|field| field.reply);
    if let Some(span) = reply {
        method.reject(
            span,
            "a step cannot receive a reply: let a method receive it, and start the step",
        );
    }
}

/// Returns true if the return type is spelled like a `Result`.
pub(super) fn returns_result(method: &Method) -> bool {
    syntax::last_name(&method.output).is_some_and(|name| name.to_string().ends_with("Result"))
}
