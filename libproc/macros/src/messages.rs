//! Declares the messages of methods, and converts between them and the arguments.
//!
//! Hidden messages wrap their fields and replies in `Checked`, which compiles for any type, and a separate line reports
//! each type that cannot be sent. Exported messages have the plain types, like those of `protocol!`.

use std::collections::BTreeSet;

use proc_macro2::{Ident, Span, TokenStream};
use quote::{ToTokens as _, format_ident, quote, quote_spanned};
use syn::Type;
use syn::spanned::Spanned as _;

use crate::block::{Field, Method, Parameter};
use crate::syntax;

pub(crate) struct Messages {
    /// Path of the crate `libproc`.
    libproc: TokenStream,
    is_exported: bool,
    /// Types that are checked, each once.
    checked: BTreeSet<String>,
    checks: TokenStream,
    declarations: TokenStream,
}

/// Returns the name of a variable that cannot collide with an argument of the user.
pub(crate) fn local(name: &str) -> Ident {
    Ident::new(name, Span::mixed_site())
}

impl Messages {
    pub(crate) fn new(libproc: TokenStream, is_exported: bool) -> Messages {
        let (checks, declarations) = (TokenStream::new(), TokenStream::new());
        Messages { libproc, is_exported, checked: BTreeSet::new(), checks, declarations }
    }

    /// Returns the name of the struct of a message. That of a hidden one must not shadow a type of the program.
    pub(crate) fn name(&self, method: &Method) -> Ident {
        let prefix = if self.is_exported && method.step.is_none() { "" } else { "__Method" };
        format_ident!("{prefix}{}", method.wire_name)
    }

    /// Returns `ty` in its wrapper. `check` is `argument` or `reply`, and `span` where the user has written the type.
    pub(crate) fn checked(&mut self, ty: &TokenStream, check: &str, span: Span) -> TokenStream {
        let libproc = &self.libproc;
        if self.checked.insert(ty.to_string()) {
            let function = Ident::new(check, span);
            self.checks
                .extend(quote_spanned! {span=> const _: fn() = __checks::#function::<#ty>; });
        }
        let is_valid = format_ident!("IS_{}", check.to_uppercase());
        quote! { #libproc::__private::Checked<#ty, { #libproc::__private::Probe::<#ty>::#is_valid }> }
    }

    /// Attributes of serde need the plain type, and can replace its traits.
    fn is_plain(&self, field: &Field) -> bool {
        self.is_exported || !field.serde.is_empty()
    }

    /// The runtime recognizes `()` and `Later` by their types.
    fn has_plain_reply(&self, method: &Method) -> bool {
        let output = &method.output;
        self.is_exported || syntax::is_unit(output) || syntax::is_named(output, "Later")
    }

    /// Returns the fields of a struct, separated by commas.
    pub(crate) fn fields<'a>(&mut self, fields: impl Iterator<Item = &'a Field>) -> TokenStream {
        let fields = fields.map(|field| {
            let Field { name, serde, ty, .. } = field;
            let ty = match self.is_plain(field) {
                true => ty.to_token_stream(),
                false => self.checked(&ty.to_token_stream(), "argument", ty.span()),
            };
            quote! { #(#serde)* #name: #ty }
        });
        quote! { #(#fields),* }
    }

    /// Adds the message of a method to the protocol.
    pub(crate) fn declare(&mut self, method: &Method, reply: &Type) {
        let (name, wire_name, docs) = (self.name(method), &method.wire_name, &method.docs);
        let fields = self.fields(method.fields());
        // The reply of a hidden message may be a private type.
        let visibility = self.is_exported.then(|| quote! { #(#docs)* pub });
        let reply = match self.has_plain_reply(method) {
            true => reply.to_token_stream(),
            false => self.checked(&reply.to_token_stream(), "reply", reply.span()),
        };
        let declaration = quote! { #visibility struct #name = (#wire_name) { #fields } -> #reply; };
        self.declarations.extend(declaration);
    }

    /// Returns the fields of a struct expression, from variables with their names.
    pub(crate) fn wrap<'a>(&self, fields: impl Iterator<Item = &'a Field>) -> TokenStream {
        let libproc = &self.libproc;
        let fields = fields.map(|field| match (&field.name, self.is_plain(field)) {
            (name, true) => quote! { #name },
            (name, false) => quote! { #name: #libproc::__private::Checked(#name) },
        });
        quote! { #(#fields),* }
    }

    /// Returns the arguments for the call of a method, from the variable `message`.
    pub(crate) fn arguments(&self, method: &Method, context: &TokenStream) -> TokenStream {
        let message = local("message");
        let arguments = method.parameters.iter().map(|parameter| match parameter {
            Parameter::Context(_) => context.clone(),
            Parameter::Field(field) => match (&field.name, self.is_plain(field)) {
                (name, true) => quote! { #message.#name },
                (name, false) => quote! { #message.#name.0 },
            },
        });
        quote! { #(#arguments),* }
    }

    /// Returns the reply of a message, from the value that its method has returned.
    pub(crate) fn wrap_reply(&self, method: &Method, value: &TokenStream) -> TokenStream {
        let libproc = &self.libproc;
        match self.has_plain_reply(method) {
            true => value.clone(),
            false => quote! { #libproc::__private::Checked(#value) },
        }
    }

    /// The inverse of [`wrap_reply`](Messages::wrap_reply).
    pub(crate) fn unwrap_reply(&self, method: &Method, reply: &Ident) -> TokenStream {
        match self.has_plain_reply(method) {
            true => quote! { #reply },
            false => quote! { #reply.0 },
        }
    }

    /// Returns the items for the module of the block, and the hidden ones. `protocol` is its documented declaration.
    /// `codec` is the path of the module that encodes the messages.
    pub(crate) fn finish(
        self,
        name: &Ident,
        protocol: &TokenStream,
        codec: &TokenStream,
    ) -> (TokenStream, TokenStream) {
        let Messages { libproc, checks, declarations, .. } = self;
        let messages =
            quote! { #libproc::protocol! { @messages #name [#codec] { #declarations } } };
        let checks = quote! {
            use #libproc::__private::{self as __checks, Unchecked as _};
            #checks
        };
        match self.is_exported {
            true => (quote! { #protocol #messages }, checks),
            false => (protocol.clone(), quote! { #checks #messages }),
        }
    }
}

/// Returns the parameters of a function of a handle.
pub(crate) fn parameters<'a>(fields: impl Iterator<Item = &'a Field>) -> TokenStream {
    let fields = fields.map(|Field { name, ty, .. }| quote! { #name: #ty });
    quote! { #(#fields),* }
}

/// Returns the function of a handle for a method with a mistake, so that its callers cause no further errors. It never
/// runs.
pub(crate) fn stand_in(method: &Method, output: &TokenStream) -> TokenStream {
    let Method { name, visibility, .. } = method;
    let fields = method.fields().filter(|field| field.reply.is_none());
    let parameters = fields.map(|Field { ty, .. }| match method.is_generic {
        true => quote! { _: impl Sized },
        false => quote! { _: #ty },
    });
    quote! { #visibility fn #name(&self, #(#parameters),*) -> #output { ::core::unreachable!() } }
}

/// Returns the reply of a method in a [`stand_in`].
pub(crate) fn stand_in_reply(method: &Method, reply: TokenStream) -> TokenStream {
    if method.is_generic { quote!(()) } else { reply }
}

/// Returns the attribute that silences lints which only concern generated code.
pub(crate) fn quiet() -> TokenStream {
    quote! {
        #[allow(
            dead_code, missing_docs, non_camel_case_types, private_interfaces, unreachable_pub, unused_imports,
            unused_variables, clippy::all, clippy::pedantic
        )]
    }
}
