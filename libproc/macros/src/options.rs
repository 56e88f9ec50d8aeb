//! The options in the parentheses of an attribute.

use proc_macro2::{Ident, TokenStream};
use syn::meta::ParseNestedMeta;
use syn::parse::{Parse, Parser as _};
use syn::{Error, Expr, LitStr, Member, Token, Type};

#[derive(Default)]
pub(crate) struct Options {
    /// Name under which the protocol and its messages are exported. `None`: they are hidden.
    pub(crate) protocol: Option<Ident>,
    pub(crate) kind: Option<LitStr>,
    pub(crate) version: Option<Expr>,
    pub(crate) event: Option<Type>,
    pub(crate) publishes: Option<Type>,
    pub(crate) transient: Option<Vec<Member>>,
    pub(crate) indexes: Option<Vec<Expr>>,
    /// True if an error has hidden some options.
    pub(crate) is_incomplete: bool,
}

/// Reads the list in the parentheses of an option.
fn list<T: Parse>(option: &ParseNestedMeta<'_>) -> syn::Result<Vec<T>> {
    let content;
    syn::parenthesized!(content in option.input);
    Ok(content.parse_terminated(T::parse, Token![,])?.into_iter().collect())
}

impl Options {
    /// Reads the options with `known` names. After an error, those before it are returned.
    pub(crate) fn parse(tokens: TokenStream, known: &[&str], errors: &mut Vec<Error>) -> Options {
        let mut options = Options::default();
        let parser = syn::meta::parser(|meta| {
            let name = known.iter().find(|name| meta.path.is_ident(name));
            let is_repeated = match name.copied() {
                Some("protocol") => options.protocol.replace(meta.value()?.parse()?).is_some(),
                Some("kind") => options.kind.replace(meta.value()?.parse()?).is_some(),
                Some("version") => options.version.replace(meta.value()?.parse()?).is_some(),
                Some("event") => options.event.replace(meta.value()?.parse()?).is_some(),
                Some("publishes") => options.publishes.replace(meta.value()?.parse()?).is_some(),
                Some("transient") => options.transient.replace(list(&meta)?).is_some(),
                Some("indexes") => options.indexes.replace(list(&meta)?).is_some(),
                _ => {
                    let form = |name: &&str| match *name {
                        "transient" | "indexes" => format!("`{name}(…)`"),
                        _ => format!("`{name} = …`"),
                    };
                    let known = known.iter().map(form).collect::<Vec<_>>().join(", ");
                    return Err(meta.error(format!("unknown option: expected {known}")));
                }
            };
            match is_repeated {
                true => Err(meta.error("this option is given twice: remove one")),
                false => Ok(()),
            }
        });
        let error = parser.parse2(tokens).err();
        options.is_incomplete = error.is_some();
        errors.extend(error);
        options
    }
}
