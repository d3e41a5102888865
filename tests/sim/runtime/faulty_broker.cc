#include "sim/runtime/faulty_broker.h"

namespace queen::sim {
namespace {

using sink::BrokerPort;
using sink::CallDone;
using sink::CallOutcome;

void observe_rows(const BrokerPortControls& controls, const std::vector<machine::KvOp>& ops,
                  const machine::KvOutcome& outcome) {
  for (std::size_t i = 0; !outcome.failed_index && i < outcome.ops.size(); ++i) {
    if (ops[i].kind == machine::KvKind::put && outcome.ops[i].applied)
      controls.on_kv_row(ops[i].key, ops[i].value);
    for (const machine::KvFound& row : outcome.ops[i].rows) controls.on_kv_row(row.key, row.value);
  }
}

class FaultyBrokerPort final : public BrokerPort, sink::ErasurePort {
 public:
  FaultyBrokerPort(Scheduler& scheduler, BrokerPortControls& controls, Executor& lane,
                   std::unique_ptr<BrokerPort> port)
      : scheduler_(scheduler), controls_(controls), lane_(lane), port_(std::move(port)) {}

  void read(std::string queue, sink::ReadRequest request, CallDone<sink::ReadResponse> done) override {
    send<sink::ReadResponse>(
        std::move(done), [port = port_, controls = &controls_, queue, request](auto respond) {
          port->read(queue, request,
                     [=, respond = std::move(respond)](CallOutcome<sink::ReadResponse> response) mutable {
                       if (response && controls->on_read) controls->on_read(queue, *response);
                       respond(std::move(response));
                     });
        });
  }
  void fetch(std::string queue, std::vector<sink::FetchRequest> requests,
             CallDone<sink::FetchResponse> done) override {
    send<sink::FetchResponse>(std::move(done), [port = port_, queue, requests](auto respond) {
      port->fetch(queue, requests, std::move(respond));
    });
  }
  void changed(std::string queue, sink::ChangedRequest request, CallDone<sink::ChangedPage> done) override {
    request.limit = std::min(request.limit, controls_.page_rows_max);
    send<sink::ChangedPage>(
        std::move(done), [port = port_, controls = &controls_, queue, request](auto respond) {
          port->changed(
              queue, request, [=, respond = std::move(respond)](CallOutcome<sink::ChangedPage> page) mutable {
                if (page && controls->on_row)
                  for (const auto& row : page->partitions) controls->on_row(queue, row);
                for (std::size_t i = 0; page && controls->on_row && i < page->tombstones.size(); ++i)
                  for (const auto& row : page->tombstones[i].partitions) controls->on_row(queue, row);
                respond(std::move(page));
              });
        });
  }
  void kv(std::vector<machine::KvOp> ops, CallDone<machine::KvOutcome> done) override {
    if (controls_.faults.kv_refused) return done(no_response());
    send<machine::KvOutcome>(std::move(done), [port = port_, controls = &controls_, ops](auto respond) {
      port->kv(ops, [=, respond = std::move(respond)](CallOutcome<machine::KvOutcome> outcome) mutable {
        if (outcome && controls->on_kv_row) observe_rows(*controls, ops, *outcome);
        respond(std::move(outcome));
      });
    });
  }
  std::optional<std::string> why_no_decoding() const override { return port_->why_no_decoding(); }
  bool reads_gzip_metadata() const override { return port_->reads_gzip_metadata(); }
  std::uint64_t compacted_records(const std::string& queue) const override {
    return port_->compacted_records(queue);
  }
  bool reads_beyond_retention(const std::string& queue) const override {
    return port_->reads_beyond_retention(queue);
  }
  void list_queues(CallDone<std::vector<std::string>> done) override {
    send<std::vector<std::string>>(std::move(done),
                                   [port = port_](auto respond) { port->list_queues(std::move(respond)); });
  }
  sink::ErasurePort* erasures() override { return controls_.erasures ? this : nullptr; }

 private:
  const query::ErasureReads& reads() const override { return port_->erasures()->reads(); }
  void submit(sink::ErasureChange change, CallDone<machine::Nothing> done) override {
    send<machine::Nothing>(std::move(done), [port = port_, change](auto respond) {
      port->erasures()->submit(change, std::move(respond));
    });
  }

  static tl::unexpected<sink::CallError> no_response() {
    return tl::unexpected(sink::make_call_error(sink::CallClass::transport, 0, "no response"));
  }

  template <class T, class Call>
  void send(CallDone<T> done, Call call) {
    const BrokerFaults& faults = controls_.faults;
    if (faults.delay_us_max == 0 && faults.failed_pct == 0) return call(std::move(done));
    Rng& rng = scheduler_.rng();
    const std::int64_t request_delay = rng.between(0, faults.delay_us_max);
    const std::int64_t response_delay = rng.between(0, faults.delay_us_max);
    const bool fails = rng.chance(faults.failed_pct);
    CallDone<T> respond = [lane = &lane_, response_delay, fails,
                           done = std::move(done)](CallOutcome<T> outcome) mutable {
      if (fails) outcome = no_response();
      lane->post_after(response_delay, [done = std::move(done), outcome = std::move(outcome)]() mutable {
        done(std::move(outcome));
      });
    };
    if (fails && rng.chance(50)) return respond(no_response());
    lane_.post_after(request_delay, [call = std::move(call), respond = std::move(respond)]() mutable {
      call(std::move(respond));
    });
  }

  Scheduler& scheduler_;
  BrokerPortControls& controls_;
  Executor& lane_;
  std::shared_ptr<BrokerPort> port_;  // shared with delayed calls
};

}  // namespace

std::unique_ptr<BrokerPort> make_faulty_broker_port(Scheduler& scheduler, BrokerPortControls& controls,
                                                    Executor& lane, std::unique_ptr<BrokerPort> port) {
  return std::make_unique<FaultyBrokerPort>(scheduler, controls, lane, std::move(port));
}

}  // namespace queen::sim
