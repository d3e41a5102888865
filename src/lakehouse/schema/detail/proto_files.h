// Builds libprotobuf's descriptors from an untrusted document.
#pragma once

#include <google/protobuf/descriptor.h>

#include "schema/document.h"

namespace queen::schema {

namespace pb = google::protobuf;

struct ProtoFiles {
  const pb::FileDescriptor* root = nullptr;
  std::size_t memory_bytes = 0;  // an estimate
};

// Adds the document's files and their imports to the empty `pool`. A text is the source of a file, or its
// FileDescriptorProto in base64, as clients register it. A reference cannot replace the well-known types of
// Google or Confluent. Errors: invalid.
Result<ProtoFiles> build_proto_files(const Document& document, pb::DescriptorPool& pool);

}  // namespace queen::schema
