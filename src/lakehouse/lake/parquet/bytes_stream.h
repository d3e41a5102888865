// An output of libparquet that writes to Bytes, which saves a copy of the finished object.
#pragma once

#include <arrow/io/interfaces.h>
#include <arrow/result.h>

#include "base/bytes.h"
#include "lake/detail/object_capacity.h"

namespace queen::lake {

struct BytesStream final : arrow::io::OutputStream {
  using OutputStream::Write;
  arrow::Status Write(const void* data, std::int64_t size) override {
    const BytesView bytes(static_cast<const char*>(data), static_cast<std::size_t>(size));
    if (content.size() + bytes.size() > content.capacity()) reserve_for(content, bytes.size());
    content += bytes;
    return {};
  }
  arrow::Result<std::int64_t> Tell() const override { return std::ssize(content); }
  arrow::Status Close() override { return {}; }
  bool closed() const override { return false; }

  Bytes content;
};

}  // namespace queen::lake
