// Answers a TailRequest from a data directory, for the node's own tail repair and for those of the others.
#pragma once

#include <string>

#include "replica/bounds.h"
#include "replica/raft/peers/peer_message.h"

namespace queen::replica {

struct TailReader {
  disk::Disk& disk;
  std::string directory;
  std::size_t page_bytes = Bounds().tail_page_bytes;

  // Reads the page of log records that `request` asks for, and labels the response with `version`. Blocks.
  // Errors: see qlog::read_tail().
  Result<TailResponse> read(const TailRequest& request, std::uint64_t version) const;
};

}  // namespace queen::replica
