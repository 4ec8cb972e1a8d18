//! The build script of the crates whose assertions the tests rely on. It turns those on in the `dev` profile.
//!
//! The profile's own `debug-assertions` would also add the standard library's checks of unsafe code to every generic
//! function. We have no unsafe code, and those checks make both compiling and running up to a third slower.

fn main() {
    println!("cargo::rerun-if-changed=../assertions.rs");
    if std::env::var("PROFILE").is_ok_and(|profile| profile == "debug") {
        println!("cargo::rustc-cfg=debug_assertions");
    }
}
