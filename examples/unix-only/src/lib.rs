//! Stops the build of a program that needs Unix, before its own code causes many errors.

#[cfg(not(unix))]
compile_error!("This program needs Linux or macOS: on Windows, run `wsl --install` and build it inside WSL.");
