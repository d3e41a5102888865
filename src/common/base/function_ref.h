#pragma once

#include <boost/compat/function_ref.hpp>

namespace queen {

// A borrowed callable, like C++26's std::function_ref. Use it only as a parameter. It never allocates.
template <class Signature>
using FunctionRef = boost::compat::function_ref<Signature>;

}  // namespace queen
