#include "replica/raft/repair/tail_reader.h"

namespace queen::replica {

Result<TailResponse> TailReader::read(const TailRequest& request, std::uint64_t version) const {
  auto page = qlog::read_tail({disk, directory + "/qlog", directory + "/cut"}, request.query, page_bytes);
  if (!page) return std::move(page).error();
  return TailResponse{request.id, version, std::move(*page)};
}

}  // namespace queen::replica
