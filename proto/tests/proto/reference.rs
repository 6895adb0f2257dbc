//! Generates the tables of `docs/reference/grpc-api.md` from the `.proto` files' comments.
//!
//! `UPDATE_REFERENCE=1 cargo test -p quorate-proto --test proto reference` rewrites them.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use prost_types::field_descriptor_proto::Label;
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet};

const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/documented.bin"));
const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/grpc-api.md");
const BEGIN: &str = "<!-- Generated from proto/quorate/v1 by proto/tests/proto/reference.rs. -->\n";
const END: &str = "<!-- End of the generated part. -->\n";

/// The methods that a program needs, in the order in which it meets them.
const MAIN: [&str; 11] = [
    "Proposals/BuildProposal",
    "Proposals/OpenProposal",
    "Proposals/GetProposal",
    "Proposals/ListProposals",
    "Proposals/WatchProposals",
    "Votes/SubmitVote",
    "Proposals/VetoProposal",
    "Log/GetDecision",
    "Log/ListDecisions",
    "Log/WatchDecisions",
    "Log/GetCertificate",
];

/// The beginning of the comment of a method that only daemons call.
const INTERNAL: &str = "Internal. ";

// Field numbers in `descriptor.proto`, which form the paths of source locations.
const MESSAGE: usize = 4;
const ENUM: usize = 5;
const SERVICE: usize = 6;
/// A message's field, an enum's value or a service's method.
const MEMBER: usize = 2;

struct Method {
    /// `Service/Method`.
    path: String,
    row: String,
    is_internal: bool,
    messages: [String; 2],
}

/// A message or an enum.
struct Type {
    row: String,
    /// The types of its fields.
    uses: Vec<String>,
}

#[test]
fn the_api_reference_matches_the_proto_files() {
    let mut files = FileDescriptorSet::decode(DESCRIPTORS).unwrap().file;
    files.retain(|file| file.package() == "quorate.v1");
    let mut unlisted: BTreeMap<String, Type> = files.iter().flat_map(types).collect();
    let mut rest: Vec<Method> = files.iter().flat_map(methods).collect();
    rest.sort_by(|one, other| one.path.cmp(&other.path));
    let main = MAIN.map(|path| rest.remove(rest.iter().position(|it| it.path == path).unwrap()));
    let (internal, other): (Vec<_>, Vec<_>) = rest.into_iter().partition(|it| it.is_internal);

    let mut tables =
        format!("\n## Messages of the main methods\n{}", type_table(&main, &mut unlisted));
    for (title, text, methods) in [
        ("Other methods", "The command line calls these, and your programs may too.", other),
        (
            "The daemons' own methods",
            "Agents and coordinators call these. A program needs none.",
            internal,
        ),
    ] {
        let (types, methods) = (type_table(&methods, &mut unlisted), method_table(&methods));
        tables += &format!("\n## {title}\n\n{text}\n{methods}{types}");
    }
    assert!(unlisted.is_empty(), "no method uses {:?}", unlisted.keys());

    let page = std::fs::read_to_string(PAGE).unwrap();
    let (introduction, rest) = page.split_once(BEGIN).unwrap();
    let (prose, _) = rest.split_once(END).unwrap().1.split_once(BEGIN).unwrap();
    let main = method_table(&main);
    let expected = format!("{introduction}{BEGIN}{main}\n{END}{prose}{BEGIN}{tables}");
    if std::env::var_os("UPDATE_REFERENCE").is_some() {
        std::fs::write(PAGE, expected).unwrap();
    } else {
        assert!(page == expected, "grpc-api.md is out of date: run with UPDATE_REFERENCE=1");
    }
}

fn method_table(methods: &[Method]) -> String {
    let rows = String::from_iter(methods.iter().map(|method| method.row.as_str()));
    format!("\n| Method | Description | Roles |\n|--|--|--|\n{rows}")
}

/// Moves the types that `methods` need out of `unlisted`, into a table.
fn type_table(methods: &[Method], unlisted: &mut BTreeMap<String, Type>) -> String {
    let mut needed = Vec::from_iter(methods.iter().flat_map(|method| method.messages.clone()));
    let mut rows = BTreeSet::new();
    while let Some(name) = needed.pop() {
        if let Some(Type { row, uses }) = unlisted.remove(&name) {
            rows.insert(row);
            needed.extend(uses);
        }
    }
    format!("\n| Type | Fields or values |\n|--|--|\n{}", String::from_iter(rows))
}

fn methods(file: &FileDescriptorProto) -> Vec<Method> {
    let mut methods = Vec::new();
    for (s, service) in file.service.iter().enumerate() {
        for (m, method) in service.method.iter().enumerate() {
            let path = format!("{}/{}", service.name(), method.name());
            let text = comment(file, &[SERVICE, s, MEMBER, m]);
            let (text, roles) = text
                .split_once(" Roles: ")
                .unwrap_or_else(|| panic!("the comment of {path} must end in `Roles: ...`"));
            let stream = if method.server_streaming() { " (stream)" } else { "" };
            let (description, roles) =
                (text.trim_start_matches(INTERNAL), roles.trim_end_matches('.'));
            methods.push(Method {
                row: format!("| `{path}`{stream} | {description} | {roles} |\n"),
                is_internal: text.starts_with(INTERNAL),
                messages: [method.input_type(), method.output_type()]
                    .map(|it| short(it).to_owned()),
                path,
            });
        }
    }
    methods
}

fn types(file: &FileDescriptorProto) -> Vec<(String, Type)> {
    let mut types = Vec::new();
    for (m, message) in file.message_type.iter().enumerate() {
        let labels = message.field.iter().map(|field| field_label(message, field));
        let row = row(file, [MESSAGE, m], message.name(), labels);
        let in_maps = message.nested_type.iter().flat_map(|entry| &entry.field);
        let uses = message.field.iter().chain(in_maps).map(type_name).collect();
        types.push((message.name().to_owned(), Type { row, uses }));
    }
    for (e, enumeration) in file.enum_type.iter().enumerate() {
        let values = enumeration.value.iter().map(|value| format!("`{}`", value.name()));
        let row = row(file, [ENUM, e], enumeration.name(), values);
        types.push((enumeration.name().to_owned(), Type { row, uses: Vec::new() }));
    }
    types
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
