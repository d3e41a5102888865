// The connection of a Kafka client: sends frames to the listener of a node, and retries as real clients do.
#pragma once

#include "kafka/protocol/record_batch.h"
#include "sim/workloads/traffic.h"
#include "support/kafka_frames.h"

namespace queen::sim {

inline kafka::Compression any_compression(Rng& rng) {
  return static_cast<kafka::Compression>(rng.below(5));
}

inline Bytes uncompressed_records(const kafka::RecordBatch& batch) {
  if (batch.compression == kafka::Compression::none) return Bytes(batch.records);
  return compression::Decompressor().decompress(format_of(batch.compression), batch.records, {}).value();
}

// These return the error of a response to a request for one topic and partition.
kafka::Code code_of(const auto& response) {
  return response.error_code;
}
inline kafka::Code code_of(const kafka::ProduceResponse& response) {
  return response.responses.at(0).partition_responses.at(0).error_code;
}
inline kafka::Code code_of(const kafka::FetchResponse& response) {
  return response.responses.empty() ? response.error_code : response.responses[0].partitions.at(0).error_code;
}
inline kafka::Code code_of(const kafka::CreateTopicsResponse& response) {
  return response.topics.at(0).error_code;
}
inline kafka::Code code_of(const kafka::IncrementalAlterConfigsResponse& response) {
  return response.responses.at(response.responses.size() - 1).error_code;
}
inline kafka::Code code_of(const kafka::DeleteRecordsResponse& response) {
  return response.topics.at(0).partitions.at(0).error_code;
}
inline kafka::Code code_of(const kafka::ListOffsetsResponse& response) {
  return response.topics.at(0).partitions.at(0).error_code;
}
inline kafka::Code code_of(const kafka::OffsetCommitResponse& response) {
  return response.topics.at(0).partitions.at(0).error_code;
}
inline kafka::Code code_of(const kafka::TxnOffsetCommitResponse& response) {
  return response.topics.at(0).partitions.at(0).error_code;
}
inline kafka::Code code_of(const kafka::AddPartitionsToTxnResponse& response) {
  return response.results_by_topic_v3_and_below.at(0).results_by_partition.at(0).partition_error_code;
}

// Any other error after a fault would stop a real client.
inline bool clients_retry(kafka::Code code) {
  using enum kafka::Code;
  constexpr std::array kCodes = {
      leader_not_available,      not_leader_or_follower, request_timed_out,   coordinator_load_in_progress,
      coordinator_not_available, not_coordinator,        not_enough_replicas, not_controller,
      kafka_storage_error};
  return std::ranges::count(kCodes, code) > 0;
}

class KafkaClient {
 public:
  // Both outlive it.
  KafkaClient(Harness& harness, Client& client) : harness_(harness), client_(client) {}

  // Sends the frames on one connection, after a backoff that grows with `attempt`. Returns fewer responses if
  // the connection breaks.
  template <class Request>
  Task<std::vector<typename Request::Response>> send(KafkaPort::Frames frames, int attempt) {
    if (attempt > 0)
      co_await client_.sleep(client_.rng().between(0, std::min(attempt * attempt, 400) * kMsUs));
    Client::Start<KafkaPort::Frames> start = [frames](SimNode& node,
                                                      UniqueFunction<void(KafkaPort::Frames)> done) {
      node.kafka().exchange(frames, std::move(done));
    };
    ++harness_.calls;
    const auto reply =
        co_await client_.call<KafkaPort::Frames>(std::move(start), kCallTimeoutUs, Protocol::kafka);
    std::vector<typename Request::Response> responses;
    if (!reply) {
      ++unanswered_;
      harness_.trace.note("client", "{} {}: no response", client_.endpoint(), Request::kApi.name);
      co_return responses;
    }

    ++harness_.responses;
    for (const Bytes& frame : reply->value) {
      responses.push_back(kafka::read_response<Request>(frame, kVersion<Request>).value());
      harness_.trace.note("client", "{} {}: {}", client_.endpoint(), Request::kApi.name,
                          static_cast<int>(code_of(responses.back())));
    }
    if (client_.rng().chance(8)) responses.clear();  // the connection broke
    co_return responses;
  }

  // These repeat the request until it has a result that clients do not retry.
  template <class Request>
  Task<typename Request::Response> ask_with(Bytes frame) {
    const KafkaPort::Frames frames{frame};
    for (int attempt = 0;; ++attempt) {
      auto responses = co_await send<Request>(frames, attempt);
      if (!responses.empty() && !clients_retry(code_of(responses[0]))) co_return std::move(responses[0]);
    }
  }
  template <class Request>
  Task<typename Request::Response> ask(const Request& request) {
    return ask_with<Request>(kafka::request_frame(request, 0, kVersion<Request>));
  }
  // How many requests got no response, and so may still take effect.
  int unanswered() const { return unanswered_; }

 private:
  // The newest version in which topics have names instead of ids.
  template <class Request>
  static constexpr std::int16_t kVersion =
      std::is_same_v<Request, kafka::FetchRequest>          ? 12
      : std::is_same_v<Request, kafka::OffsetCommitRequest> ? 9
                                                            : Request::kApi.version_max;

  Harness& harness_;
  Client& client_;
  int unanswered_ = 0;
};

}  // namespace queen::sim
