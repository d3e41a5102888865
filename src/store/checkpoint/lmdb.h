// RAII wrappers and error mapping for LMDB.
#pragma once

#include <lmdb.h>

#include <memory>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "base/result.h"

namespace queen::store::detail {

struct EnvCloser {
  void operator()(MDB_env* env) const { mdb_env_close(env); }
};
using Env = std::unique_ptr<MDB_env, EnvCloser>;
struct TxnAborter {
  void operator()(MDB_txn* txn) const { mdb_txn_abort(txn); }
};
using Txn = std::unique_ptr<MDB_txn, TxnAborter>;
struct CursorCloser {
  void operator()(MDB_cursor* cursor) const { mdb_cursor_close(cursor); }
};
using Cursor = std::unique_ptr<MDB_cursor, CursorCloser>;

inline MDB_val to_val(BytesView bytes) {
  return {bytes.size(), const_cast<char*>(bytes.data())};
}
inline BytesView to_view(const MDB_val& value) {
  return {static_cast<const char*>(value.mv_data), value.mv_size};
}

// Maps `code` to full (map or volume), corrupt (invalid LMDB structure) or unavailable (all others).
Error lmdb_error(int code, std::string_view doing, const std::string& path);

// Opens or creates `directory`/data.mdb with synchronous commits. Errors: corrupt (names the path and cause).
Result<Env> open_env(const std::string& directory, std::uint64_t map_bytes);
// Rounds a map size up to a multiple of 64 KiB.
std::uint64_t rounded_map(std::uint64_t bytes);

}  // namespace queen::store::detail
