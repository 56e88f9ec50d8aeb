//! The options in the parentheses of an attribute.

use proc_macro2::{Ident, TokenStream};
use syn::parse::Parser as _;
use syn::{Error, Expr, LitStr, Type};

#[derive(Default)]
pub(crate) struct Options {
    /// Name under which the protocol and its messages are exported. `None`: they are hidden.
    pub(crate) protocol: Option<Ident>,
    pub(crate) kind: Option<LitStr>,
    pub(crate) version: Option<Expr>,
    pub(crate) event: Option<Type>,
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
                _ => {
                    let known = known.join(" = …`, `");
                    return Err(meta.error(format!("unknown option: expected `{known} = …`")));
                }
            };
            match is_repeated {
                true => Err(meta.error("this option is given twice: remove one")),
                false => Ok(()),
            }
        });
        errors.extend(parser.parse2(tokens).err());
        options
    }
}
