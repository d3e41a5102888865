// The Kafka listener of a simulated node, without sockets.
#pragma once

#include <list>

#include "kafka/service.h"

namespace queen::sim {

// Use it on the executor of its service, and stop that before destroying it.
class KafkaPort {
 public:
  using Frames = std::vector<Bytes>;

  KafkaPort(kafka::ServiceParts parts, broker::Broker& broker)
      : executor_(parts.executor),
        service_(kafka::Service::make(std::move(parts))),
        attached_(service_->attach(0, broker, executor_)) {}
  ~KafkaPort() { close_connections(); }

  kafka::Service& service() { return *service_; }
  void close_connections() {
    for (Connection& connection : connections_) connection.close();
    connections_.clear();
  }

  // Sends the requests on a new connection without waiting. `done` gets fewer responses if it is closed
  // early.
  void exchange(Frames requests, UniqueFunction<void(Frames)> done) {
    connections_.remove_if([](Connection& connection) {
      if (!connection.done) connection.session->disconnect();
      return !connection.done;
    });
    Connection& connection = connections_.emplace_back();
    connection.expected = requests.size();
    connection.done = std::move(done);
    connection.session = service_->connect(connection, executor_, "client", "node");
    for (Bytes& request : requests)
      if (connection.done) connection.session->receive({std::move(request)});
  }

 private:
  struct Connection final : kafka::Transport {
    void send(Bytes frame, UniqueFunction<void()> written) override {
      responses.push_back(std::move(frame));
      if (responses.size() == expected) close();
      written();
    }
    void close() override {
      if (done) std::exchange(done, {})(std::move(responses));
    }

    std::size_t expected = 0;
    Frames responses;
    UniqueFunction<void(Frames)> done;
    std::shared_ptr<kafka::Session> session;
  };

  Executor& executor_;
  std::unique_ptr<kafka::Service> service_;
  std::unique_ptr<broker::Attachment> attached_;
  std::list<Connection> connections_;
};

}  // namespace queen::sim
