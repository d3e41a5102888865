#include "lake/parquet/chunk_pages.h"

#include <utility>

#include "lake/detail/object_capacity.h"

namespace queen::lake {

void ChunkPages::add_data(Encoding encoding, std::uint32_t values, BytesView plain) {
  info_.values += values;
  ++(encoding == Encoding::rle_dictionary ? info_.dictionary_data_pages : info_.other_data_pages);
  append(pages_, {PageType::data, encoding, values, 0, 0}, plain);
}

void ChunkPages::append(Bytes& to, PageInfo page, BytesView plain) {
  const auto compressed = compressor_.compress(plain);
  if (!compressed) {
    failed_ = compressed.error();
    return;
  }
  const std::size_t before = to.size();
  page.plain_bytes = static_cast<std::uint32_t>(plain.size());
  page.stored_bytes = static_cast<std::uint32_t>(compressed->size());
  reserve_for(to, compressed->size());
  append_page_header(to, page);
  info_.plain_bytes += to.size() - before + plain.size();
  to += *compressed;
  info_.stored_bytes += to.size() - before;
}

Result<ChunkInfo> ChunkPages::finish(Bytes& object, BytesView dictionary, std::uint32_t dictionary_values) {
  const std::size_t at = object.size();
  if (dictionary_values > 0) {
    append(object, {PageType::dictionary, Encoding::plain, dictionary_values, 0, 0}, dictionary);
    info_.dictionary_page_bytes = object.size() - at;
  }
  if (failed_) return *failed_;
  reserve_for(object, pages_.size());
  object += pages_;
  Bytes().swap(pages_);
  info_.at = at;
  return std::exchange(info_, {});
}

}  // namespace queen::lake
