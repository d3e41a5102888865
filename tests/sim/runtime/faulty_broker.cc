#include "sim/runtime/faulty_broker.h"

namespace queen::sim {
namespace {

using sink::BrokerPort;
using sink::CallDone;
using sink::CallOutcome;

class BrokerWay final : public BrokerPort {
 public:
  BrokerWay(World& world, BrokerWays& ways, Executor& lane, std::unique_ptr<BrokerPort> port)
      : world_(world), ways_(ways), lane_(lane), port_(std::move(port)) {}

  void fetch(std::string queue, std::vector<sink::FetchRequest> requests,
             CallDone<sink::FetchResponse> done) override {
    send<sink::FetchResponse>(std::move(done), [port = port_, ways = &ways_, queue, requests](auto answer) {
      port->fetch(queue, requests,
                  [=, answer = std::move(answer)](CallOutcome<sink::FetchResponse> read) mutable {
                    for (std::size_t i = 0; read && ways->on_read && i < requests.size(); ++i)
                      ways->on_read(queue, requests[i].partition, read->entries.at(i));
                    answer(std::move(read));
                  });
    });
  }
  void changed(std::string queue, sink::ChangedRequest request, CallDone<sink::ChangedPage> done) override {
    request.limit = std::min(request.limit, ways_.page_rows_max);
    send<sink::ChangedPage>(std::move(done), [port = port_, ways = &ways_, queue, request](auto answer) {
      port->changed(queue, request,
                    [=, answer = std::move(answer)](CallOutcome<sink::ChangedPage> page) mutable {
                      if (page && ways->on_row)
                        for (const auto& row : page->partitions) ways->on_row(queue, row);
                      for (std::size_t i = 0; page && ways->on_row && i < page->tombstones.size(); ++i)
                        for (const auto& row : page->tombstones[i].partitions) ways->on_row(queue, row);
                      answer(std::move(page));
                    });
    });
  }
  void kv(std::vector<machine::KvOp> ops, CallDone<machine::KvOutcome> done) override {
    send<machine::KvOutcome>(std::move(done), [port = port_, ops = std::move(ops)](auto answer) mutable {
      port->kv(std::move(ops), std::move(answer));
    });
  }
  void list_queues(CallDone<std::vector<std::string>> done) override {
    send<std::vector<std::string>>(std::move(done),
                                   [port = port_](auto answer) { port->list_queues(std::move(answer)); });
  }

 private:
  static tl::unexpected<sink::CallError> no_answer() {
    return tl::unexpected(sink::make_call_error(sink::CallClass::transport, 0, "no answer"));
  }

  template <class T, class Call>
  void send(CallDone<T> done, Call call) {
    const BrokerFaults& faults = ways_.faults;
    if (faults.delay_us_max == 0 && faults.failed_pct == 0) return call(std::move(done));
    Rng& rng = world_.rng();
    const std::int64_t there = rng.between(0, faults.delay_us_max);
    const std::int64_t back = rng.between(0, faults.delay_us_max);
    const bool fails = rng.chance(faults.failed_pct);
    CallDone<T> answer = [lane = &lane_, back, fails,
                          done = std::move(done)](CallOutcome<T> outcome) mutable {
      if (fails) outcome = no_answer();
      lane->post_after(back, [done = std::move(done), outcome = std::move(outcome)]() mutable {
        done(std::move(outcome));
      });
    };
    if (fails && rng.chance(50)) return answer(no_answer());
    lane_.post_after(
        there, [call = std::move(call), answer = std::move(answer)]() mutable { call(std::move(answer)); });
  }

  World& world_;
  BrokerWays& ways_;
  Executor& lane_;
  std::shared_ptr<BrokerPort> port_;  // shared with the calls that wait
};

}  // namespace

std::unique_ptr<BrokerPort> make_broker_way(World& world, BrokerWays& ways, Executor& lane,
                                            std::unique_ptr<BrokerPort> port) {
  return std::make_unique<BrokerWay>(world, ways, lane, std::move(port));
}

}  // namespace queen::sim
