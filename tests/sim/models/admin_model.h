// Tracks the possible values of single-writer rows.
#pragma once

#include <algorithm>
#include <map>
#include <string>
#include <vector>

namespace queen::sim {

// Each row's writes are sequential. A write without a response may take effect later or never.
template <class Row>
class OneWriterModel {
 public:
  void completed(const std::string& name, Row row) { rows_[name].acknowledged = std::move(row); }
  void unknown(const std::string& name, Row row) { rows_[name].maybe.push_back(std::move(row)); }
  // Returns true if `seen` is a possible value once no writes are in flight.
  bool explains(const std::string& name, const Row& seen) const {
    const auto& known = rows_.at(name);
    return known.acknowledged == seen ||
           std::find(known.maybe.begin(), known.maybe.end(), seen) != known.maybe.end();
  }
  std::vector<std::string> names() const {
    std::vector<std::string> out;
    for (const auto& [name, known] : rows_) out.push_back(name);
    return out;
  }

 private:
  struct Known {
    Row acknowledged{};  // last acknowledged value
    std::vector<Row> maybe;
  };
  std::map<std::string, Known> rows_;
};

}  // namespace queen::sim
