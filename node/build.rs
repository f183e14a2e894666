//! Records the optimization level, so that the program can say whether it is the shipped build.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let level = std::env::var_os("OPT_LEVEL").expect("cargo sets it for build scripts");
    println!("cargo::rustc-env=OPT_LEVEL={}", level.display());
}
