//! Contexts: structs that borrow a subset of the fields of [`DataPlane`].
//!
//! Code that coordinates several components takes a context instead of the whole data plane. The
//! context's declaration then lists all the state that the code can read or change.
//!
//! Passing a context to a function that is not inlined writes each of its references to the stack.
//! Methods that run for every command and usually return at once are therefore `#[inline(always)]`.

use super::DataPlane;
use super::clients::{Clients, acl::Access, pause::Pause, pubsub::PubSub};
use super::stats::timing::Timing;

/// Implements `From<&mut DataPlane>` for references to single fields, so that a command handler
/// that needs only one field can take it directly as its parameter.
macro_rules! components {
    ($($field:ident: $component:ty),*) => {$(
        impl<'a> From<&'a mut DataPlane> for &'a mut $component {
            fn from(plane: &'a mut DataPlane) -> Self {
                &mut plane.$field
            }
        }
    )*};
}

components! { access: Access, clients: Clients, pause: Pause, pubsub: PubSub, timing: Timing }

/// Declares a context: a struct that borrows some of the fields of [`DataPlane`].
///
/// ```text
/// context! {
///     /// The state that `MONITOR` needs.
///     pub(crate) struct MonitorContext from DataPlane, OtherContext<'_> {
///         mut { clients: Clients, monitors: Monitors }
///         ref { settings: Settings }
///     }
/// }
/// ```
///
/// The result is `MonitorContext<'a>`, with a `&'a mut` field for each `mut` entry and a `&'a`
/// field for each `ref` entry. `MonitorContext::of(parent)` and `parent.into()` borrow the fields
/// of the same names from any of the parents after `from`. A context without a `mut` section is
/// `Copy`, and needs only a shared reference to its parent.
macro_rules! context {
    ($(#[$meta:meta])* $vis:vis struct $name:ident from $($parent:ty),+ {
        ref $shared:tt
    }) => {
        context!(@struct [$(#[$meta])* #[derive(Clone, Copy)]] $vis $name [] {} $shared);
        $(context!(@from $name [] $parent, {} $shared);)+
        $(context!(@from $name [mut] $parent, {} $shared);)+
    };
    ($(#[$meta:meta])* $vis:vis struct $name:ident from $($parent:ty),+ {
        mut $exclusive:tt
    }) => {
        context!($(#[$meta])* $vis struct $name from $($parent),+ { mut $exclusive ref {} });
    };
    ($(#[$meta:meta])* $vis:vis struct $name:ident from $($parent:ty),+ {
        mut $exclusive:tt ref $shared:tt
    }) => {
        context!(@struct [$(#[$meta])*] $vis $name [mut] $exclusive $shared);
        $(context!(@from $name [mut] $parent, $exclusive $shared);)+
    };
    (@struct [$($attribute:tt)*] $vis:vis $name:ident [$($mut:tt)?]
        { $($exclusive:ident: $exclusive_type:ty),* $(,)? }
        { $($shared:ident: $shared_type:ty),* $(,)? }
    ) => {
        $($attribute)*
        $vis struct $name<'a> {
            $($vis $exclusive: &'a mut $exclusive_type,)*
            $($vis $shared: &'a $shared_type,)*
        }

        impl<'a> $name<'a> {
            /// Creates this context by borrowing its fields from `parent`.
            #[allow(dead_code, reason = "the dispatcher uses `From`")]
            #[inline(always)]
            $vis fn of<P>(parent: &'a $($mut)? P) -> Self where Self: From<&'a $($mut)? P> {
                Self::from(parent)
            }
        }
    };
    (@from $name:ident [$($mut:tt)?] $parent:ty,
        { $($exclusive:ident: $exclusive_type:ty),* $(,)? }
        { $($shared:ident: $shared_type:ty),* $(,)? }
    ) => {
        impl<'a> From<&'a $($mut)? $parent> for $name<'a> {
            #[inline(always)]
            fn from(parent: &'a $($mut)? $parent) -> Self {
                Self {
                    $($exclusive: &mut parent.$exclusive,)*
                    $($shared: &parent.$shared,)*
                }
            }
        }
    };
}
