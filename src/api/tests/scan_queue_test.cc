#include "api/common/scan_queue.h"

#include <gtest/gtest.h>

#include <vector>

namespace queen::api::scan_queue_test {
namespace {

struct Client {
  bool gone = false;
  int status = 0;
  std::unique_ptr<Reply> running;  // set when its scan has started
};

class ClientReply final : public Reply {
 public:
  explicit ClientReply(Client& client) : client_(client) {}
  void send(http::Response response) override { client_.status = response.status; }
  void on_disconnect(UniqueFunction<void()>) override {}
  bool client_gone() const override { return client_.gone; }

 private:
  Client& client_;
};

void request(ScanQueue& queue, const std::string& tenant, Client& client) {
  queue.add(tenant, std::make_unique<ClientReply>(client),
            [&client](std::unique_ptr<Reply> reply) { client.running = std::move(reply); });
}

TEST(ScanQueue, RunsOneScanOfATenantAndDoesNotDelayAnother) {
  const auto queue = std::make_shared<ScanQueue>();
  Client first, second, other;
  request(*queue, "a", first);
  request(*queue, "a", second);
  request(*queue, "b", other);
  ASSERT_TRUE(first.running && other.running);
  EXPECT_FALSE(second.running);
  first.running->send({});
  EXPECT_EQ(first.status, 200);
  EXPECT_TRUE(second.running);
}

TEST(ScanQueue, SkipsClientsThatHaveGone) {
  const auto queue = std::make_shared<ScanQueue>();
  Client first, abandoned, later;
  request(*queue, "a", first);
  request(*queue, "a", abandoned);
  abandoned.gone = true;
  first.running->send({});
  EXPECT_FALSE(abandoned.running);
  request(*queue, "a", later);
  EXPECT_TRUE(later.running);
}

TEST(ScanQueue, RejectsARequestOnlyWhileTheLimitOfConnectedClientsWaits) {
  const auto queue = std::make_shared<ScanQueue>();
  std::vector<Client> clients(1 + ScanQueue::kWaitingMax);
  for (Client& client : clients) request(*queue, "a", client);
  Client rejected, admitted;
  request(*queue, "a", rejected);
  EXPECT_EQ(rejected.status, 429);
  clients[5].gone = true;
  request(*queue, "a", admitted);
  EXPECT_EQ(admitted.status, 0);
}

}  // namespace
}  // namespace queen::api::scan_queue_test
