//! Questions about types and names, as far as their spelling answers them.

use proc_macro2::{Group, Ident, TokenStream, TokenTree};
use quote::ToTokens;
use syn::{GenericArgument, PathArguments, PathSegment, Type};

/// Returns a type without the parentheses around it, also the invisible ones that `macro_rules!` adds.
pub(crate) fn plain(ty: &Type) -> &Type {
    match ty {
        Type::Group(group) => plain(&group.elem),
        Type::Paren(paren) => plain(&paren.elem),
        other => other,
    }
}

fn last_segment(ty: &Type) -> Option<&PathSegment> {
    match plain(ty) {
        Type::Path(path) => path.path.segments.last(),
        _ => None,
    }
}

/// Returns `Vec` for `std::vec::Vec<u8>`.
pub(crate) fn last_name(ty: &Type) -> Option<&Ident> {
    last_segment(ty).map(|segment| &segment.ident)
}

/// Returns true if a type, or the one that it refers to, has this name.
pub(crate) fn is_named(ty: &Type, name: &str) -> bool {
    match plain(ty) {
        Type::Reference(reference) => is_named(&reference.elem, name),
        other => last_name(other).is_some_and(|last| last == name),
    }
}

pub(crate) fn is_unit(ty: &Type) -> bool {
    matches!(plain(ty), Type::Tuple(tuple) if tuple.elems.is_empty())
}

/// Returns `K` and `V` for `HashMap<K, V>`.
pub(crate) fn arguments(ty: &Type) -> Vec<&Type> {
    let Some(PathArguments::AngleBracketed(list)) = last_segment(ty).map(|it| &it.arguments) else {
        return Vec::new();
    };
    let types = list.args.iter().filter_map(|argument| match argument {
        GenericArgument::Type(ty) => Some(ty),
        _ => None,
    });
    types.collect()
}

/// Returns true if a type contains a token for which `matches` returns true.
fn contains(tokens: TokenStream, matches: &dyn Fn(&TokenTree) -> bool) -> bool {
    tokens.into_iter().any(|token| match &token {
        TokenTree::Group(group) => contains(group.stream(), matches),
        other => matches(other),
    })
}

/// Returns true if a type contains a reference or a lifetime.
pub(crate) fn borrows(ty: &Type) -> bool {
    let matches =
        |token: &TokenTree| matches!(token, TokenTree::Punct(it) if "&'".contains(it.as_char()));
    contains(ty.to_token_stream(), &matches)
}

/// Returns true if a type contains this name or keyword.
pub(crate) fn mentions(ty: &Type, name: &str) -> bool {
    contains(ty.to_token_stream(), &|token| matches!(token, TokenTree::Ident(it) if it == name))
}

/// Returns a type with `own` in place of `Self`, for use outside of its `impl` block.
pub(crate) fn without_self(ty: &Type, own: &Type) -> Type {
    fn replace(tokens: TokenStream, own: &Type) -> TokenStream {
        let replaced = tokens.into_iter().map(|token| match token {
            TokenTree::Ident(name) if name == "Self" => {
                let moved = own.to_token_stream().into_iter().map(|mut token| {
                    token.set_span(name.span());
                    token
                });
                moved.collect()
            }
            TokenTree::Group(group) => {
                let mut inner = Group::new(group.delimiter(), replace(group.stream(), own));
                inner.set_span(group.span());
                inner.into_token_stream()
            }
            other => other.into_token_stream(),
        });
        replaced.collect()
    }
    syn::parse2(replace(ty.to_token_stream(), own)).unwrap_or_else(|_| ty.clone())
}

/// Returns `AddItem` for `add_item`. Must not change: the result is stored with posted messages.
pub(crate) fn upper_camel_case(name: &str) -> String {
    let words = name.split('_').flat_map(|word| {
        let mut letters = word.chars();
        letters.next().into_iter().flat_map(char::to_uppercase).chain(letters)
    });
    words.collect()
}

/// Returns `http_session` for `HTTPSession`. Must not change: the result names stored entities.
pub(crate) fn snake_case(name: &str) -> String {
    let letters: Vec<char> = name.chars().collect();
    let mut snake = String::new();
    for (at, letter) in letters.iter().enumerate() {
        let before = at.checked_sub(1).map(|before| letters[before]);
        let starts_word = before.is_some_and(|before| {
            let ends_acronym = letters.get(at + 1).is_some_and(|next| next.is_lowercase());
            letter.is_uppercase() && before != '_' && (!before.is_uppercase() || ends_acronym)
        });
        if starts_word {
            snake.push('_');
        }
        snake.extend(letter.to_lowercase());
    }
    snake
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_names_follow_from_the_names_in_rust() {
        let kinds = ["Account", "ShoppingCart", "HTTPSession", "UserID", "S3Bucket", "A_B"];
        let expected = ["account", "shopping_cart", "http_session", "user_id", "s3_bucket", "a_b"];
        assert_eq!(kinds.map(snake_case), expected);
        let messages = ["deposit", "add_item", "_private", "to_v2"].map(upper_camel_case);
        assert_eq!(messages, ["Deposit", "AddItem", "Private", "ToV2"]);
    }
}
