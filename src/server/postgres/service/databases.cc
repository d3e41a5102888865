#include "postgres/service/databases.h"

#include "postgres/pq/sink_database.h"
#include "postgres/pq/source_database.h"

namespace queen::postgres {
namespace {

class NetworkDatabases final : public Databases {
 public:
  explicit NetworkDatabases(Network& network) : network_(network) {}

  std::unique_ptr<SourceDatabase> source(const Target& target) override {
    return make_source_database(target.name, std::get<SourceSettings>(target.document.settings),
                                connect_to(target), network_.executor());
  }

  std::unique_ptr<SinkDatabase> sink(const Target& target) override {
    return make_sink_database(target.name, std::get<SinkSettings>(target.document.settings),
                              connect_to(target));
  }

 private:
  Connect connect_to(const Target& target) {
    return [this, &settings = target.document.connection, reach = target.reach](ConnectionOptions options) {
      return network_.connection(settings, reach, std::move(options));
    };
  }

  Network& network_;
};

}  // namespace

std::unique_ptr<Databases> make_databases(Network& network) {
  return std::make_unique<NetworkDatabases>(network);
}

}  // namespace queen::postgres
