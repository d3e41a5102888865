// The person who looks after the connectors of a history.
#pragma once

#include "connector/service/editor.h"
#include "sim/postgres/deployment.h"

namespace queen::sim::pg {

std::string sink_name(const postgres::SinkSettings& sink);
std::string queue_of(const postgres::SinkSettings& sink);

// Any request may be lost, and a restore takes back those that succeeded. So incidents only change what is
// wanted, and tend() compares that with what is stored.
class Operator {
 public:
  using Edit = std::function<Task<bool>(const connector::Editor&)>;

  Operator(Deployment& deployment, const PostgresPlan& plan);

  Task<void> create_queues();
  // Makes at most one change to each connector. Returns what is not yet as wanted; empty if nothing. Only one
  // call runs at a time.
  Task<std::string> tend();

  // These repeat nothing that fails.
  Task<void> seek_back();
  // It is a violation if a dead letter is not poison, or is one of the mode `cdc`.
  Task<void> redrive();
  // Continues the lake of each queue whose sink says that it needs that, as after a restore of the broker.
  Task<void> continue_lakes();

  struct Wanted {
    bool enabled = true;
    bool has_extras = false;
    bool resync = false;        // until it has been requested
    bool resync_table = false;  // likewise, for `items`
    bool new_source = false;    // until the old one has gone
    bool nothing = false;       // all connectors are to be deleted
    std::int64_t max_size = 0;  // of the queues
  } wanted;
  // Something has happened after which a source may rightly report a gap.
  bool expects_gap = false;
  bool has_met_upgrade = false;  // a rolling one, which tend() then waits for

 private:
  void watch_status();
  void notice_error(SimNode& node, const connector::ConnectorReport& report);
  void drop_foreign_slot(SimNode& node, const std::string& error);
  connector::WantedConnector source_document() const;
  connector::WantedConnector sink_document(postgres::SinkSettings settings) const;
  postgres::Document common_document() const;
  Task<bool> tend_connector(connector::WantedConnector connector, bool is_deleted);
  Task<bool> tend_queue(std::string queue);
  Task<bool> edit(Edit change);

  Deployment& deployment_;
  Harness& harness_;
  const PostgresPlan& plan_;
  const std::unique_ptr<Client> client_;
  // A request that has timed out may still run, and would undo a later one. So the next waits for its end.
  std::weak_ptr<Edit> open_edit_;
  bool has_left_slot_ = false;  // of a deleted source
};

}  // namespace queen::sim::pg
