//! The macro that defines an extension.

/// Defines a static [`Extension`](crate::Extension). The [module](mod@crate::extension) has an example.
///
/// The first item describes the extension:
///
/// | Field | Meaning |
/// | --- | --- |
/// | `name`, `version` | The name and the version number in `MODULE LIST` |
/// | `category` | The lowercase name of a new ACL category, which contains all of the commands |
/// | `types` | The [value types](crate::extension::ValueType) that the commands store |
///
/// Each further item is a command: a one-line summary, the name of its handler, its syntax and its
/// fields. The handler is a `fn(&mut Call<'_>) -> Result<(), Error>` that no other command uses.
///
/// The syntax determines the arity, the positions of the keys and the reply to `COMMAND DOCS`. It
/// consists of `KEYWORDS`, `arguments`, `[optional]`, `(one | other)` and `repeated...` parts. An
/// argument can have a type, as in `count:integer` and `target:key`; one named `key` is a key.
/// To name a group in `COMMAND DOCS`, write `pair=(name amount:integer)...`; otherwise its name
/// derives from its first word. Subcommands are not supported.
///
/// | Field | Meaning |
/// | --- | --- |
/// | `flags` | [Command flags](crate::command::CommandFlags): `write` or `readonly`, `denyoom` if the command can use more memory, and `fast` if it takes constant time. `admin`, `noscript`, `movablekeys`, `skip_monitor` and `skip_slowlog` are also allowed. |
/// | `keys` | The [flags](crate::command::KeyFlags) of each key in the syntax, as in `"RW update, RO access"`. ACL rules require read permission for `access`, and write permission for `insert`, `update` and `delete`. |
/// | `rules` | [Key specifications](crate::command::KeySpec), instead of `keys`, for keys at other positions |
/// | `arity`, `acl` | The arity and further ACL categories, if the syntax and the flags do not imply them |
/// | `tips` | Hints for clients and tools. With `module_replay:exact`, `shoal import` replays the command of a Redis module with the same `name`, instead of copying its keys again. |
/// | `since`, `cost` | The first version and the time complexity, for `COMMAND DOCS` |
///
/// The summary is required. Invalid syntax and an unknown flag are compile errors that quote the
/// syntax or the flag. An invalid type name does not compile either, nor does a declaration that
/// would bypass a check, such as a changed key for which no write permission is required:
///
/// ```compile_fail,E0080
/// # fn set(_: &mut shoal_keyspace::extension::Call<'_>) -> Result<(), shoal_keyspace::extension::Error> { Ok(()) }
/// shoal_keyspace::extension! {
///     static NOTES { name: "notes", version: 1, category: "note", types: [] }
///     /// Stores a note.
///     fn set "NOTE.SET key text" { flags: "write", keys: "RW access" }
/// }
/// ```
#[macro_export]
macro_rules! extension {
    (
        $(#[$attribute:meta])*
        $visibility:vis static $extension:ident {
            name: $name:expr, version: $version:expr, category: $category:expr,
            // The undocumented field `__valkey` serves the extensions that come with a node.
            types: [$($type:ty),* $(,)?] $(, __valkey: $valkey:expr)? $(,)?
        }
        $(#[doc = $summary:literal] fn $handler:ident $syntax:literal {
            $($field:ident: $value:expr),* $(,)?
        })+
    ) => {
        $(#[$attribute])*
        $visibility static $extension: $crate::Extension = {
            // The names of these items must not hide those that the caller's expressions use.
            #[allow(non_camel_case_types)]
            enum __Index { $($handler),+ }
            const __COUNT: usize = [$($syntax),+].len();

            static __ENTRIES: [$crate::shoal_commands::rows::Entry; __COUNT] = [$({
                let mut entry = $crate::shoal_commands::rows::BLANK;
                entry.syntax = $syntax;
                entry.summary = $summary;
                entry.group = $crate::command::Group::Module;
                $(entry.$field = $value;)*
                entry
            }),+];
            $crate::shoal_commands::compile_rows!(static __ROWS = __ENTRIES);

            static __DESCRIBED: [$crate::shoal_commands::Command; __COUNT] =
                __ROWS.commands([(); __COUNT], &__DESCRIBED);
            static __EXECUTED: [$crate::command::CommandSpec; __COUNT] = __ROWS.commands(
                [$($crate::command::Handler::Keyspace(|ctx| {
                    let spec = &__DESCRIBED[__Index::$handler as usize];
                    $crate::extension::private::run(ctx, spec, $handler);
                })),+],
                &__EXECUTED,
            );
            static __TYPES: &[$crate::extension::private::Loader] =
                &[$($crate::extension::private::Loader::of::<$type>()),*];
            $crate::Extension::define($name, $version, $category, __TYPES, &__DESCRIBED, &__EXECUTED)
                $(.with_valkey_check($valkey))?
        };
    };
}
