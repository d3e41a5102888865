// Sample records, decompression helpers and golden files for the lake tests.
#pragma once

#include <zlib.h>
#include <zstd.h>

#include <fstream>
#include <iterator>
#include <string>
#include <vector>

#include "base/message_content.h"
#include "base/text.h"
#include "lake/detail/writers.h"
#include "lake/record_writer.h"
#include "support/source_dir.h"

namespace queen::lake {

inline constexpr std::int64_t kTimestamp = 1'794'042'290'991'204;  // 2026-11-07T09:04:50.991204Z

inline std::vector<Record> sample_records() {
  return {
      {"bike-7", 911, "trip-44.a", kTimestamp, R"({"km":3.10})"},
      {"bike-7", 912, "trip-44.b", kTimestamp,
       "{\r\n  \"km\": 123456789012345678901234567890,\n  \"t\": \"a\\nb\"\n}"},
      {"caff\xC3\xA8 \"1\"", 0, "t\\\x01\x7F/", kTimestamp + 1, ""},
      {"caff\xC3\xA8 \"1\"", 1, "sealed", kTimestamp + 1, "\"a\xEF\xBF\xBD\\\"b\\n\""},
  };
}

inline std::string sample_text() {
  return "{\"partition\":\"bike-7\",\"offset\":911,\"transactionId\":\"trip-44.a\",\"ts\":\"2026-11-07T09:04:"
         "50.991204Z\","
         "\"payload\":{\"km\":3.10}}\n"
         "{\"partition\":\"bike-7\",\"offset\":912,\"transactionId\":\"trip-44.b\",\"ts\":\"2026-11-07T09:04:"
         "50.991204Z\","
         "\"payload\":{    \"km\": 123456789012345678901234567890,   \"t\": \"a\\nb\" }}\n"
         "{\"partition\":\"caff\xC3\xA8 \\\"1\\\"\",\"offset\":0,\"transactionId\":\"t\\\\\\u0001\x7F/\","
         "\"ts\":\"2026-11-07T09:04:50.991205Z\",\"payload\":null}\n"
         "{\"partition\":\"caff\xC3\xA8 \\\"1\\\"\",\"offset\":1,\"transactionId\":\"sealed\","
         "\"ts\":\"2026-11-07T09:04:50.991205Z\",\"payload\":\"a\xEF\xBF\xBD\\\"b\\n\"}\n";
}

inline constexpr Kind kKinds[] = {{Format::jsonl, Codec::zstd},
                                  {Format::jsonl, Codec::gzip},
                                  {Format::jsonl, Codec::none},
                                  {Format::parquet, Codec::zstd},
                                  {Format::parquet, Codec::snappy}};

inline Origin sample_origin() {
  return {"rides", "00000000-0000-0000-0000-000000000001", "1.2.3"};
}

inline Bytes write_all(RecordWriter& writer, const std::vector<Record>& records) {
  for (const Record& record : records) {
    if (!writer.push(record)) return "push failed";
  }
  auto object = writer.finish();
  return object ? *object : "finish failed";
}

inline Bytes object_of(Kind kind, const std::vector<Record>& records,
                       MessageColumns message_columns = MessageColumns::no) {
  return write_all(*make_writer(kind, sample_origin(), {}, message_columns), records);
}
inline Bytes object_of(Codec codec, const std::vector<Record>& records) {
  return object_of({Format::jsonl, codec}, records);
}

inline Bytes parquet_of(Codec codec, ParquetLayout limits, const std::vector<Record>& records,
                        const Columns& columns = {}) {
  return write_all(*make_parquet_writer(codec, sample_origin(), limits, columns), records);
}

// Returns records of one partition that borrow `payloads`.
inline std::vector<Record> records_of(const std::vector<std::string>& payloads) {
  std::vector<Record> records;
  for (std::size_t i = 0; i < payloads.size(); ++i)
    records.push_back({"p", i, "id", kTimestamp, payloads[i]});
  return records;
}

// Every type, and every representation of a decimal.
inline Columns sample_columns() {
  return {{"paid", "/paid", ColumnType::boolean},
          {"n", "/n", ColumnType::int64},
          {"km", "/km", ColumnType::float64},
          {"city", "/to/city", ColumnType::string},
          {"at", "/at", ColumnType::timestamp},
          {"small", "/fare", ColumnType::decimal, 9, 2},
          {"medium", "/fare", ColumnType::decimal, 18, 2},
          {"large", "/fare", ColumnType::decimal, 38, 2}};
}

inline const std::vector<std::string>& typed_payloads() {
  static const std::vector<std::string> payloads = {
      R"({"paid":true,"n":256,"km":3.5,"to":{"city":"Rome"},"at":"1970-01-01T00:00:01Z","fare":1.28})",
      R"({"paid":false,"n":-2,"km":-0.5,"to":{"city":"Bari"},"at":"1970-01-01T00:59:59+01:00","fare":"-1.29"})",
      R"({"paid":1,"n":"x","km":null,"fare":0.001})", R"({"n":1,"km":1,"to":{"city":"Pisa"},"fare":-0.01})"};
  return payloads;
}

inline Bytes gunzip(const Bytes& object, std::size_t size_max) {
  Bytes text(size_max, '\0');
  z_stream stream{};
  if (inflateInit2(&stream, 15 + 16) != Z_OK) return "inflateInit2";
  stream.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(object.data()));
  stream.avail_in = static_cast<uInt>(object.size());
  stream.next_out = reinterpret_cast<Bytef*>(text.data());
  stream.avail_out = static_cast<uInt>(text.size());
  const int code = inflate(&stream, Z_FINISH);
  text.resize(stream.total_out);
  const bool whole = code == Z_STREAM_END && stream.avail_in == 0;
  inflateEnd(&stream);
  return whole ? text : "not one whole gzip member";
}

inline Bytes unzstd(const Bytes& object, std::size_t size_max) {
  Bytes text(size_max, '\0');
  const std::size_t size = ZSTD_decompress(text.data(), text.size(), object.data(), object.size());
  if (ZSTD_isError(size)) return ZSTD_getErrorName(size);
  text.resize(size);
  return text;
}

inline Bytes decoded(Codec codec, const Bytes& object, std::size_t size_max = 1 << 20) {
  if (codec == Codec::zstd) return unzstd(object, size_max);
  if (codec == Codec::gzip) return gunzip(object, size_max);
  return object;
}

// Decodes a hex file from tests/golden/lake, ignoring whitespace.
inline Bytes golden(const std::string& name) {
  std::ifstream file(source_dir() + "/tests/golden/lake/" + name);
  std::string digits;
  for (std::istreambuf_iterator<char> at(file), end; at != end; ++at)
    if (*at != '\n' && *at != ' ') digits.push_back(*at);
  return hex_decode(digits).value_or("not hex");
}

}  // namespace queen::lake
