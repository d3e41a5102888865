// A std::variant whose copying, moving and destruction are compiled once, in out_of_line.cc.
//
// To copy, move or destroy a std::variant, the compiler generates a function for each alternative. Commands,
// outcomes and effects have dozens of alternatives each, so a file that only passed one along would spend
// seconds on that. std::visit(), std::get_if() and the members of std::variant work as usual.
#pragma once

#include <variant>

namespace queen::machine {

// A std::variant, given as `Alternatives`, whose copy and move operations and destructor are compiled only
// once, to save build time. out_of_line.cc must instantiate it for each variant.
template <class Alternatives>
struct OutOfLine : Alternatives {
  // The base class, for std::variant_size and Boost.Mp11, which reject a derived class.
  using Variant = Alternatives;
  using Alternatives::Alternatives;

  OutOfLine();
  OutOfLine(const OutOfLine&);
  OutOfLine(OutOfLine&&) noexcept;
  OutOfLine& operator=(const OutOfLine&);
  OutOfLine& operator=(OutOfLine&&) noexcept;
  ~OutOfLine();
};

}  // namespace queen::machine
