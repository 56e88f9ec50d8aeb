//! Describes the public methods for OpenAPI. Without the feature `openapi` of `durable`, the result is discarded.

use proc_macro2::TokenStream;
use quote::quote;
use syn::ext::IdentExt as _;
use syn::{Expr, ExprLit, Lit, Meta, Token, Visibility, punctuated::Punctuated};

use crate::block::{Field, Method};
use crate::messages::local;
use crate::options::Options;

fn argument(Field { name, ty, serde, .. }: &Field) -> TokenStream {
    let (mut name, mut is_optional, mut schema) = (
        name.unraw().to_string(),
        false,
        quote!(durable::__private::openapi::Schemas::<#ty>::SCHEMA),
    );
    let lists = serde
        .iter()
        .filter_map(|it| it.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated).ok());
    for option in lists.flatten() {
        match (option.path().get_ident().map(ToString::to_string).as_deref(), &option) {
            (
                Some("rename"),
                Meta::NameValue(syn::MetaNameValue {
                    value: Expr::Lit(ExprLit { lit: Lit::Str(text), .. }),
                    ..
                }),
            ) => {
                name = text.value();
            }
            (Some("default"), _) => is_optional = true,
            (Some("with" | "deserialize_with" | "flatten"), _) => {
                schema = quote!(::core::option::Option::None)
            }
            _ => {}
        }
    }
    quote! { Argument { name: #name, schema: #schema, is_optional: #is_optional } }
}

/// Returns `Entity::describe`.
pub(super) fn describe<'a>(
    methods: impl Iterator<Item = &'a Method>,
    options: &Options,
) -> TokenStream {
    let (operations, api) = (local("operations"), quote!(durable::__private::openapi));
    let event = options.publishes.as_ref().map_or(quote!(()), |event| quote!(#event));
    let public =
        methods.filter(|it| it.step.is_none() && matches!(it.visibility, Visibility::Public(_)));
    let added = public.map(|method| {
        let (name, output) = (method.name.unraw().to_string(), &method.output);
        let docs = method.docs.iter().filter_map(|it| Some(&it.meta.require_name_value().ok()?.value));
        let arguments = method.fields().map(argument);
        quote! {
            #api::add(#operations, #api::Operation {
                name: #name,
                docs: &[#(#docs),*],
                arguments: ::std::vec![#(#api::#arguments),*],
                reply: [#api::Schemas::<#output>::SCHEMA, #api::Schemas::<#output>::OK, #api::Schemas::<#output>::ERR],
                event: #api::Schemas::<#event>::SCHEMA,
            });
        }
    });
    quote! {
        durable::__private::with_openapi! {
            fn describe(#operations: &mut dyn ::core::any::Any) {
                use #api::WithoutSchema as _;
                #(#added)*
            }
        }
    }
}
