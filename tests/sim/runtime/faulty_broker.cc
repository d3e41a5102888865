#include "sim/runtime/faulty_broker.h"

#include <map>

// GCC takes the value of a std::expected for uninitialised after a test of it.
#ifndef __clang__
#pragma GCC diagnostic ignored "-Wmaybe-uninitialized"
#endif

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

// The first retained offset of each partition, as far as discovery has reported it.
using LogStarts = std::map<Pid, std::uint64_t>;

// The sink would survive a removed record, by starting again until its file is gone. The lake would not show
// it.
void check_retained(Trace& trace, const LogStarts& before_read, const sink::ReadResponse& response) {
  for (const sink::Append& append : response.appends)
    if (const auto start = before_read.find(append.pid);
        start != before_read.end() && append.offset < start->second)
      trace.violate("a read returns no removed record", "offset {} of pid {}, which begins at {}",
                    append.offset, append.pid.value, start->second);
}

class FaultyBrokerPort final : public BrokerPort, sink::ErasurePort {
 public:
  FaultyBrokerPort(Scheduler& scheduler, Trace& trace, BrokerPortControls& controls, Executor& lane,
                   std::unique_ptr<BrokerPort> port)
      : scheduler_(scheduler), trace_(trace), controls_(controls), lane_(lane), port_(std::move(port)) {}

  void read(std::string queue, sink::ReadRequest request, CallDone<sink::ReadResponse> done) override {
    const auto observe = [controls = &controls_, trace = &trace_, starts = *log_starts_,
                          queue](const sink::ReadResponse& response) {
      check_retained(*trace, starts, response);
      if (controls->on_read) controls->on_read(queue, response);
    };

    send<sink::ReadResponse>(std::move(done), [port = port_, observe, queue, request](auto respond) {
      port->read(queue, request,
                 [observe, respond = std::move(respond)](CallOutcome<sink::ReadResponse> response) mutable {
                   if (response) observe(*response);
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
    const auto observe = [controls = &controls_, starts = log_starts_, queue](const sink::ChangedPage& page) {
      for (const sink::ChangedRow& row : page.partitions)
        if (row.log_start > 0) (*starts)[row.pid] = row.log_start;

      if (!controls->on_row) return;
      for (const sink::ChangedRow& row : page.partitions) controls->on_row(queue, row);
      for (const sink::Tombstone& tombstone : page.tombstones)
        for (const sink::ChangedRow& row : tombstone.partitions) controls->on_row(queue, row);
    };

    send<sink::ChangedPage>(std::move(done), [port = port_, observe, queue, request](auto respond) {
      port->changed(queue, request,
                    [observe, respond = std::move(respond)](CallOutcome<sink::ChangedPage> page) mutable {
                      if (page) observe(*page);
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
  std::vector<std::string> announced_types(const std::string& queue) const override {
    return port_->announced_types(queue);
  }
  std::vector<machine::CheckedTable> checked_tables(const std::string& queue) const override {
    return port_->checked_tables(queue);
  }
  std::optional<machine::KvFound> applied_row(const std::string& key) const override {
    return port_->applied_row(key);
  }
  std::int64_t hold_us(const std::string& queue, const std::string& sink) const override {
    return port_->hold_us(queue, sink);
  }
  const crypto::PayloadCipher* cipher() const override { return port_->cipher(); }
  std::optional<std::string> missing_key() const override { return port_->missing_key(); }
  bool upgrade_complete() const override { return port_->upgrade_complete(); }
  std::uint64_t compacted_records(const std::string& queue) const override {
    return port_->compacted_records(queue);
  }
  bool encrypts(const std::string& queue) const override { return port_->encrypts(queue); }
  bool reads_beyond_retention(const std::string& queue) const override {
    return port_->reads_beyond_retention(queue);
  }
  void list_queues(CallDone<std::vector<std::string>> done) override {
    send<std::vector<std::string>>(std::move(done),
                                   [port = port_](auto respond) { port->list_queues(std::move(respond)); });
  }
  sink::TakeChanges follow_changes(const std::function<void()>& on_change) override {
    return port_->follow_changes(on_change);
  }
  sink::ErasurePort* erasures() override { return controls_.erasures ? this : nullptr; }

 private:
  const query::ErasureReads& reads() const override { return port_->erasures()->reads(); }
  void submit(sink::ErasureChange change, CallDone<machine::Nothing> done) override {
    send<machine::Nothing>(std::move(done), [port = port_, change](auto respond) {
      port->erasures()->submit(change, std::move(respond));
    });
  }

  static std::unexpected<sink::CallError> no_response() {
    return std::unexpected(sink::CallError{sink::CallFailure::no_response, "no response"});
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
  Trace& trace_;
  BrokerPortControls& controls_;
  Executor& lane_;
  // These are shared with delayed calls.
  std::shared_ptr<BrokerPort> port_;
  std::shared_ptr<LogStarts> log_starts_ = std::make_shared<LogStarts>();
};

}  // namespace

std::unique_ptr<BrokerPort> make_faulty_broker_port(Scheduler& scheduler, Trace& trace,
                                                    BrokerPortControls& controls, Executor& lane,
                                                    std::unique_ptr<BrokerPort> port) {
  return std::make_unique<FaultyBrokerPort>(scheduler, trace, controls, lane, std::move(port));
}

}  // namespace queen::sim
