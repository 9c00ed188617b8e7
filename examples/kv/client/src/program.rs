use std::path::PathBuf;

/// Returns a path at which this program can be started again, even if a build or an update has replaced its
/// file meanwhile.
///
/// # Errors
/// Returns an error if the system doesn't tell the path.
pub fn this_program() -> std::io::Result<PathBuf> {
    let path = std::env::current_exe()?;
    // Linux keeps a replaced file until its processes end, and adds " (deleted)" to its path. This link has
    // the number of the process, so that other programs such as `nsenter` can follow it.
    let running = PathBuf::from(format!("/proc/{}/exe", std::process::id()));
    Ok(if !path.exists() && running.exists() { running } else { path })
}
