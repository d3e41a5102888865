#include "kafka/settings.h"

#include "config/address.h"
#include "config/reader.h"
#include "machine/model/topic.h"

namespace queen::kafka {
namespace {

void read_advertised_address(config::Reader& in, Settings& out) {
  const config::Setting& given = in.common().text(
      "QUEEN_KAFKA_ADVERTISED_ADDR",
      "host or host:port at which clients reach this node. Defaults to the host of its HTTP address in "
      "QUEEN_RAFT_PEERS, and on a single node to the address that the client has connected to.");
  if (given.value.empty()) return;
  if (const auto address = config::parse_address(given.value)) {
    out.advertised_host = address->host;
    out.advertised_port = address->port;
  } else if (const auto host = config::parse_address(given.value + ":1")) {
    out.advertised_host = host->host;
  } else {
    in.reject(given, "must be host or host:port, with an IPv6 address in brackets");
  }
}

void read_listener_settings(config::Reader& in, Settings& out) {
  in.common().integer(out.port, "QUEEN_KAFKA_PORT", {0, 65535},
                      "Port of the Kafka listener, on QUEEN_BIND_ADDR; 0 lets the system choose one.");
  read_advertised_address(in, out);
  in.boolean(out.auto_create_topics, "QUEEN_KAFKA_AUTO_CREATE_TOPICS",
             "Creates a missing topic when a client that may produce asks for it.");
  in.integer(out.default_partitions, "QUEEN_KAFKA_DEFAULT_PARTITIONS", {1, machine::kTopicPartitionsMax},
             "Partitions of a topic that is created without a number of them.");
  in.integer(out.group_initial_delay_us, "QUEEN_KAFKA_GROUP_INITIAL_DELAY_MS", {0, 60'000, config::kMsAsUs},
             "How long a new consumer group waits for further members before its first rebalance.");
}

}  // namespace

std::optional<Settings> read_settings(config::Reader& in) {
  in.section("Kafka");
  Settings out;
  bool enabled = false;
  in.common().boolean(enabled, "QUEEN_KAFKA_EMBEDDED",
                      "Starts the Kafka listener. In a cluster, set it on every node.");
  for (const config::Setting& ignored : in.only_if(enabled, [&] { read_listener_settings(in, out); }))
    in.warn(ignored, "QUEEN_KAFKA_EMBEDDED is off, so there is no Kafka listener");
  return enabled ? std::optional(out) : std::nullopt;
}

}  // namespace queen::kafka
