//! An attribute that shortens the build of Quorate's own crates. It is not public API.

use proc_macro::TokenStream;
use quote::{format_ident, quote};
use syn::visit_mut::{self, VisitMut};
use syn::{
    FnArg, Ident, ImplItem, ImplItemFn, ItemImpl, Lifetime, Path, TypePath, parse_macro_input,
    parse_quote,
};

/// Marks the `impl` of an `#[async_trait]`. It applies that attribute, and then [`macro@cache_send_proofs`].
#[proc_macro_attribute]
pub fn async_impl(_: TokenStream, input: TokenStream) -> TokenStream {
    let block = parse_macro_input!(input as ItemImpl);
    quote!(#[::async_trait::async_trait] #[::quorate_macros::cache_send_proofs] #block).into()
}

/// Makes an `impl` quicker to compile, without changing what it does. Put it below `#[async_trait]`.
///
/// `async_trait` gives each method bounds such as `'life0: 'async_trait`. Under such bounds rustc
/// (1.95) does not cache its proofs of `Send` and `Sync`, so for every method it walks again through
/// all the types and futures that the method can reach.
///
/// This attribute moves each body into a private method that has one lifetime and no bounds. The
/// trait's method returns that method's future. The type must belong to the calling crate.
#[proc_macro_attribute]
pub fn cache_send_proofs(_: TokenStream, input: TokenStream) -> TokenStream {
    let mut block = parse_macro_input!(input as ItemImpl);
    let Some((trait_path, _)) = &block.trait_ else {
        return quote!(compile_error!("expected `impl Trait for Type`");).into();
    };
    let mut bodies = Vec::new();
    for item in &mut block.items {
        if let ImplItem::Fn(method) = item
            && is_movable(method)
        {
            bodies.push(move_body(method, trait_path));
        }
    }
    let (generics, _, bounds) = block.generics.split_for_impl();
    let self_type = &block.self_ty;
    quote!(#block impl #generics #self_type #bounds { #(#bodies)* }).into()
}

/// Returns whether `async_trait` has rewritten the method, and has added all of its generic parameters.
fn is_movable(method: &ImplItemFn) -> bool {
    let generics = &method.sig.generics;
    let added = generics.lifetimes().filter(|param| is_added(&param.lifetime)).count();
    added > 0 && added == generics.params.len()
}

fn is_added(lifetime: &Lifetime) -> bool {
    let name = lifetime.ident.to_string();
    name == "async_trait" || name.strip_prefix("life").is_some_and(|n| n.parse::<u8>().is_ok())
}

/// Makes `method` call a new private method that has its body, and returns the new method.
fn move_body(method: &mut ImplItemFn, trait_path: &Path) -> ImplItemFn {
    // Two traits of one type may have methods of the same name.
    let prefix: String = trait_path.segments.iter().map(|part| part.ident.to_string()).collect();
    let name = format_ident!("__{}_{}", prefix.to_lowercase(), method.sig.ident);
    let mut moved = method.clone();
    moved.sig.ident = name.clone();
    moved.sig.generics = parse_quote!(<'async_trait>);
    OutsideTrait(trait_path).visit_signature_mut(&mut moved.sig);
    OutsideTrait(trait_path).visit_block_mut(&mut moved.block);

    let arguments = method.sig.inputs.iter_mut().enumerate().map(|(position, input)| match input {
        FnArg::Receiver(receiver) => Ident::from(receiver.self_token),
        FnArg::Typed(typed) => {
            let argument = format_ident!("argument_{position}");
            typed.pat = parse_quote!(#argument);
            argument
        }
    });
    method.block = parse_quote!({ Self::#name(#(#arguments),*) });
    // The expected lints have moved with the body.
    method.attrs.retain(|attribute| !attribute.path().is_ident("expect"));
    moved
}

/// Adapts a method of this trait to an inherent `impl`, where it has a single lifetime.
struct OutsideTrait<'a>(&'a Path);

impl VisitMut for OutsideTrait<'_> {
    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if is_added(lifetime) {
            *lifetime = parse_quote!('async_trait);
        }
    }

    fn visit_type_path_mut(&mut self, path: &mut TypePath) {
        visit_mut::visit_type_path_mut(self, path);
        let segments = &path.path.segments;
        if segments.len() == 2 && segments[0].ident == "Self" {
            let (trait_path, associated) = (self.0, &segments[1]);
            *path = parse_quote!(<Self as #trait_path>::#associated);
        }
    }

    /// A nested item has its own `Self` and lifetimes.
    fn visit_item_mut(&mut self, _: &mut syn::Item) {}
}
