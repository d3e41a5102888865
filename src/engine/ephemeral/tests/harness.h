// A test harness that runs an engine in virtual time and formats results as text.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "ephemeral/engine.h"
#include "support/manual_executor.h"

namespace queen::ephemeral {

inline const std::string kTenant = "00000000-0000-0000-0000-000000000001";

struct Harness {
  explicit Harness(Settings with = {}) : settings(with) {}
  ManualClock clock;
  ManualExecutor executor{clock};
  SeededRandom random{7};
  Settings settings;
  std::map<std::string, Declaration> declared;
  Engine engine{settings, executor, random, [this](const QueueName& name) -> std::optional<Declaration> {
                  const auto at = declared.find(name.queue);
                  if (at == declared.end()) return std::nullopt;
                  return at->second;
                }};

  static QueueName named(const std::string& queue) { return {kTenant, queue}; }
  void declare(const std::string& queue, const Declaration& declaration) {
    declared[queue] = declaration;
    engine.declare(named(queue), declaration);
  }
  // Returns the error name, or "" on success.
  std::string push(const std::string& queue, std::vector<std::string> payloads,
                   const std::string& partition = "Default", const TenantQuota& max = {}) {
    const auto pushed = engine.push(named(queue), partition, std::move(payloads), max);
    return pushed ? "" : text(pushed.error());
  }
  static std::string text(CapacityError rejection) {
    return rejection == CapacityError::queue_full    ? "queue_full"
           : rejection == CapacityError::tenant_full ? "tenant_full"
                                                     : "node_full";
  }
  static PopRequest pop_request(const std::string& queue, const std::string& group, std::uint32_t batch) {
    PopRequest out;
    out.name = named(queue);
    if (!group.empty()) out.group = group;
    out.batch = batch;
    return out;
  }
  struct Pop {
    Engine::PopId id = 0;
    bool completed = false;
    std::vector<Message> messages;
    std::string rejection;
    std::uint64_t bytes_to_reserve = 0;
    // Returns the payloads, with "#<attempts>" appended to redeliveries.
    std::string text() const {
      if (!completed) return "parked";
      if (!rejection.empty()) return rejection;
      if (bytes_to_reserve > 0) return "reserve";
      std::string out;
      for (const Message& message : messages) {
        out += (out.empty() ? "" : " ") + *message.payload;
        if (message.attempts != 1) out += "#" + std::to_string(message.attempts);
      }
      return out;
    }
  };
  std::shared_ptr<Pop> send(PopRequest request, const TenantQuota& max = {}) {
    auto pop = std::make_shared<Pop>();
    pop->id = engine.pop(std::move(request), max, [pop](auto result) {
      EXPECT_FALSE(pop->completed);
      pop->completed = true;
      if (result) {
        pop->messages = std::move(result->messages);
        pop->bytes_to_reserve = result->bytes_to_reserve;
      } else {
        pop->rejection = text(result.error());
      }
    });
    return pop;
  }
  std::shared_ptr<Pop> pop(const std::string& queue, const std::string& group = "", std::uint32_t batch = 1) {
    return send(pop_request(queue, group, batch));
  }
  std::shared_ptr<Pop> wait(const std::string& queue, const std::string& group = "", std::uint32_t batch = 1,
                            std::int64_t us = 60'000'000) {
    PopRequest request = pop_request(queue, group, batch);
    request.wait_until_us = clock.mono_us() + us;
    return send(std::move(request));
  }
  std::string ack(const std::string& queue, const std::vector<Message>& messages,
                  Status status = Status::done, const std::string& group = std::string(kSharedGroup)) {
    std::vector<Ack> acks;
    for (const Message& message : messages) acks.push_back({message.id, status});
    std::string out;
    for (const AckOutcome outcome : engine.ack(named(queue), group, acks))
      out += std::string(out.empty() ? "" : " ") + (outcome == AckOutcome::acked         ? "acked"
                                                    : outcome == AckOutcome::redelivered ? "redelivered"
                                                    : outcome == AckOutcome::stale       ? "stale"
                                                                                         : "unknown");
    return out;
  }
  std::uint64_t depth(const std::string& queue) {
    for (const QueueView& view : engine.queues(kTenant))
      if (view.queue == queue) return view.depth;
    return 0;
  }
  QueueView view(const std::string& queue) {
    for (QueueView& view : engine.queues(kTenant))
      if (view.queue == queue) return view;
    return {};
  }
};

}  // namespace queen::ephemeral
