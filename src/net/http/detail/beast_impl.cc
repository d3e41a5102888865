// Compiles the implementations of Asio and Beast once for the whole program.

// With sanitizers, GCC 12 falsely reports a read of an empty boost::optional in Beast's parser.
#if defined(__GNUC__) && !defined(__clang__)
#pragma GCC diagnostic ignored "-Wmaybe-uninitialized"
#endif

#include <boost/asio/impl/src.hpp>
#include <boost/beast/src.hpp>
