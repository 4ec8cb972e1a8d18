//! Links the resources in `cluster/windows/resources` into the program for Windows. It does nothing for other systems.
//!
//! With MSVC, `mc` and `rc` of the Windows SDK must be on the PATH, as they are in a developer prompt.

use std::env;
use std::error::Error;
use std::path::Path;
use std::process::Command;

const RESOURCES: &str = "cluster/windows/resources";
/// The stack of the main thread, as on Linux. The parser of the command line needs more than the default of Windows.
const STACK_BYTES: usize = 8 * 1024 * 1024;
/// GNU ld imports every function that winsafe declares, even if nothing calls it. Windows does not start a program
/// with an import that it lacks; Wine does. So these lead to `abort`. `tests/systems/windows/imports` looks for more.
const UNUSED_IMPORTS: [&str; 11] = [
    // winsafe looks for these in the wrong library.
    "CheckTokenCapability",
    "FillRect",
    "GetGuiResources",
    "GetSysColorBrush",
    // Windows Server 2016 does not have these.
    "GetDialogDpiChangeBehavior",
    "GetDiskSpaceInformationW",
    "GetThreadDpiHostingBehavior",
    "GetWindowDpiHostingBehavior",
    "InheritWindowMonitor",
    "SetDialogDpiChangeBehavior",
    "SetThreadDpiHostingBehavior",
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=src/build.rs");
    if env::var("CARGO_CFG_TARGET_OS")? != "windows" {
        return Ok(());
    }
    println!("cargo::rerun-if-changed={RESOURCES}");
    let (sources, out) = (env::current_dir()?.join(RESOURCES), env::var("OUT_DIR")?);
    let out = Path::new(&out);
    let numbers = ["MAJOR", "MINOR", "PATCH"].map(|part| env::var(format!("CARGO_PKG_VERSION_{part}")));
    let numbers = numbers.into_iter().collect::<Result<Vec<_>, _>>()?.join(",");
    let text = env::var("CARGO_PKG_VERSION")?;
    std::fs::write(out.join("version.h"), format!("#define NUMBERS {numbers},0\n#define TEXT \"{text}\"\n"))?;
    // All in one directory: the tools differ in how they search for files.
    for source in sources.read_dir()? {
        let source = source?;
        std::fs::copy(source.path(), out.join(source.file_name()))?;
    }
    let (linked, stack) = if env::var("CARGO_CFG_TARGET_ENV")? == "msvc" {
        run(out, "mc", &["events.mc"])?;
        run(out, "rc", &["/nologo", "strongroom.rc"])?;
        ("strongroom.res", format!("/STACK:{STACK_BYTES}"))
    } else {
        let prefix = if cfg!(windows) { "" } else { "x86_64-w64-mingw32-" };
        run(out, &format!("{prefix}windmc"), &["events.mc"])?;
        run(out, &format!("{prefix}windres"), &["strongroom.rc", "strongroom.o"])?;
        for name in UNUSED_IMPORTS {
            println!("cargo::rustc-link-arg-bins=-Wl,--wrap={name},--defsym=__wrap_{name}=abort");
        }
        ("strongroom.o", format!("-Wl,--stack,{STACK_BYTES}"))
    };
    println!("cargo::rustc-link-arg-bins={}", out.join(linked).display());
    println!("cargo::rustc-link-arg-bins={stack}");
    Ok(())
}

fn run(directory: &Path, tool: &str, arguments: &[&str]) -> Result<(), String> {
    match Command::new(tool).args(arguments).current_dir(directory).status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("{tool} failed: {status}")),
        Err(error) => Err(format!("{tool} must be on the PATH: {error}")),
    }
}
