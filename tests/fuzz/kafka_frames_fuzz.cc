// Sequences of Kafka requests, as a client writes them to its socket, through the handlers and the broker.
// The node has the numbered topic `t` and the keyed topic `k`.
#include "broker/health.h"
#include "support/kafka_node.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace queen;
  constexpr int kRequestsMax = 32;
  kafka::TestNode node;
  node.create_topic("t", 2);
  node.create_topic("k", 1, "key");
  for (const char* topic : {"t", "k"})
    node.call(kafka::produce_request_for(topic, kafka::batch_of({{"1", false, "a"}})));

  ByteReader in({reinterpret_cast<const char*>(data), size});
  const Bytes as_relayed(reinterpret_cast<const char*>(data), size);
  start(node.relay.call({.request = as_relayed}));
  kafka::TestConnection* client = &node.connect();
  for (int i = 0; i < kRequestsMax && in.left() > 4; ++i) {
    const std::size_t bytes = in.be<std::uint32_t>();
    client->responses.clear();
    client->session->receive({Bytes(in.take(std::min(bytes, in.left())))});
    node.run_for(100 * kMsUs);
    INVARIANT(client->responses.size() <= 1, "a request has several responses");
    if (client->closed || client->responses.empty()) client = &node.connect();
  }
  node.run_for(4 * kSecondUs);
  const std::string cause = node.broker().admin().health().stopped_cause;
  INVARIANT(cause.empty(), "the node stopped: {}", cause);
  return 0;
}
