// The key of a row, as bytes that are equal only for equal values, and that sort integers and strings in
// their order. It is made from the JSON, because a column may be unable to hold a value: `infinity` and
// `-infinity` are both NULL there.
//
//   10                    null
//   11, 12                false, true
//   20 and 8 bytes        an integer of 64 bits, big-endian with the sign bit inverted; also 7.0 and 7e0
//   30, text and 00       any other number, as its digits and exponent in one spelling
//   40, text and 00       a string, with 01 01 for 00 and 01 02 for 01
//   41 and 16 bytes       a string that is a UUID in lower case
//   50, digest and 00     an array or an object
//
// A key is one such *part* for each of its values. Text above 96 bytes is cut to 64, and followed by a
// digest.
#pragma once

#include <optional>

#include "base/bytes.h"
#include "json/reader.h"

namespace queen::latest {

void append_key_part(Bytes& key, const JsonValue& value);
// Appends any bytes, like a string.
void append_key_text(Bytes& key, BytesView text);

// Returns the only value of a key as text, if that is an integer, a UUID or a string that the key has
// unchanged. Otherwise the result is empty. It borrows from `key` or `storage`.
BytesView text_of_key(BytesView key, Bytes& storage);
// Returns the part at `index`, or nothing if the key has fewer.
BytesView key_part(BytesView key, std::size_t index);
// Returns bytes that sort like PostgreSQL's value, for a part with an integer, a date or a timestamp. That
// includes `infinity` and years BC.
Bytes ordinal_of(BytesView part);

}  // namespace queen::latest
