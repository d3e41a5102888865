// What a running connector reports. It is kept in the memory of the node that runs the connector.
#pragma once

#include <boost/describe/enum_from_string.hpp>
#include <boost/describe/enum_to_string.hpp>
#include <cstdint>
#include <expected>
#include <optional>
#include <string>
#include <vector>

#include "base/result.h"
#include "wire/json.h"

namespace queen::connector {

// The phases and the codes of errors that every engine has. An engine has enums of its own that contain
// these.
enum class Phase : std::uint8_t { connecting, running, disabled, error };
BOOST_DESCRIBE_ENUM(Phase, connecting, running, disabled, error)

enum class Code : std::uint8_t {
  connection,
  unseal,    // the node cannot decrypt the stored secret
  refused,   // by a limit of the queue, the tenant or the node
  broker,    // a command has failed, or another node has taken over
  restored,  // see origin.h
  setting,   // of the queue or the group, with which the connector cannot work
};
BOOST_DESCRIBE_ENUM(Code, connection, unseal, refused, broker, restored, setting)

// An enumerator of any described enum, as clients see it. Those of two enums are equal if their names are.
class EnumName {
 public:
  static constexpr std::string_view kSchema = R"("type":"string")", kExpected = "a string";

  template <class Enum>
    requires std::is_enum_v<Enum>
  EnumName(Enum value) : text_(boost::describe::enum_to_string(value, "")) {}  // NOLINT: implicit by design

  const std::string& text() const { return text_; }
  // Returns `unknown` if Enum lacks the name, which a newer node may have sent.
  template <class Enum>
  Enum as(Enum unknown) const {
    Enum found{};
    return boost::describe::enum_from_string(text_.c_str(), found) ? found : unknown;
  }
  bool operator==(const EnumName&) const = default;

  bool read(const JsonValue& json);
  void write(JsonWriter& out) const { out.text(text_); }

 private:
  std::string text_;
};

// Why a connector has stopped. It is shown in its status, and the connector starts again later.
struct Failure {
  EnumName code = Code::connection;
  // Says what is wrong and how to fix it. It has no secret and no content of a message, because it is logged
  // and shown to callers who may not read those.
  std::string message;
  EnumName phase = Phase::error;  // of the connector, while the failure lasts
  bool needs_operator = false;    // it is not expected to pass by itself
};
BOOST_DESCRIBE_STRUCT(Failure, (), (code, message, needs_operator))

template <class T>
struct [[nodiscard]] RunResult : std::expected<T, Failure> {
  using std::expected<T, Failure>::expected;
  RunResult(Failure failure)  // NOLINT: implicit by design
      : std::expected<T, Failure>(std::unexpect, std::move(failure)) {}
};

// Counts are since the connector began to run on this node.
struct Status {
  EnumName phase = Phase::connecting;
  std::int64_t since_us = 0;  // the wall time at which the phase began
  std::optional<Failure> error = {};
  std::uint64_t errors = 0;
  std::uint64_t messages = 0;  // pushed by a source, or written by a sink
};
BOOST_DESCRIBE_STRUCT(Status, (), (phase, since_us, error, errors, messages))

// The status of a connector on the node that runs it.
struct ConnectorReport {
  std::string tenant, name;
  std::string_view engine = {};  // empty in the report of another node
  bool is_source = false;
  std::uint64_t version = 0;  // StoredConnector::version of the document that is running
  Status status = {};
  std::string figures = "{}";  // Worker::figures(), perhaps with further fields
  std::size_t alarms = 0;      // that are not acknowledged; 0 in the report of another node
};

// The response to PeerService::connectors; see docs/formats/raft.md.
std::string encode_reports(const std::vector<ConnectorReport>& reports);
// Errors: corrupt.
Result<std::vector<ConnectorReport>> decode_reports(std::string_view json);

}  // namespace queen::connector
