#include "sim/runtime/registry.h"

#include <fmt/format.h>

#include "base/hash.h"
#include "base/varint.h"
#include "schema/decoder.h"

namespace queen::sim {
namespace {

constexpr schema::SchemaId kLastEarlySchema = 3, kUnregisteredSchema = 10;
constexpr std::int64_t kRegistrationsUs = 5 * kSecondUs;
constexpr std::int64_t kRegistryOutageUs = 500 * kMsUs, kRegistryOutagesEndUs = 8 * kSecondUs;

// The other binary values of the workloads are too short for this.
std::optional<schema::SchemaId> schema_of(const lake::ReadRecord& row) {
  const BytesView value = row.content().value;
  return value.find(kAvroMark) == value.npos ? std::nullopt : schema::framed_id(value);
}

class SimRegistryClient final : public schema::Registry {
 public:
  SimRegistryClient(Scheduler& scheduler, Executor& network, std::uint64_t seed,
                    std::shared_ptr<const bool> alive)
      : scheduler_(scheduler), network_(network), seed_(seed), alive_(std::move(alive)) {}

  void fetch(schema::SchemaId id, std::stop_token /*stop*/, Done done) override {
    network_.post_after(delays_.between(0, 20 * kMsUs),
                        [alive = alive_, result = answer(id), done = std::move(done)]() mutable {
                          if (*alive) done(std::move(result));
                        });
  }

 private:
  // Each schema names its second field differently, so that the wrong one shows.
  Result<schema::Document> answer(schema::SchemaId id) const {
    const std::int64_t now_us = scheduler_.now_us();
    if (now_us < kRegistryOutagesEndUs &&
        Rng(seed_, fmt::format("outage {}", now_us / kRegistryOutageUs)).chance(25))
      return Error{Errc::unavailable, "no response"};
    const std::int64_t registered_us = Rng(seed_, fmt::format("schema {}", id)).between(0, kRegistrationsUs);
    if (id >= kUnregisteredSchema || (id > kLastEarlySchema && now_us < registered_us))
      return Error{Errc::not_found, "no such schema"};
    return schema::Document{
        schema::Type::avro,
        fmt::format(R"({{"type":"record","name":"M","fields":[{{"name":"id","type":"string"}},)"
                    R"({{"name":"pad{}","type":"string"}}]}})",
                    id)};
  }

  Scheduler& scheduler_;
  Executor& network_;
  const std::uint64_t seed_;
  const std::shared_ptr<const bool> alive_;  // false once the node has died
  Rng delays_{seed_, "registry delays"};
};

}  // namespace

Bytes avro_payload(std::string_view transaction_id, std::string_view padding) {
  Bytes value(schema::kPrefixBytes, '\0');
  value.back() = static_cast<char>(1 + xxh3_64(transaction_id) % kUnregisteredSchema);
  for (const std::string_view text : {transaction_id, padding}) {
    append_varint(value, 2 * text.size());
    value += text;
  }
  return MessageContent{.value = value, .binary = true}.encode();
}

bool has_right_json(const lake::ReadRecord& row) {
  const auto id = schema_of(row);
  if (!id || row.decoded.empty()) return row.decoded.empty();
  ByteReader in(row.content().value.substr(schema::kPrefixBytes));
  const BytesView transaction_id = in.take(take_varint(in) / 2), padding = in.take(take_varint(in) / 2);
  return row.decoded == fmt::format(R"({{"id":"{}","pad{}":"{}"}})", transaction_id, *id, padding);
}

bool lacks_json(const lake::ReadRecord& row) {
  return row.decoded.empty() && schema_of(row).value_or(kUnregisteredSchema) <= kLastEarlySchema;
}

std::unique_ptr<schema::Registry> make_registry_client(Scheduler& scheduler, Executor& network,
                                                       std::uint64_t seed,
                                                       std::shared_ptr<const bool> alive) {
  return std::make_unique<SimRegistryClient>(scheduler, network, seed, std::move(alive));
}

}  // namespace queen::sim
