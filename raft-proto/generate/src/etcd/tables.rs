//! Generates the tables by which `raft_etcd::json` converts messages.

use std::fmt::Write;

use protox::prost_reflect::{FieldDescriptor, FileDescriptor, Kind, MessageDescriptor};

use super::{Outcome, snake_case};

/// Returns the code of the list of calls, and of a table for each message that they use.
pub(super) fn code(file: &FileDescriptor) -> Outcome<String> {
    let option = |name| file.extensions().find(|it| it.name() == name).ok_or(format!("`{name}` is missing"));
    let (path, package) = (option("path")?, option("grpc_package")?);
    let mut code = "\nuse super::{Call, Field, Fields, Kind};\n".to_owned();
    let mut used = Vec::new();
    writeln!(code, "\npub(super) static CALLS: &[Call] = &[")?;
    for service in file.services() {
        let options = service.options();
        let package = options.get_extension(&package);
        let package = package.as_str().filter(|name| !name.is_empty()).unwrap_or(file.package_name());
        for method in service.methods() {
            let options = method.options();
            let paths = options.get_extension(&path);
            for path in paths.as_list().into_iter().flatten().filter_map(|path| path.as_str()) {
                writeln!(code, "    Call {{\n        path: {path:?},")?;
                writeln!(code, "        method: \"/{package}.{}/{}\",", service.name(), method.name())?;
                writeln!(code, "        request: {},", table(method.input(), &mut used))?;
                writeln!(code, "        response: {},\n    }},", table(method.output(), &mut used))?;
            }
        }
    }
    writeln!(code, "];")?;
    // The list grows while the fields are written.
    let mut written = 0;
    while let Some(message) = used.get(written).cloned() {
        written += 1;
        writeln!(code, "\nstatic {}: Fields = &[", table(message.clone(), &mut used))?;
        for field in message.fields() {
            let constructor = if field.is_list() { "list" } else { "single" };
            let (number, name, kind) = (field.number(), field.name(), kind(&field, &mut used)?);
            writeln!(code, "    Field::{constructor}({number}, {name:?}, Kind::{kind}),")?;
        }
        writeln!(code, "];")?;
    }
    Ok(code)
}

/// Returns the name of a message's table, and adds the message to `used`.
fn table(message: MessageDescriptor, used: &mut Vec<MessageDescriptor>) -> String {
    let name = snake_case(message.name()).to_ascii_uppercase();
    if !used.contains(&message) {
        used.push(message);
    }
    name
}

/// Returns the field's variant of `Kind` in raft-etcd.
fn kind(field: &FieldDescriptor, used: &mut Vec<MessageDescriptor>) -> Outcome<String> {
    Ok(match field.kind() {
        Kind::Bool if !field.is_list() => "Bool".to_owned(),
        Kind::Int64 if !field.is_list() => "Int64".to_owned(),
        Kind::Uint32 if !field.is_list() => "Uint32".to_owned(),
        Kind::Uint64 if !field.is_list() => "Uint64".to_owned(),
        Kind::Bytes => "Bytes".to_owned(),
        Kind::String => "Text".to_owned(),
        // The table has no numbers, so the values must count from 0.
        Kind::Enum(of) if of.values().zip(0..).all(|(value, number)| value.number() == number) => {
            format!("Enum(&{:?})", of.values().map(|value| value.name().to_owned()).collect::<Vec<_>>())
        }
        Kind::Message(of) => format!("Message(&{})", table(of, used)),
        _ => return Err(format!("the type of {} has no JSON form", field.full_name()).into()),
    })
}
