// A vector that allocates only when it has more than N elements. Moving it may move the elements.
#pragma once

#include <boost/container/small_vector.hpp>

namespace queen {

template <class T, std::size_t N>
using SmallVector = boost::container::small_vector<T, N>;

}  // namespace queen
