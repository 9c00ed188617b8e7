//! Generates a Rust type, with prost's attributes, for each message, `oneof` and enum.

use std::fmt::Write;

use protox::prost_reflect::{
    EnumDescriptor, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, OneofDescriptor,
};

use super::{Outcome, pascal_case, snake_case};

/// Returns the code of all types in the file.
pub(super) fn code(file: &FileDescriptor) -> Outcome<String> {
    let mut code = Code { file, text: "\nuse bytes::Bytes;\n".to_owned() };
    file.messages().try_for_each(|message| code.message(&message))?;
    file.enums().try_for_each(|enumeration| code.enumeration(&enumeration))?;
    Ok(code.text)
}

struct Code<'a> {
    file: &'a FileDescriptor,
    text: String,
}

impl Code<'_> {
    /// Writes the comment of the item at `path` as documentation.
    fn comment(&mut self, indent: &str, path: &[i32]) -> Outcome {
        let source = self.file.file_descriptor_proto().source_code_info.as_ref();
        let location =
            source.and_then(|source| source.location.iter().find(|location| location.path == path));
        for line in location.map_or("", |location| location.leading_comments()).lines() {
            writeln!(self.text, "{indent}///{line}")?;
        }
        Ok(())
    }

    fn message(&mut self, message: &MessageDescriptor) -> Outcome {
        writeln!(self.text)?;
        self.comment("", message.path())?;
        writeln!(self.text, "#[derive({}, prost::Message)]", traits(message.fields()))?;
        writeln!(self.text, "pub struct {} {{", message.name())?;
        for field in message.fields() {
            match field.containing_oneof() {
                None => self.field(&field)?,
                Some(oneof) if oneof.fields().next() == Some(field) => self.oneof_field(&oneof)?,
                Some(_) => {}
            }
        }
        writeln!(self.text, "}}")?;
        message.oneofs().try_for_each(|oneof| self.oneof(&oneof))?;
        message.child_enums().try_for_each(|enumeration| self.enumeration(&enumeration))
    }

    fn field(&mut self, field: &FieldDescriptor) -> Outcome {
        let (encoding, rust) = types(field)?;
        let (label, rust) = match field.kind() {
            _ if field.is_list() => (", repeated", format!("Vec<{rust}>")),
            Kind::Message(_) => (", optional", format!("Option<{rust}>")),
            _ => ("", rust),
        };
        let name = if field.name() == "type" { "r#type".to_owned() } else { snake_case(field.name()) };
        self.comment("    ", field.path())?;
        writeln!(self.text, "    #[prost({encoding}{label}, tag = \"{}\")]", field.number())?;
        Ok(writeln!(self.text, "    pub {name}: {rust},")?)
    }

    fn oneof_field(&mut self, oneof: &OneofDescriptor) -> Outcome {
        let rust = pascal_case(oneof.name());
        let tags: Vec<_> = oneof.fields().map(|field| field.number().to_string()).collect();
        self.comment("    ", oneof.path())?;
        writeln!(self.text, "    #[prost(oneof = \"{rust}\", tags = \"{}\")]", tags.join(", "))?;
        Ok(writeln!(self.text, "    pub {}: Option<{rust}>,", oneof.name())?)
    }

    fn oneof(&mut self, oneof: &OneofDescriptor) -> Outcome {
        writeln!(self.text, "\n/// The kinds of [`{}::{}`].", oneof.parent_message().name(), oneof.name())?;
        writeln!(self.text, "#[derive({}, prost::Oneof)]", traits(oneof.fields()))?;
        writeln!(self.text, "pub enum {} {{", pascal_case(oneof.name()))?;
        for field in oneof.fields() {
            let (encoding, rust) = types(&field)?;
            self.comment("    ", field.path())?;
            writeln!(self.text, "    #[prost({encoding}, tag = \"{}\")]", field.number())?;
            writeln!(self.text, "    {}({rust}),", pascal_case(field.name()))?;
        }
        Ok(writeln!(self.text, "}}")?)
    }

    fn enumeration(&mut self, enumeration: &EnumDescriptor) -> Outcome {
        writeln!(self.text)?;
        self.comment("", enumeration.path())?;
        let traits = "Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord";
        writeln!(self.text, "#[derive({traits}, prost::Enumeration)]\n#[repr(i32)]")?;
        writeln!(self.text, "pub enum {} {{", enumeration.name())?;
        for value in enumeration.values() {
            self.comment("    ", value.path())?;
            writeln!(self.text, "    {} = {},", pascal_case(value.name()), value.number())?;
        }
        Ok(writeln!(self.text, "}}")?)
    }
}

/// Returns the type of a field's values in prost's attribute, and in Rust.
fn types(field: &FieldDescriptor) -> Outcome<(String, String)> {
    let (encoding, rust) = match field.kind() {
        Kind::Bool => ("bool", "bool"),
        Kind::Int32 => ("int32", "i32"),
        Kind::Int64 => ("int64", "i64"),
        Kind::Uint32 => ("uint32", "u32"),
        Kind::Uint64 => ("uint64", "u64"),
        Kind::String => ("string", "String"),
        Kind::Bytes => ("bytes = \"bytes\"", "Bytes"),
        Kind::Enum(of) => return Ok((format!("enumeration = \"{}\"", of.name()), "i32".to_owned())),
        Kind::Message(of) => return Ok(("message".to_owned(), of.name().to_owned())),
        other => return Err(format!("{} has the unsupported type {other:?}", field.full_name()).into()),
    };
    Ok((encoding.to_owned(), rust.to_owned()))
}

/// Returns the standard traits that a type with these fields derives.
fn traits(mut fields: impl Iterator<Item = FieldDescriptor>) -> &'static str {
    if fields.all(is_copy) { "Clone, Copy, PartialEq, Eq, Hash" } else { "Clone, PartialEq, Eq, Hash" }
}

fn is_copy(field: FieldDescriptor) -> bool {
    match field.kind() {
        // This also ends the recursion, because a struct can contain itself only in a list.
        _ if field.is_list() => false,
        Kind::String | Kind::Bytes => false,
        Kind::Message(message) => message.fields().all(is_copy),
        _ => true,
    }
}
