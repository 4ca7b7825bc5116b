//! A client that was generated from the protobuf files of the last release finds every method, field and enum value unchanged.

use std::collections::BTreeSet;

use prost_reflect::DescriptorPool;
use scribe_ledger::wire::grpc::DESCRIPTORS;
use support::unpacked::file_of;

use crate::released::surface::whole_surfaces;

/// A line for everything that shows on the wire or in generated code.
fn declarations(descriptors: &[u8]) -> BTreeSet<String> {
    let pool = DescriptorPool::decode(descriptors).unwrap();
    let mut lines = BTreeSet::new();
    for service in pool.services() {
        for method in service.methods() {
            let proto = method.method_descriptor_proto();
            let streams = (method.is_client_streaming(), method.is_server_streaming());
            lines.insert(format!(
                "{} {} {} {streams:?}",
                method.full_name(),
                proto.input_type(),
                proto.output_type()
            ));
        }
    }
    for message in pool.all_messages() {
        for field in message.fields() {
            let proto = field.field_descriptor_proto();
            let oneof = field.containing_oneof().map(|oneof| oneof.name().to_owned());
            let kind = (proto.label(), proto.r#type(), proto.type_name(), oneof);
            lines.insert(format!("{} = {} {kind:?}", field.full_name(), field.number()));
        }
    }
    for values in pool.all_enums() {
        lines.extend(values.values().map(|value| format!("{} = {}", value.full_name(), value.number())));
    }
    lines
}

#[test]
fn methods_fields_and_enum_values_are_as_they_were() {
    for release in whole_surfaces() {
        let then = declarations(&std::fs::read(file_of(release, "surface/descriptors.bin")).unwrap());
        assert!(then.len() > 300);
        let missing = &then - &declarations(DESCRIPTORS);
        assert!(missing.is_empty(), "gone or changed since {release}: {missing:#?}");
    }
}
