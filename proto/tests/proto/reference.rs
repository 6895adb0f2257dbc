//! Generates the tables of `docs/reference/grpc-api.md` from the `.proto` files' comments.
//!
//! `UPDATE_REFERENCE=1 cargo test -p quorate-proto --test proto reference` rewrites them.

use prost::Message;
use prost_types::field_descriptor_proto::Label;
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet};

const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/documented.bin"));
const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/grpc-api.md");
const MARKER: &str =
    "<!-- Generated from proto/quorate/v1 by proto/tests/proto/reference.rs. -->\n";

// Field numbers in `descriptor.proto`, which form the paths of source locations.
const MESSAGE: usize = 4;
const ENUM: usize = 5;
const SERVICE: usize = 6;
/// A message's field, an enum's value or a service's method.
const MEMBER: usize = 2;

#[test]
fn the_api_reference_matches_the_proto_files() {
    let page = std::fs::read_to_string(PAGE).unwrap();
    let (head, _) = page.split_once(MARKER).unwrap();
    let mut files = FileDescriptorSet::decode(DESCRIPTORS).unwrap().file;
    files.retain(|file| file.package() == "quorate.v1");
    files.sort_by_key(|file| (file.service.is_empty(), file.name.clone()));
    let mut expected = format!("{head}{MARKER}");
    for file in &files {
        expected += &(services(file) + &types(file));
    }
    if std::env::var_os("UPDATE_REFERENCE").is_some() {
        std::fs::write(PAGE, expected).unwrap();
    } else {
        assert!(page == expected, "grpc-api.md is out of date: run with UPDATE_REFERENCE=1");
    }
}

fn services(file: &FileDescriptorProto) -> String {
    let mut out = String::from(if file.service.is_empty() { "\n## Shared types\n" } else { "" });
    for (s, service) in file.service.iter().enumerate() {
        out += &format!("\n## {}\n\n{}\n\n", service.name(), comment(file, &[SERVICE, s]));
        out += "| Method | Description | Roles |\n|--|--|--|\n";
        for (m, method) in service.method.iter().enumerate() {
            let name = method.name();
            assert_eq!(short(method.input_type()), format!("{name}Request"));
            assert_eq!(short(method.output_type()), format!("{name}Response"));
            let text = comment(file, &[SERVICE, s, MEMBER, m]);
            let (text, roles) = text
                .split_once(" Roles: ")
                .unwrap_or_else(|| panic!("the comment of {name} must end in `Roles: ...`"));
            let stream = if method.server_streaming() { " (stream)" } else { "" };
            out += &format!("| `{name}`{stream} | {text} | {} |\n", roles.trim_end_matches('.'));
        }
    }
    out
}

fn types(file: &FileDescriptorProto) -> String {
    let mut rows = Vec::new();
    for (m, message) in file.message_type.iter().enumerate() {
        let fields = message.field.iter().map(|field| field_label(message, field));
        rows.push(row(file, [MESSAGE, m], message.name(), fields));
    }
    for (e, enumeration) in file.enum_type.iter().enumerate() {
        let values = enumeration.value.iter().map(|value| format!("`{}`", value.name()));
        rows.push(row(file, [ENUM, e], enumeration.name(), values));
    }
    rows.sort();
    format!("\n| Type | Fields or values |\n|--|--|\n{}", rows.concat())
}

fn row(
    file: &FileDescriptorProto,
    [kind, index]: [usize; 2],
    name: &str,
    members: impl Iterator<Item = String>,
) -> String {
    let described = |label: String, path: &[usize]| match comment(file, path).as_str() {
        "" => label,
        text => format!("{label}: {text}"),
    };
    let members: Vec<_> =
        members.enumerate().map(|(i, label)| described(label, &[kind, index, MEMBER, i])).collect();
    format!("| {} | {} |\n", described(format!("`{name}`"), &[kind, index]), members.join("<br>"))
}

fn field_label(message: &DescriptorProto, field: &FieldDescriptorProto) -> String {
    let kind = type_name(field);
    let map = message.nested_type.iter().find(|entry| entry.name() == kind);
    let kind = match (map, field.oneof_index) {
        (Some(entry), _) => {
            format!("map of {} to {}", type_name(&entry.field[0]), type_name(&entry.field[1]))
        }
        _ if field.label() == Label::Repeated => format!("repeated {kind}"),
        _ if field.proto3_optional() => format!("optional {kind}"),
        (None, Some(index)) => {
            let oneof = &message.oneof_decl[usize::try_from(index).unwrap()];
            format!("{kind}, oneof `{}`", oneof.name())
        }
        (None, None) => kind,
    };
    format!("`{}` ({kind})", field.name())
}

fn type_name(field: &FieldDescriptorProto) -> String {
    let scalar = || field.r#type().as_str_name().trim_start_matches("TYPE_").to_lowercase();
    field.type_name.as_deref().map_or_else(scalar, |name| short(name).to_owned())
}

fn short(name: &str) -> &str {
    name.rsplit('.').next().unwrap()
}

/// Returns the comment above the item at `path`, on one line.
fn comment(file: &FileDescriptorProto, path: &[usize]) -> String {
    let path: Vec<_> = path.iter().map(|part| i32::try_from(*part).unwrap()).collect();
    let locations = &file.source_code_info.as_ref().unwrap().location;
    let location = locations.iter().find(|location| location.path == path).unwrap();
    location.leading_comments().split_whitespace().collect::<Vec<_>>().join(" ")
}
