//! Builds Lua 5.1 from the `lua-src` crate, customized by the header `lua/shoal.h`.

#[cfg(not(feature = "lua"))]
fn main() {
    println!("cargo::rerun-if-changed=build.rs");
}

#[cfg(feature = "lua")]
fn main() {
    use std::env;
    use std::path::Path;

    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-changed=lua");
    println!("cargo::rustc-check-cfg=cfg(lua_sanitized)");
    let target = env::var("TARGET").unwrap_or_default();
    let headers = Path::new(&env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default()).join("lua");
    // `lua_src` accepts extra compiler flags only through the environment.
    let cflags = format!("CFLAGS_{target}");
    prepend_env(&cflags, " ", "-DLUA_USER_H=\"shoal.h\"");
    // Lua computes with any `int` that a script supplies, and checks for overflow afterwards, as in
    // `unpack`. The optimizer removes such checks unless signed overflow is defined to wrap.
    prepend_env(&cflags, " ", "-fwrapv");
    if env::var("CARGO_CFG_SANITIZE").is_ok_and(|sanitizers| sanitizers.contains("address")) {
        // Rust code that misuses the Lua stack causes invalid accesses only within Lua's C code.
        prepend_env(&cflags, " ", "-fsanitize=address -DLUA_USE_APICHECK");
        println!("cargo::rustc-cfg=lua_sanitized");
    }
    prepend_env("CPATH", ":", &headers.to_string_lossy());
    let mut build = lua_src::Build::new();
    if matches!(env::var("OPT_LEVEL").as_deref(), Ok("0" | "1")) {
        // Optimize Lua even in debug builds, because tests run CPU-heavy scripts.
        build.opt_level("2");
    }
    let lua = build.build(lua_src::Lua51);
    println!(
        "cargo::rustc-link-search=native={}",
        lua.lib_dir().display()
    );
    for lib in lua.libs() {
        // Link the whole archive. The linker would otherwise discard the Lua symbols, because
        // `mlua-sys`, which needs them, comes later on its command line.
        println!("cargo::rustc-link-lib=static:+whole-archive={lib}");
    }
}

#[cfg(feature = "lua")]
fn prepend_env(name: &str, separator: &str, item: &str) {
    use std::env;

    let value = match env::var(name) {
        Ok(others) if !others.is_empty() => format!("{item}{separator}{others}"),
        _ => item.to_owned(),
    };
    // SAFETY: the build script is single-threaded at this point.
    unsafe { env::set_var(name, value) };
}
