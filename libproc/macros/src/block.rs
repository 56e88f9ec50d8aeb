//! Reads the methods of an `impl` block, and checks the rules that actors and entities share.

use proc_macro2::{Ident, Span};
use quote::format_ident;
use syn::ext::IdentExt as _;
use syn::spanned::Spanned as _;
use syn::{
    Attribute, Error, Expr, ExprLit, FnArg, ImplItem, ImplItemFn, ItemImpl, Lit, LitStr, Meta, Pat,
    ReceiverKind, ReturnType, Type, Visibility,
};

use crate::entity::attributes::Attributes;
use crate::syntax;

/// Advice for a function that was probably not meant to be a message.
const HELPER: &str = "or move this method to another `impl` block, if it is a helper";

/// A function in the block.
pub(crate) struct Method {
    pub(crate) name: Ident,
    /// Name of its message on the wire and in the store.
    pub(crate) wire_name: String,
    pub(crate) visibility: Visibility,
    pub(crate) docs: Vec<Attribute>,
    pub(crate) receiver: Receiver,
    /// Position of `async`.
    pub(crate) asyncness: Option<Span>,
    /// Position of `#[step]`.
    pub(crate) step: Option<Span>,
    /// Its `#[spawn]` attributes.
    pub(crate) spawn: Vec<Attribute>,
    pub(crate) attributes: Attributes,
    /// The type in its `Ok`, if that has the name `Promise`. `output` then has the value of the promise.
    pub(crate) promise: Option<Type>,
    pub(crate) parameters: Vec<Parameter>,
    pub(crate) output: Type,
    /// First mistake in its signature. It then has no message.
    pub(crate) mistake: Option<Error>,
    /// True if it has type parameters or lifetimes, so that its signature cannot be repeated without them.
    pub(crate) is_generic: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Receiver {
    None,
    Shared,
    Mutable,
}

pub(crate) enum Parameter {
    /// Provided by the runtime, such as `&Cx<Self>`.
    Context(Type),
    Field(Field),
}

/// A parameter that is a field of the message.
pub(crate) struct Field {
    pub(crate) name: Ident,
    pub(crate) ty: Type,
    /// Its `#[serde(…)]` attributes.
    pub(crate) serde: Vec<Attribute>,
    /// Position of `#[reply]`.
    pub(crate) reply: Option<Span>,
}

impl Method {
    pub(crate) fn fields(&self) -> impl Iterator<Item = &Field> + Clone {
        self.parameters.iter().filter_map(|parameter| match parameter {
            Parameter::Field(field) => Some(field),
            Parameter::Context(_) => None,
        })
    }

    pub(crate) fn context(&self) -> Option<&Type> {
        self.parameters.iter().find_map(|parameter| match parameter {
            Parameter::Context(ty) => Some(ty),
            Parameter::Field(_) => None,
        })
    }

    /// Records a mistake, unless the method already has one.
    pub(crate) fn reject(&mut self, span: Span, text: impl std::fmt::Display) {
        self.mistake.get_or_insert_with(|| Error::new(span, text));
    }

    /// Rejects signatures whose values cannot be sent. `own`: the block of the method.
    pub(crate) fn check_types(&mut self, own: &ItemImpl) {
        let is_open = |ty: &Type| {
            let mut parameters = own.generics.type_params();
            syntax::mentions(ty, "impl")
                || parameters.any(|it| syntax::mentions(ty, &it.ident.to_string()))
        };
        let types = self.fields().map(|field| (&field.ty, "an argument"));
        let mistake = types.chain([(&self.output, "a reply")]).find_map(|(ty, what)| {
            let advice = match (is_open(ty), syntax::borrows(ty)) {
                (true, _) => "so it cannot be generic: use a concrete type",
                (_, true) => "so it cannot borrow: use an owned type such as `String` or `Vec<T>`",
                (false, false) => return None,
            };
            Some((ty.span(), format!("{what} is sent between machines, {advice}, {HELPER}")))
        });
        let is_generic = self.fields().map(|it| &it.ty).chain([&self.output]).any(is_open);
        self.is_generic |= is_generic;
        if let Some((span, text)) = mistake {
            self.reject(span, text);
        }
    }
}

/// Returns the functions of a block, and removes the attributes that only these macros know. `contexts`: the names of
/// the types that the runtime provides.
pub(crate) fn read(block: &mut ItemImpl, contexts: &[&str]) -> Vec<Method> {
    let own = (*block.self_ty).clone();
    let functions = block.items.iter_mut().filter_map(|item| match item {
        ImplItem::Fn(function) => Some(read_method(function, &own, contexts)),
        _ => None,
    });
    functions.collect()
}

/// Returns the constants of a block that have one of these names, with their types.
pub(crate) fn constants<'a>(block: &'a ItemImpl, names: &[&str]) -> Vec<(&'a Ident, &'a Type)> {
    let constants = block.items.iter().filter_map(|item| match item {
        ImplItem::Const(it) if names.iter().any(|name| it.ident == name) => {
            Some((&it.ident, &it.ty))
        }
        _ => None,
    });
    constants.collect()
}

/// Rejects methods whose messages have the name of an earlier one.
pub(crate) fn check_names(methods: &mut [Method]) {
    for at in 0..methods.len() {
        let (earlier, [method, ..]) = methods.split_at_mut(at) else { continue };
        if let Some(first) = earlier.iter().find(|it| it.wire_name == method.wire_name) {
            let text = format!(
                "the message of `{}` already has the name `{}`: give this one another with `#[name(\"…\")]`",
                first.name, first.wire_name
            );
            method.reject(method.name.span(), text);
        }
    }
}

fn take(attributes: &mut Vec<Attribute>, name: &str) -> Vec<Attribute> {
    attributes.extract_if(.., |attribute| attribute.path().is_ident(name)).collect()
}

fn read_method(function: &mut ImplItemFn, own: &Type, contexts: &[&str]) -> Method {
    let signature = &mut function.sig;
    let docs = function.attrs.iter().filter(|attribute| attribute.path().is_ident("doc"));
    let mut method = Method {
        name: signature.ident.clone(),
        wire_name: syntax::upper_camel_case(&signature.ident.unraw().to_string()),
        visibility: function.vis.clone(),
        docs: docs.cloned().collect(),
        receiver: Receiver::None,
        asyncness: signature.asyncness.map(|keyword| keyword.span),
        step: function
            .attrs
            .iter()
            .find(|it| it.path().is_ident("step"))
            .map(|attribute| attribute.span()),
        attributes: Attributes::default(),
        promise: None,
        spawn: take(&mut function.attrs, "spawn"),
        parameters: Vec::new(),
        output: match &signature.output {
            ReturnType::Default => syn::parse_quote_spanned!(signature.ident.span()=> ()),
            ReturnType::Type(_, ty) => syntax::without_self(ty, own),
        },
        mistake: None,
        is_generic: !signature.generics.params.is_empty(),
    };
    if method.is_generic {
        let text = format!("a message cannot be generic: use concrete, owned types, {HELPER}");
        method.reject(signature.generics.span(), text);
    }
    if let Some(condition) = function.attrs.iter().find(|it| it.path().is_ident("cfg")) {
        let text = format!("all builds must have the same messages: remove `#[cfg]`, {HELPER}");
        method.reject(condition.span(), text);
    }
    for attribute in function.attrs.extract_if(.., |attribute| Attributes::knows(attribute)) {
        if let Err(error) = method.attributes.read(&attribute) {
            method.mistake.get_or_insert(error);
        }
    }
    for attribute in take(&mut function.attrs, "name") {
        match wire_name(&attribute) {
            Some(name) => method.wire_name = name,
            None => method.reject(attribute.span(), "expected a name such as `#[name(\"Add\")]`"),
        }
    }
    for input in &mut signature.inputs {
        read_parameter(input, own, contexts, &mut method);
    }
    method
}

fn wire_name(attribute: &Attribute) -> Option<String> {
    let name = match &attribute.meta {
        Meta::NameValue(pair) => match &pair.value {
            Expr::Lit(ExprLit { lit: Lit::Str(name), .. }) => name.value(),
            _ => return None,
        },
        _ => attribute.parse_args::<LitStr>().ok()?.value(),
    };
    syn::parse_str::<Ident>(&name).is_ok().then_some(name)
}

fn read_parameter(input: &mut FnArg, own: &Type, contexts: &[&str], method: &mut Method) {
    let typed = match input {
        FnArg::Typed(typed) => typed,
        FnArg::Receiver(receiver) => {
            method.receiver = match receiver.kind {
                ReceiverKind::Reference(_, _, None) => Receiver::Shared,
                ReceiverKind::Reference(_, _, Some(_)) => Receiver::Mutable,
                _ => {
                    let text = format!("the state outlives a message: use `&mut self`, {HELPER}");
                    method.reject(receiver.span(), text);
                    Receiver::Mutable
                }
            };
            return;
        }
    };
    let reply = take(&mut typed.attrs, "reply").first().map(|attribute| attribute.span());
    let (serde, ty) = (take(&mut typed.attrs, "serde"), syntax::without_self(&typed.ty, own));
    // A type of the program can have the same name as a context, but not its argument, and it is not a reference.
    let is_marked = matches!(syntax::plain(&ty), Type::Reference(_))
        || syntax::mentions(&typed.ty, "Self")
        || method.step.is_some();
    if is_marked && contexts.iter().any(|name| syntax::is_named(&ty, name)) {
        return method.parameters.push(Parameter::Context(ty));
    }
    let name = match &*typed.pat {
        // An argument that a later version no longer uses keeps its name on the wire.
        Pat::Ident(pattern) => {
            let text = pattern.ident.to_string();
            let used = text.strip_prefix('_').and_then(|it| syn::parse_str::<Ident>(it).ok());
            let mut name = used.unwrap_or_else(|| pattern.ident.clone());
            name.set_span(pattern.ident.span());
            name
        }
        other => {
            let text = "an argument is sent under its name: replace this pattern by a name";
            method.reject(other.span(), text);
            format_ident!("argument{}", method.parameters.len())
        }
    };
    method.parameters.push(Parameter::Field(Field { name, ty, serde, reply }));
}
